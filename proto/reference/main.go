// Command reference is a plugin for buf that writes the manual's reference of the admin API from the
// comments in proto/admin/v1. It needs all files in one run.
//
// A call or a field whose comment begins with "Internal:" is for nodes and clusters among themselves.
package main

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/compiler/protogen"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/pluginpb"
)

const (
	adminPackage = "brokerd.admin.v1"
	output       = "docs/reference/grpc.md"
	internalMark = "Internal:"
)

const head = `# Reference of the gRPC API

This page is generated from [proto/admin/v1](../../proto/admin/v1). [The gRPC API](../grpc.md) has the rules for all calls.
Do not use the calls and fields that are marked **internal**: nodes and clusters use them among themselves.

`

func main() {
	protogen.Options{}.Run(func(p *protogen.Plugin) error {
		p.SupportedFeatures = uint64(pluginpb.CodeGeneratorResponse_FEATURE_PROTO3_OPTIONAL)
		files := slices.DeleteFunc(slices.Clone(p.Files), func(f *protogen.File) bool { return f.Desc.Package() != adminPackage })
		slices.SortFunc(files, func(a, b *protogen.File) int { return strings.Compare(a.Desc.Path(), b.Desc.Path()) })
		var out page
		out.write(files)
		_, err := p.NewGeneratedFile(output, "").Write([]byte(out.String()))
		return err
	})
}

type page struct{ strings.Builder }

func (p *page) printf(format string, args ...any) { fmt.Fprintf(p, format, args...) }

func (p *page) write(files []*protogen.File) {
	var services []*protogen.Service
	var links []string
	for _, f := range files {
		for _, s := range f.Services {
			services, links = append(services, s), append(links, link(s.Desc))
		}
	}
	p.printf("%s%s\n\n## Services\n", head, strings.Join(links, ",\n"))
	for _, s := range services {
		p.service(s)
	}
	p.printf("\n## Messages\n")
	for _, f := range files {
		p.types(f.Messages, f.Enums)
	}
}

func (p *page) heading(d protoreflect.Descriptor, comments protogen.CommentSet) {
	p.printf("\n### %s\n\n%s\n", name(d), prose(comments, "\n\n"))
}

func (p *page) service(s *protogen.Service) {
	p.heading(s.Desc, s.Comments)
	p.printf("\n| call | takes | returns | |\n| --- | --- | --- | --- |\n")
	for _, m := range s.Methods {
		p.printf("| `%s` | %s | %s | %s |\n", m.Desc.Name(), streamed(m.Desc.IsStreamingClient(), m.Input),
			streamed(m.Desc.IsStreamingServer(), m.Output), prose(m.Comments, " "))
	}
}

func streamed(stream bool, m *protogen.Message) string {
	if stream {
		return "stream of " + link(m.Desc)
	}
	return link(m.Desc)
}

func (p *page) types(messages []*protogen.Message, enums []*protogen.Enum) {
	for _, m := range messages {
		if m.Desc.IsMapEntry() {
			continue
		}
		p.heading(m.Desc, m.Comments)
		if len(m.Fields) > 0 {
			p.printf("\n| field | type | |\n| --- | --- | --- |\n")
		}
		for _, f := range m.Fields {
			p.printf("| `%s` | %s | %s |\n", f.Desc.Name(), fieldType(f.Desc), prose(f.Comments, " "))
		}
		for _, o := range m.Oneofs {
			if !o.Desc.IsSynthetic() {
				p.printf("\n`%s`: %s\n", o.Desc.Name(), prose(o.Comments, " "))
			}
		}
		p.types(m.Messages, m.Enums)
	}
	for _, e := range enums {
		p.heading(e.Desc, e.Comments)
		p.printf("\n| value | |\n| --- | --- |\n")
		for _, v := range e.Values {
			p.printf("| `%s` | %s |\n", v.Desc.Name(), prose(v.Comments, " "))
		}
	}
}

func fieldType(f protoreflect.FieldDescriptor) string {
	switch oneof := f.ContainingOneof(); {
	case f.IsMap():
		return fmt.Sprintf("map of %s to %s", valueType(f.MapKey()), valueType(f.MapValue()))
	case f.IsList():
		return "list of " + valueType(f)
	case f.HasOptionalKeyword():
		return "optional " + valueType(f)
	case oneof != nil:
		return fmt.Sprintf("%s, one of `%s`", valueType(f), oneof.Name())
	}
	return valueType(f)
}

func valueType(f protoreflect.FieldDescriptor) string {
	switch {
	case f.Message() != nil:
		return link(f.Message())
	case f.Enum() != nil:
		return link(f.Enum())
	}
	return f.Kind().String()
}

func name(d protoreflect.Descriptor) string {
	return strings.TrimPrefix(string(d.FullName()), adminPackage+".")
}

func link(d protoreflect.Descriptor) string {
	if d.ParentFile().Package() != adminPackage {
		return name(d)
	}
	return fmt.Sprintf("[%s](#%s)", name(d), strings.ToLower(strings.ReplaceAll(name(d), ".", "")))
}

// markup escapes what Markdown would interpret. Underscores within words are safe.
var markup = strings.NewReplacer(`\`, `\\`, "*", `\*`, "|", `\|`, "<", `\<`, "[", `\[`)

// prose returns a comment as Markdown, with a separator between its paragraphs.
func prose(comments protogen.CommentSet, separator string) string {
	var paragraphs []string
	for p := range strings.SplitSeq(string(comments.Leading), "\n\n") {
		paragraphs = append(paragraphs, markup.Replace(strings.Join(strings.Fields(p), " ")))
	}
	text := strings.Join(paragraphs, separator)
	if rest, internal := strings.CutPrefix(text, internalMark); internal {
		return "**Internal:**" + rest
	}
	return text
}
