// Package testdoc compares generated text with committed files: documents, parts of documents, and
// expected output. With the flag -update, a test rewrites the files instead.
package testdoc

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write files that are generated from the code anew")

// File checks that a file has this content.
func File(t testing.TB, file string, want []byte) {
	t.Helper()
	if *update {
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, want, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	got, err := os.ReadFile(file)
	if err != nil {
		t.Fatalf("%v; %s writes it", err, command(t))
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s is not what the code says; %s writes it. %s", file, command(t), difference(string(got), string(want)))
	}
}

// Part is File for what stands in a document between the lines <!-- name --> and <!-- end -->.
func Part(t testing.TB, file, name, want string) {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	begin, end := "<!-- "+name+" -->\n", "<!-- end -->\n"
	before, rest, ok := strings.Cut(string(content), begin)
	_, after, closed := strings.Cut(rest, end)
	if !ok || !closed {
		t.Fatalf("%s has no lines %q and %q", file, begin, end)
	}
	File(t, file, []byte(before+begin+want+end+after))
}

// command writes the file.
func command(t testing.TB) string {
	test, _, _ := strings.Cut(t.Name(), "/")
	return fmt.Sprintf("go test -run '^%s$' -update", test)
}

// difference shows the first lines that differ.
func difference(got, want string) string {
	g, w := strings.Split(got, "\n"), strings.Split(want, "\n")
	for i := range min(len(g), len(w)) {
		if g[i] != w[i] {
			return fmt.Sprintf("Line %d is\n%s\nwant\n%s", i+1, g[i], w[i])
		}
	}
	return fmt.Sprintf("It has %d lines, want %d", len(g), len(w))
}
