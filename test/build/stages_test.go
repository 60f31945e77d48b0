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

// stubbed runs a shell script in a new repository. Its main branch has a copy of .ci/run in which
// stub replaces every section, with the section's name in $2.
func stubbed(t *testing.T, stub, script string) (output string, passed bool) {
	t.Helper()
	text, err := os.ReadFile("../../.ci/run")
	testmust.Succeed(t, err)
	before, after, found := strings.Cut(string(text), `"section_$2"`)
	if !found {
		t.Fatal("cannot find where .ci/run calls a section")
	}
	dir := t.TempDir()
	testmust.Succeed(t, os.WriteFile(filepath.Join(dir, "run"), []byte(before+stub+after), 0o644))
	command := exec.Command("bash", "-ec", `
		commit() { git add . && git -c user.name=t -c user.email=t@localhost commit -qm change; }
		mkdir .ci docs && install run .ci/ && git init -qb main && commit
		`+script)
	command.Dir = dir
	command.Env = []string{"PATH=" + os.Getenv("PATH"), "CI_LIMIT=2m"}
	out, err := command.CombinedOutput()
	return string(out), err == nil
}

func TestSkipsOnlyOnBranches(t *testing.T) {
	t.Parallel()
	const branch = "git checkout -qb work; touch other; commit; "
	for script, want := range map[string]string{
		".ci/run":                                "proto release page",
		branch + "git branch -D main; .ci/run":   "proto release page",
		branch + ".ci/run all":                   "proto release page",
		branch + ".ci/run":                       "",
		branch + ".ci/run page":                  "page",
		branch + "touch docs/a; .ci/run":         "release",
		branch + "touch docs/a; commit; .ci/run": "release",
	} {
		output, passed := stubbed(t, `echo "$2"`, script)
		ran := regexp.MustCompile(`(?m)^(proto|release|page)$`).FindAllString(output, -1)
		if got := strings.Join(ran, " "); !passed || got != want {
			t.Errorf("%s: ran %q, want %q; passed is %v:\n%s", script, got, want, passed, output)
		}
	}
}

func TestFailureInAnyLaneFailsTheRun(t *testing.T) {
	t.Parallel()
	for _, section := range []string{"install", "chaos", "release", "fuzz"} {
		output, passed := stubbed(t, "test $2 != "+section, ".ci/run")
		if passed || !strings.Contains(output, "== what failed in "+section) {
			t.Errorf("%s fails, but passed is %v:\n%s", section, passed, output)
		}
	}
}

func TestLanesOverlap(t *testing.T) {
	t.Parallel()
	const meet = `case $2 in page) echo >pipe ;; fuzz) cat pipe ;; esac` // each waits for the other
	if output, passed := stubbed(t, meet, "mkfifo pipe; .ci/run page fuzz"); !passed {
		t.Error(output)
	}
}
