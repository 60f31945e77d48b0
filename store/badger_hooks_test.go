package store

import (
	"os"
	"strings"
	"testing"
)

// TestBadgerIsAudited fails after an upgrade of Badger, or of the library that maps its files. Compare
// the new source with each hook in badger_hooks.go and with the file formats that the store parses,
// remove the hooks that are no longer needed, and run the tests on real disks (.ci/run disks).
func TestBadgerIsAudited(t *testing.T) {
	t.Parallel()
	mod, err := os.ReadFile("../go.mod")
	must(t, err)
	for module, audited := range map[string]string{"github.com/dgraph-io/badger/v4": "v4.9.6", "github.com/dgraph-io/ristretto/v2": "v2.2.0"} {
		mentions := strings.Split(string(mod), module+" ")[1:] // a replacement is a second one
		if len(mentions) != 1 || strings.Fields(mentions[0])[0] != audited {
			t.Errorf("the store is audited for %s %s, which go.mod no longer selects", module, audited)
		}
	}
}
