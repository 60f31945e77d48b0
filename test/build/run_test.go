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

// once is the text of a function that is true the first time it is called with a name, in whichever
// process, and of one that ends it.
const once = `package planted

import (
	"os"
	"testing"
)

func once(t *testing.T, name string) bool {
	file, err := os.OpenFile(os.Getenv("PLANTED")+"/"+name, os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return false
	}
	return file.Close() == nil
}

func exit(status int) { os.Exit(status) }
`

// run runs a section of .ci/run, reduced to its tests, on a module with one package of these
// tests. It returns what the script printed and whether it passed.
func run(t *testing.T, section, tests string) (string, bool) {
	t.Helper()
	module := copyScript(t, `case $2 in e2e | page) tests "$2" ./p ;; test) section_test ;; esac`)
	write(t, module+"/go.mod", "module planted\n\ngo 1.26\n")
	write(t, module+"/p/once_test.go", once)
	write(t, module+"/p/planted_test.go", "package planted\n\nimport \"testing\"\n\n"+tests)
	command := exec.Command(filepath.Join(module, ".ci/run"), section)
	command.Env = append(os.Environ(), "PLANTED="+t.TempDir(), "CI_RUN_LIMITED=", "CI_LIMIT=5m")
	output, err := command.CombinedOutput()
	if _, exited := err.(*exec.ExitError); err != nil && !exited {
		t.Fatal(err)
	}
	return string(output), err == nil
}

// summary returns the lines of an output that name unsteady tests.
func summary(output string) string {
	return strings.Join(regexp.MustCompile(`(?m)^unsteady .*`).FindAllString(output, -1), "\n")
}

// late is a test that times out the first time.
const late = `func TestLate(t *testing.T) { t.Run("part", func(t *testing.T) { if once(t, "late") { t.Fatal("waited 30s in vain: a node") } }) }
`

func TestTimeOutsGetASecondTry(t *testing.T) {
	t.Parallel()
	for _, section := range []string{"e2e", "page"} {
		output, passed := run(t, section,
			late+`func TestOther(t *testing.T) { if !once(t, "other") { t.Error("ran again, though it had passed") } }`)
		if got, want := summary(output), "unsteady     "+section+" planted/p TestLate"; !passed || got != want {
			t.Fatalf("passed is %v, the summary names\n%s\nwant true and\n%s\nof\n%s", passed, got, want, output)
		}
		if _, log, _ := strings.Cut(output, "\n== unsteady, passed alone: "); !strings.Contains(log, "--- FAIL: TestLate") {
			t.Errorf("the log of the unsteady test is missing at the end of\n%s", output)
		}
	}
}

func TestOtherFailuresAreFinal(t *testing.T) {
	t.Parallel()
	first := func(does string) string {
		return late + `func TestFirst(t *testing.T) { if once(t, "first") { ` + does + ` } }`
	}
	for name, c := range map[string]struct{ section, tests string }{
		"time-out of a unit test": {"test", late},
		"second time-out":         {"e2e", `func TestAlways(t *testing.T) { t.Fatal("waited 30s in vain: a node") }`},
		"wrong value":             {"e2e", first(`t.Error("got 1, want 2\ncontext deadline exceeded")`)},
		"wrong value in a part":   {"page", first(`t.Run("a", func(t *testing.T) { t.Error("got 1") }); t.Run("b", func(t *testing.T) { t.Error("i/o timeout") })`)},
		"bug in a broker":         {"e2e", first(`t.Error("the broker has reported an internal error"); t.Fatal("waited 30s in vain: a node")`)},
		"panic":                   {"e2e", first(`t.Error("waited 30s in vain: a node"); panic("oops")`)},
		"exit":                    {"e2e", first(`exit(3)`)},
		"build":                   {"e2e", first(`undefined()`)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			output, passed := run(t, c.section, c.tests)
			if passed || !regexp.MustCompile(`\n`+c.section+` +FAILED `).MatchString(output) {
				t.Errorf("passed is %v, want a run that fails:\n%s", passed, output)
			}
			if again, want := strings.Contains(output, "== second try"), name == "second time-out"; again != want {
				t.Errorf("whether a test was tried again is %v, want %v:\n%s", again, want, output)
			}
		})
	}
}
