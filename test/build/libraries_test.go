package build

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestLibrariesAreAudited fails after an upgrade of a library whose private parts we use. Compare the new
// source with each row of the table in internal/private/README.md, remove the uses that are
// no longer needed, and run the tests with faults (.ci/run chaos disks).
func TestLibrariesAreAudited(t *testing.T) {
	t.Parallel()
	mod, err := os.ReadFile("../../go.mod")
	testmust.Succeed(t, err)
	for module, audited := range map[string]string{
		"github.com/dgraph-io/badger/v4":    "v4.9.6",
		"github.com/dgraph-io/ristretto/v2": "v2.2.0", // it maps Badger's files
		"github.com/hashicorp/raft":         "v1.7.3",
		"golang.org/x/sys":                  "v0.51.0",
	} {
		mentions := strings.Split(string(mod), module+" ")[1:] // a replacement is a second one
		if len(mentions) != 1 || strings.Fields(mentions[0])[0] != audited {
			t.Errorf("brokerd is audited for %s %s, which go.mod no longer selects", module, audited)
		}
	}
}

// TestNoNewUseOfPrivateParts finds the product's files that link to a symbol, look up a field by its name,
// or read the names on the stack.
func TestNoNewUseOfPrivateParts(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	want := []string{
		"internal/contain/contain.go", // it only prints the stack
		"internal/private/private.go",
		"internal/raftpulse/transfer.go",
		"internal/raftread/raftread.go",
		"store/badger_fields.go",
		"store/badger_hooks.go",
	}
	reaches := regexp.MustCompile(`go:linkname|\.FieldByName\(|runtime\.CallersFrames|runtime\.FuncForPC|/internal/private"`)
	project := os.DirFS("../..")
	var got []string
	for _, layer := range []string{"admin", "amqp", "cluster", "cmd", "frontend", "internal", "node", "store"} {
		testmust.Succeed(t, fs.WalkDir(project, layer, func(path string, _ fs.DirEntry, err error) error {
			if filepath.Base(path) == "node_modules" {
				return fs.SkipDir
			}
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			code, err := fs.ReadFile(project, path)
			if reaches.Match(code) {
				got = append(got, path)
			}
			return err
		}))
	}
	if !slices.Equal(got, want) {
		t.Errorf("use the public API of libraries:\n got %q\nwant %q", got, want)
	}
}
