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

// TestInvariantsAreChecked requires that every test program with invariant checks turns them on.
func TestInvariantsAreChecked(t *testing.T) {
	t.Parallel()
	const format = `{{if eq .Name "main"}}{{.ImportPath}}{{range .Deps}} {{.}}{{end}} {{end}}`
	// A pattern with the module's path would make Go download the go.mod files of all dependencies.
	out, err := exec.CommandContext(t.Context(), "go", "list", "-test", "-f", format, "../../...").Output()
	if err != nil {
		t.Fatal(err)
	}
	checked := 0
	for line := range strings.Lines(string(out)) {
		program, imports, _ := strings.Cut(line, " ")
		switch uses := func(pkg string) bool { return strings.Contains(" "+imports, " "+modulePath+pkg+" ") }; {
		case !strings.HasSuffix(program, ".test") || !uses("internal/invariant") || program == modulePath+"internal/invariant.test":
		case uses("test/kit/testchecks"):
			checked++
		default:
			t.Errorf("%s does not import test/kit/testchecks", program)
		}
	}
	if checked == 0 {
		t.Errorf("no test program has invariant checks:\n%s", out)
	}
}
