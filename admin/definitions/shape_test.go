package definitions

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testdoc"
)

func TestSchemaIsCurrent(t *testing.T) {
	t.Parallel()
	testdoc.File(t, "../../docs/definitions.schema.json", Schema())
}

// readItem gives the parser of a section one item. It returns the fields that the parser has asked
// for, and its mistakes.
func readItem(t *testing.T, k Kind, item string) (known []string, wrong []*Problem) {
	t.Helper()
	src := &source{data: []byte(item)}
	v, err := (&scanner{src: src, data: src.data}).value()
	if err != nil {
		t.Fatal(err)
	}
	p := (&fileSet{ctx: t.Context()}).newParser(src)
	f := &fields{p: p, v: &v, section: k}
	sections[k](p, f)
	return slices.Compact(slices.Sorted(slices.Values(f.known))), p.wrong.list
}

// TestShapesAreThoseOfTheParser compares the names of the fields, which are required, and their types.
func TestShapesAreThoseOfTheParser(t *testing.T) {
	t.Parallel()
	samples := map[string]string{"null": "null", "boolean": "true", "integer": "1", "string": `"a"`, "array": "[]", "object": "{}"}
	for k := range sections {
		s := itemShapes[k]
		if s == nil {
			t.Fatalf("%s has no shape", k)
		}
		known, missing := readItem(t, k, "{}")
		if !slices.Equal(known, s.names()) {
			t.Errorf("the parser of %s reads %v, but itemShapes has %v", k, known, s.names())
		}
		for name, field := range s.fields {
			about := func(text string) func(*Problem) bool {
				return func(p *Problem) bool { return p.Field == string(k)+"[0]."+name && strings.HasPrefix(p.Text, text) }
			}
			if needed := slices.ContainsFunc(missing, about("missing")); needed != field.required {
				t.Errorf("%s.%s: the parser requires it: %t, the shape: %t", k, name, needed, field.required)
			}
			types := slices.Concat(jsonTypes[field.form], field.also)
			for typ, sample := range samples {
				_, wrong := readItem(t, k, fmt.Sprintf(`{%q: %s}`, name, sample))
				refused := slices.ContainsFunc(wrong, about("found ")) || slices.ContainsFunc(wrong, about("want an integer"))
				if allowed := len(types) == 0 || slices.Contains(types, typ); allowed == refused {
					t.Errorf("%s.%s = %s: the shape allows it: %t, the parser says %v", k, name, sample, allowed, wrong)
				}
			}
		}
	}
}
