package definitions

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/brokerd/brokerd/internal/textfile"
)

// File is one of the files that together make one change.
type File struct {
	Name string // for messages; see also IsYAML
	Data []byte
}

// maxFiles bounds the files of one change. Each takes memory, however small it is.
const maxFiles = 10_000

// ParseFiles is [Parse], or with skipInvalid [ParseValid], for files in JSON or YAML. They count as
// one file with the sections of them all. Either all describe one vhost, or none does.
func ParseFiles(ctx context.Context, files []File, skipInvalid bool) (*Definitions, error) {
	if len(files) > maxFiles {
		return nil, Errors{{Text: fmt.Sprintf("%d files, want at most %d", len(files), maxFiles)}}
	}
	return reading{skip: skipInvalid, isYAML: File.IsYAML}.parse(ctx, files)
}

// yamlStart matches a comment, a directive, the start of a document, or a key.
var yamlStart = regexp.MustCompile(`^\s*(#|%|---|["']?[\w$-]+["']?[ \t]*:)`)

// IsYAML reports whether f is read as YAML. The ending of its name decides, or else its beginning.
// JSON is read as JSON under any name.
func (f File) IsYAML() bool {
	if hasEnding(f.Name, ".json") {
		return false
	}
	start := textfile.UTF8(f.Data[:min(len(f.Data), 4<<10)])
	if !hasEnding(f.Name, yamlEndings...) {
		return yamlStart.Match(start)
	}
	if (&scanner{data: start}).peek() != '{' {
		return true
	}
	s := &scanner{data: textfile.UTF8(f.Data), most: 1}
	_, err := s.value()
	return err != nil || s.peek() != 0
}

// isNamedYAML is IsYAML for a node's own files. It keeps those from a URL under the name of JSON.
func (f File) isNamedYAML() bool { return hasEnding(f.Name, yamlEndings...) && f.IsYAML() }

var yamlEndings = []string{".yaml", ".yml"}

func hasEnding(name string, endings ...string) bool {
	return slices.Contains(endings, strings.ToLower(filepath.Ext(name)))
}

// reading says how files are parsed.
type reading struct {
	skip   bool            // invalid definitions are left out
	strict bool            // unknown fields are mistakes
	isYAML func(File) bool // nil if all are JSON
}

// parse returns the definitions of files, or a bounded Errors, or the error of ctx.
func (r reading) parse(ctx context.Context, files []File) (*Definitions, error) {
	inYAML, yamlSize, err := r.checkSizes(files)
	if err != nil {
		return nil, err
	}
	all := &fileSet{reading: r, ctx: ctx, yamlLeft: expansion(yamlSize)}
	if r.skip {
		all.wrong.most = maxSkipped
	}
	for i, f := range files {
		f.Data = textfile.UTF8(f.Data)
		if inYAML[i] {
			err = all.addYAML(f)
		} else {
			err = all.addJSON(f)
		}
		if problem, ok := errors.AsType[*Problem](err); ok {
			all.broken.add(problem)
			all.wrong.add(problem)
		} else if err != nil {
			return nil, err
		}
	}
	if len(all.documents) == 0 && len(all.broken.list) == 0 {
		nothing := &Problem{Text: "no definitions; want sections such as queues and bindings"}
		if len(files) > 0 {
			nothing.File = files[0].Name
		}
		return nil, Errors{nothing}
	}
	return all.definitions()
}

// checkSizes refuses files that are too large before any is parsed, and tells which are YAML.
func (r reading) checkSizes(files []File) (inYAML []bool, totalYAML int, _ error) {
	total := 0
	for _, f := range files {
		refuse := func(format string, args ...any) error {
			return Errors{{Position: Position{File: f.Name}, Text: fmt.Sprintf(format, args...)}}
		}
		total += len(f.Data)
		if total > maxFile {
			return nil, 0, refuse("%d bytes, want at most %d", total, maxFile)
		}
		isYAML := r.isYAML != nil && r.isYAML(f)
		inYAML = append(inYAML, isYAML)
		if !isYAML {
			continue
		}
		totalYAML += len(f.Data)
		if len(f.Data) > maxYAMLFile {
			return nil, 0, refuse("%d bytes, want at most %d in a YAML file; %s", len(f.Data), maxYAMLFile, splitAdvice)
		}
		if totalYAML > maxYAML {
			return nil, 0, refuse("with this one the YAML files have %d bytes, want at most %d; write large ones as JSON", totalYAML, maxYAML)
		}
	}
	return inYAML, totalYAML, nil
}

// fileSet collects the documents of files. A JSON file is one, and a YAML file any number.
type fileSet struct {
	reading
	ctx       context.Context
	documents []*parser
	yamlLeft  int // see expansion

	wrong, warnings problems
	broken          problems // those of wrong that have ended a file
}

func (s *fileSet) addJSON(f File) error {
	p := s.newParser(&source{name: f.Name, data: f.Data})
	if err := p.file(); err != nil {
		return err
	}
	s.add(p)
	return nil
}

func (s *fileSet) addYAML(f File) error {
	if len(bytes.TrimSpace(f.Data)) == 0 { // more likely a failed template than an intention
		return &Problem{Position: Position{File: f.Name}, Text: "the file is empty; remove it, or write a comment into it"}
	}
	return readYAML(f, func(src *source, root *yaml.Node) error {
		p := s.newParser(src)
		c := &converter{p: p, left: &s.yamlLeft}
		if err := p.goOn(src.offset(root)); err != nil {
			return err
		}
		if err := c.document(root); err != nil {
			return err
		}
		s.add(p)
		return nil
	})
}

// add keeps a document. One that says nothing is dropped, because a file can have very many.
func (s *fileSet) add(p *parser) {
	if len(s.documents) == 0 || len(p.d.sections) > 0 || len(p.d.routes) > 0 || len(p.own.members) > 0 || p.format != "" {
		s.documents = append(s.documents, p)
	}
}

// definitions joins the documents.
func (s *fileSet) definitions() (*Definitions, error) {
	if len(s.broken.list) > 0 {
		if s.skip {
			return nil, s.broken.err()
		}
		return nil, s.wrong.err()
	}
	single := slices.IndexFunc(s.documents, (*parser).ofOneVHost)
	var d *Definitions
	for _, p := range s.documents {
		if single >= 0 && !p.ofOneVHost() && !p.fitsAnywhere() {
			return nil, Errors{{Position: s.documents[single].start(), Text: fmt.Sprintf(
				"definitions of one vhost, but those at %s are of a cluster; name the vhost in every definition, or in none", p.start())}}
		}
		p.checkFormat(single >= 0)
		if d == nil {
			d = p.d
		} else {
			d.merge(p.d)
		}
	}
	if d.detached && len(s.documents) > 1 {
		d = d.moved("/") // what still names a vhost would escape the search for duplicates
	}
	if s.skip || len(s.wrong.list) == 0 {
		d.unique(&s.wrong)
	}
	d.Warnings = s.warnings.all()
	if s.skip {
		d.Skipped = s.wrong.all()
		return d, nil
	}
	if err := s.wrong.err(); err != nil {
		return nil, err
	}
	return d, nil
}
