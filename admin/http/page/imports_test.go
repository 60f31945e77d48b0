package page

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var relativeImport = regexp.MustCompile(`(?:from|import)[ (]['"](\.[^'"]*)['"]`)

// circle returns modules that import each other in a circle, or nil. Imports of types count.
func circle(t *testing.T, tree fs.FS) []string {
	t.Helper()
	imports := make(map[string][]string)
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		source, err := fs.ReadFile(tree, name)
		module := strings.TrimSuffix(name, path.Ext(name))
		for _, m := range relativeImport.FindAllSubmatch(source, -1) {
			imports[module] = append(imports[module], path.Join(path.Dir(name), string(m[1])))
		}
		return err
	})
	if err != nil || len(imports["main"]) == 0 {
		t.Fatalf("main imports nothing: %v", err)
	}
	var visit func(trail []string, module string) []string
	visit = func(trail []string, module string) []string {
		if i := slices.Index(trail, module); i >= 0 {
			return trail[i:]
		}
		for _, next := range imports[module] {
			if found := visit(append(trail, module), next); found != nil {
				return found
			}
		}
		delete(imports, module)
		return nil
	}
	return visit(nil, "main")
}

func TestModulesImportInNoCircle(t *testing.T) {
	if found := circle(t, os.DirFS("app/src")); found != nil {
		t.Errorf("%q import each other in a circle", found)
	}
	found := circle(t, fstest.MapFS{
		"main.tsx":    {Data: []byte(`import { A } from './views/a'`)},
		"views/a.tsx": {Data: []byte(`import { B } from '../b'`)},
		"b.ts":        {Data: []byte(`import type { A } from './views/a'`)},
	})
	if want := []string{"views/a", "b"}; !slices.Equal(found, want) {
		t.Errorf("got the circle %q, want %q", found, want)
	}
}
