package build

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const modulePath = "github.com/brokerd/brokerd/"

// layers lists the top-level folders. Each may import only itself and those after it.
var layers = []string{"test", "examples", "deploy",
	"cmd", "node", "admin", "frontend", "cluster", "store", "amqp", "internal", "proto"}

// links are the packages below frontend that are clients of the broker, not protocols.
var links = []string{"frontend/link", "frontend/shovel", "frontend/federation", "frontend/migrate", "frontend/migration"}

// brokertest is for the tests of applications. It imports package testing, so no program may link it.
const brokertest = "node/brokertest"

func layer(pkg string) int {
	top, _, _ := strings.Cut(pkg, "/")
	return slices.Index(layers, top)
}

// mayImport reports whether product code in package from may import package to. Only node, and the
// code above it, names a protocol; all other packages use the protocol-neutral frontend.
func mayImport(from, to string) bool {
	if to == brokertest {
		return layer(from) == layer("test")
	}
	if slices.ContainsFunc(links, func(l string) bool { return strings.HasPrefix(to+"/", l+"/") }) {
		return layer(from) >= 0 && layer(from) <= layer(to) && from != "frontend"
	}
	if strings.HasPrefix(to, "frontend/") && to != "frontend/transport" && layer(from) > layer("node") {
		return strings.HasPrefix(to+"/", from+"/") && from != "frontend"
	}
	return layer(from) >= 0 && layer(from) <= layer(to)
}

// eachSource parses every Go file but the tests.
func eachSource(t *testing.T, tree fs.FS, mode parser.Mode, visit func(name string, file *ast.File)) {
	t.Helper()
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "dist", "node_modules", "testdata"}, d.Name()):
			return fs.SkipDir
		case path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, mode)
		if err != nil {
			return err
		}
		visit(name, file)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// wrongImports checks every Go file but the tests, whatever its build tags. Product code must not
// import package testing either, which could tell it that it runs in a test.
func wrongImports(t *testing.T, tree fs.FS) (wrong []string) {
	t.Helper()
	eachSource(t, tree, parser.ImportsOnly, func(name string, file *ast.File) {
		for _, spec := range file.Imports {
			to, ours := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), modulePath)
			if ours && !mayImport(path.Dir(name), to) || to == "testing" && !strings.HasPrefix(name, "test/") && path.Dir(name) != brokertest {
				wrong = append(wrong, name+" imports "+to)
			}
		}
	})
	return wrong
}

func TestImportOrder(t *testing.T) {
	t.Parallel()
	for _, wrong := range wrongImports(t, os.DirFS("../..")) {
		t.Errorf("%s; docs/architecture.md has the order of the layers", wrong)
	}
}

func TestWrongImportsAreFound(t *testing.T) {
	t.Parallel()
	for from, to := range map[string]string{
		"store/journal": "cluster/meta", "internal/clock": "amqp/wire", "node": "test/kit/testwait",
		"admin": "frontend/amqp091", "frontend": "frontend/amqp091", "util": "proto", "cmd/brokerd": "util",
		"cmd/brokerctl": brokertest,
	} {
		tree := fstest.MapFS{from + "/a.go": {Data: []byte(`package a; import "` + modulePath + to + `"`)}}
		if got := wrongImports(t, tree); len(got) != 1 {
			t.Errorf("%s imports %s: got %q, want one finding", from, to, got)
		}
	}
	if got := wrongImports(t, fstest.MapFS{"store/a.go": {Data: []byte(`package a; import "testing"`)}}); len(got) != 1 {
		t.Errorf("store imports testing: got %q, want one finding", got)
	}
}
