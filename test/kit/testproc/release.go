package testproc

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"
)

// Source returns the flags with which [Build] uses the source in a directory. With -trimpath, all
// copies of a commit share their compiled packages.
func Source(dir string) []string { return []string{"-C", dir, "-trimpath"} }

// Checkout returns a temporary directory with the source of a commit of this repository, for
// [Source]. It skips the test where the commit is not in the history.
func Checkout(t testing.TB, commit string) string {
	t.Helper()
	found, err := exec.CommandContext(t.Context(), "git", "rev-parse", "--show-toplevel", "--verify", commit+"^{commit}").CombinedOutput()
	if err != nil {
		t.Skipf("there is no commit %s: %v %s", commit, err, found)
	}
	top, _, _ := strings.Cut(string(found), "\n")
	files, err := exec.CommandContext(t.Context(), "git", "-C", top, "archive", "--format", "tar", commit+":").Output()
	if err != nil {
		t.Fatalf("git archive %s: %v", commit, err)
	}
	source := t.TempDir()
	unpack := exec.CommandContext(t.Context(), "tar", "-x", "-C", source)
	unpack.Stdin = bytes.NewReader(files)
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("tar: %v\n%s", err, out)
	}
	return source
}
