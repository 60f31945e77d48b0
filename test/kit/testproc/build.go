package testproc

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Build compiles a command of this repository, such as brokerd, into a file. Flags are those of go
// build: those of [Source] first, if the source is another one. Debug information is left out,
// which halves the time to link.
func Build(ctx context.Context, command, file string, flags ...string) error {
	args := slices.Concat([]string{"build"}, flags, []string{"-ldflags=-w", "-o", file, "github.com/brokerd/brokerd/cmd/" + command})
	build := exec.CommandContext(ctx, "go", args...)
	if slices.Contains(flags, "-race") {
		build.Env = append(os.Environ(), "CGO_ENABLED=1")
	}
	out, err := build.CombinedOutput()
	if err != nil {
		return fmt.Errorf("go build of %s: %w\n%s", command, err, out)
	}
	return nil
}

// Checked is the build tag that makes brokerd assert its invariants and panic on an internal error.
const Checked = "invariants"

// BuildShared is Build into a directory of its own that all users may enter, for tests that run the
// program as another one. The caller removes the directory with remove.
func BuildShared(ctx context.Context, command string, flags ...string) (file string, remove func(), err error) {
	dir, err := os.MkdirTemp("", command+"-test-")
	if err != nil {
		return "", nil, err
	}
	remove = func() { _ = os.RemoveAll(dir) }
	file = filepath.Join(dir, command)
	if err = os.Chmod(dir, 0o755); err == nil {
		err = Build(ctx, command, file, flags...)
	}
	if err != nil {
		remove()
		return "", nil, err
	}
	return file, remove, nil
}

// Environment is ours without variables that would configure a broker. Several brokers run at a
// time, so they serve no HTTP unless told to.
func Environment() []string {
	ours := slices.DeleteFunc(os.Environ(), func(entry string) bool {
		return strings.HasPrefix(entry, "BROKERD_") || strings.HasPrefix(entry, "GOMEMLIMIT=")
	})
	return append(ours, "BROKERD_HTTP_LISTEN=")
}
