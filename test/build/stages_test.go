//go:build e2e

package build

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

// copyScript returns a directory with a copy of .ci/run, in which stub replaces every section. The
// section's name is in $2.
func copyScript(t *testing.T, stub string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for _, name := range []string{".ci/run", "test/build/report/main.go", "test/e2e/cluster_upgrade_test.go"} {
		text, err := os.ReadFile("../../" + name)
		testmust.Succeed(t, err)
		if before, after, found := strings.Cut(string(text), `"section_$2"`); found {
			text = []byte(before + stub + after)
		} else if name == ".ci/run" {
			t.Fatal("cannot find where .ci/run calls a section")
		}
		write(t, filepath.Join(dir, name), string(text))
	}
	return dir
}

func write(t *testing.T, path, text string) {
	t.Helper()
	testmust.Succeed(t, os.MkdirAll(filepath.Dir(path), 0o755))
	testmust.Succeed(t, os.WriteFile(path, []byte(text), 0o755))
}

// stubbed runs a shell script beside such a copy.
func stubbed(t *testing.T, stub, script string) (output string, passed bool) {
	t.Helper()
	command := exec.Command("bash", "-ec", script)
	command.Dir = copyScript(t, stub)
	command.Env = []string{"PATH=" + os.Getenv("PATH"), "CI_LIMIT=2m"}
	out, err := command.CombinedOutput()
	return string(out), err == nil
}

func TestTiers(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]string{
		".ci/run":         "test staticcheck page",
		".ci/run all":     "test staticcheck page release",
		".ci/run release": "release",
	} {
		output, passed := stubbed(t, `echo "$2"`, script)
		ran := regexp.MustCompile(`(?m)^(test|staticcheck|release|page)$`).FindAllString(output, -1)
		if got := strings.Join(ran, " "); !passed || got != want {
			t.Errorf("%s: ran %q, want %q; passed is %v:\n%s", script, got, want, passed, output)
		}
	}
}

func TestAllRunsEverySection(t *testing.T) {
	t.Parallel()
	const compare = `diff <(.ci/run all | sed -n 's/^ran //p' | sort) <(sed -n 's/^section_\(.*\)() {$/\1/p' .ci/run | sort)`
	if output, passed := stubbed(t, `echo "ran $2"`, compare); !passed {
		t.Errorf("the sections that ran (<) are not those of the script (>):\n%s", output)
	}
}

func TestFailureInAnyLaneFailsTheRun(t *testing.T) {
	t.Parallel()
	for _, section := range []string{"install", "chaos", "release", "fuzz"} {
		output, passed := stubbed(t, "test $2 != "+section, ".ci/run all")
		if passed || !strings.Contains(output, "== what failed in "+section) {
			t.Errorf("%s fails, but passed is %v:\n%s", section, passed, output)
		}
	}
}

func TestLanesOverlap(t *testing.T) {
	t.Parallel()
	const meet = `case $2 in page) echo >pipe ;; chaos) cat pipe ;; esac` // each waits for the other
	if output, passed := stubbed(t, meet, "mkfifo pipe; .ci/run page chaos"); !passed {
		t.Error(output)
	}
}
