//go:build e2e

package build

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// planted is the source of a package whose TestFirst misbehaves in its first run only.
const planted = `package planted

import (
	"os"
	"testing"
)

func TestGood(t *testing.T) {}

func TestFirst(t *testing.T) {
	if os.Mkdir(os.Getenv("PLANTED")+"/ran", 0o700) == nil {
		FAULT
	}
}
`

// run runs the section e2e of .ci/run, reduced to one call of its tests with flags, on that
// package. It returns what the script printed and whether it passed.
func run(t *testing.T, flags, fault string) (string, bool) {
	t.Helper()
	module := copyScript(t, `[[ $2 == install ]] || tests e2e `+flags+` ./p`)
	write(t, module+"/go.mod", "module planted\n\ngo 1.27\n")
	write(t, module+"/p/planted_test.go", strings.Replace(planted, "FAULT", fault, 1))
	command := exec.Command(filepath.Join(module, ".ci/run"), "e2e")
	command.Env = append(os.Environ(), "PLANTED="+t.TempDir(), "CI_RUN_LIMITED=", "CI_LIMIT=5m")
	output, err := command.CombinedOutput()
	if _, exited := err.(*exec.ExitError); err != nil && !exited {
		t.Fatal(err)
	}
	return string(output), err == nil
}

func TestFailuresAreFinal(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ flags, fault, shown string }{
		"time-out":      {"", `t.Fatal("waited 30s in vain: a node")`, "in vain: a node"},
		"panic":         {"", `panic("oops")`, "panic: oops"},
		"exit":          {"", `os.Exit(3)`, "--- FAIL: TestFirst"},
		"build":         {"", `missing()`, "undefined: missing"},
		"stale pattern": {"-run TestGone", "", "no tests to run"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			output, passed := run(t, c.flags, c.fault)
			if passed || !regexp.MustCompile(`\ne2e +FAILED `).MatchString(output) {
				t.Errorf("passed is %v, want a run that fails:\n%s", passed, output)
			}
			if _, summary, _ := strings.Cut(output, "== what failed in e2e"); !strings.Contains(summary, c.shown) {
				t.Errorf("the summary lacks %q:\n%s", c.shown, output)
			}
		})
	}
}

func TestPassingTestsPassTheRun(t *testing.T) {
	t.Parallel()
	if output, passed := run(t, "-run TestGood", "t.Fail()"); !passed {
		t.Error(output)
	}
}
