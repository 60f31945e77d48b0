package build

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestFoundationsAreLinked checks that brokerd itself, not only a test, is built on the libraries
// that its design names.
func TestFoundationsAreLinked(t *testing.T) {
	t.Parallel()
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", modulePath+"cmd/brokerd").Output()
	if err != nil {
		t.Fatal(err)
	}
	linked := strings.Fields(string(out))
	if slices.Contains(linked, modulePath+"admin/backup/s3") {
		t.Error("the client for object storage is linked into brokerd, which does not use it")
	}
	for _, pkg := range []string{
		"google.golang.org/grpc",
		"github.com/hashicorp/raft",
		"github.com/hashicorp/raft-boltdb/v2",
		"github.com/dgraph-io/badger/v4",
		"github.com/spf13/viper",
	} {
		if !slices.Contains(linked, pkg) {
			t.Errorf("%s is not linked into brokerd", pkg)
		}
	}
}
