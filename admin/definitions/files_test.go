package definitions

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// filesOf names its arguments a.yaml, b.yaml and so on.
func filesOf(contents ...string) (files []File) {
	for i, content := range contents {
		files = append(files, File{fmt.Sprintf("%c.yaml", 'a'+i), []byte(content)})
	}
	return files
}

func exampleFiles(t testing.TB) []File {
	t.Helper()
	files, err := ReadDirectory("../../examples/topology", maxFile)
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func writeFiles(t *testing.T, dir string, contents map[string]string) {
	t.Helper()
	for name, content := range contents {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestIsYAML(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, data string
		want       bool
	}{
		{"a.yaml", "[", true}, {"a.YML", "{queues: []}", true}, {"a.json", "queues: []", false},
		{"a.yaml", `// as before` + "\n" + `{"queues": [],}`, false}, {"a.yaml", `{"queues": []}` + "\n---\n", true},
		{"standard input", "\ufeff\nqueues:\n", true}, {"standard input", "# a", true}, {"standard input", "---", true},
		{"standard input", `{"queues": [`, false}, {"standard input", "<html>", false}, {"standard input", "", false},
	} {
		if got := (File{c.name, []byte(c.data)}).IsYAML(); got != c.want {
			t.Errorf("%s with %q: got %t", c.name, c.data, got)
		}
	}
}

// TestSeveralFiles also shows the sections that a prune would look at.
func TestSeveralFiles(t *testing.T) {
	t.Parallel()
	const inOne, inCluster = "queues: [{name: q}]", "queues: [{name: q, vhost: v}]"
	for _, c := range []struct {
		files []File
		want  string
	}{
		{filesOf(inOne, `{"exchanges": [{"name": "x", "type": "topic"}]}`), "one vhost: [exchanges queues]"},
		{filesOf("bindings: []", inOne, "# none", inOne), "one vhost: [bindings queues]"},
		{filesOf("description: the shop", inOne), "one vhost: [queues]"},
		{filesOf("expected_routes: [{exchange: x, queues: []}]"), "one vhost: []"},
		{filesOf("policies: []\n---\n"+inCluster, "users: []"), "cluster: [policies queues users]"},
		{filesOf(inCluster, inOne), "b.yaml:1:1: definitions of one vhost, but those at a.yaml:1:1 are of a cluster"},
		{filesOf(inOne, "policies: [{vhost: v, name: p, pattern: a, definition: {max-length: 1}}]"), "but those at b.yaml:1:1 are of a cluster"},
		{filesOf(inCluster + "\nexpected_routes: [{exchange: x, queues: []}]"), "a.yaml:2:19: expected_routes[0].vhost: missing"},
		{filesOf(inOne, "\nqueues: [{name: q, durable: false}]"), `b.yaml:2:10: queues[0] = "q": is defined in another way at a.yaml:1:10`},
		{filesOf(inOne+"\npolicies: [{vhost: v, name: p, pattern: a, definition: {max-length: 1}}]", "policies: [{name: p, pattern: b, definition: {max-length: 1}}]"),
			`"p": is defined in another way`},
		{filesOf("queues: [{}]", "queues: [", "queues: [7]"), "a.yaml:1:10: queues[0].name: missing; want a string\nb.yaml:1:1: not YAML: did not find expected node content\nc.yaml:1:10: queues[0]"},
	} {
		d, err := ParseFiles(t.Context(), c.files, false)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s: %v", map[bool]string{true: "one vhost", false: "cluster"}[d.Detached()], slices.Sorted(maps.Keys(d.sections)))
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s:\n got %s\nwant %s", c.files, got, c.want)
		}
	}
}

func TestSkipInvalidYAML(t *testing.T) {
	t.Parallel()
	d, err := ParseFiles(t.Context(), filesOf("queues:\n- name: #\n- name: q\n- {name: r, arguments: {a: 010}}"), true)
	if err != nil || len(d.Skipped) != 2 || len(d.items[Queues]) != 1 {
		t.Errorf("got %+v, %v, want one queue and two skipped", d, err)
	}
	if _, err := ParseFiles(t.Context(), filesOf("queues: [{name: q}]\nqueues: [{name: r}]"), true); err == nil {
		t.Error("a section that is there twice is skipped")
	}
}

func TestReadDirectory(t *testing.T) {
	t.Parallel()
	names := func(dir string, most int64) string {
		files, err := ReadDirectory(dir, most)
		var list []string
		for _, f := range files {
			list = append(list, filepath.ToSlash(strings.TrimPrefix(f.Name, dir))+"="+string(f.Data))
		}
		return fmt.Sprint(list, err)
	}
	link := func(to string, name ...string) {
		err := os.Symlink(to, filepath.Join(name...))
		if err != nil && runtime.GOOS == "windows" {
			t.Skip("symbolic links need a privilege on Windows: ", err)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"b.json": "1", "a/c.YML": "2", "README.md": "", ".git/d.json": "", ".e.yaml": "", "f.schema.json": "", "g.yaml~": ""})
	link("..", dir, "a", "loop")
	if got, want := names(dir, 2), "[/a/c.YML=2 /b.json=1] <nil>"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got, want := names(dir, 1), "[] more than 1 bytes"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	link("gone", dir, "team")
	if _, err := ReadDirectory(dir, 2); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a link to nothing: got %v", err)
	}

	volume := t.TempDir() // of a ConfigMap, before the link to a new key is made
	writeFiles(t, volume, map[string]string{"..1/a.yaml": "old", "..2/a.yaml": "new", "..2/b.yaml": "new"})
	link("..2", volume, "..data")
	link("..data/a.yaml", volume, "a.yaml")
	if got, want := names(volume, 100), "[/a.yaml=new /b.yaml=new] <nil>"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestLoadYAML(t *testing.T) {
	t.Parallel()
	b, dir := startBroker(t), t.TempDir()
	load := func(path string) *Loaded {
		t.Helper()
		loaded, err := Load(t.Context(), b, path)
		if err != nil {
			t.Fatal(err)
		}
		return loaded
	}
	writeFiles(t, dir, map[string]string{"a.yaml": "vhosts: [{name: 010}]", "team/b.yml": "vhosts: [{name: no}]"})
	load(filepath.Join(dir, "a.yaml"))
	if s := b.State(); s.VHost("010") == nil || s.VHost("no") != nil {
		t.Error("the file is not loaded, or not alone")
	}
	load(dir)
	if b.State().VHost("no") == nil {
		t.Error("the directory is not loaded")
	}
	writeFiles(t, dir, map[string]string{"a.yaml": "[", "c.json": `{"vhosts": [{"name": "c"}]}`})
	if w := load(dir).Definitions.Warnings; b.State().VHost("c") == nil || len(w) != 1 || !strings.Contains(w[0].Error(), "a.yaml: not loaded") {
		t.Errorf("beside JSON, want YAML passed over with a warning; got %v", w)
	}
}
