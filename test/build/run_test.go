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

// run runs a section of .ci/run on a module with the given packages, each a file of tests, and
// returns what it printed and whether it passed.
func run(t *testing.T, packages map[string]string) (string, bool) {
	t.Helper()
	script, err := os.ReadFile("../../.ci/run")
	if err != nil {
		t.Fatal(err)
	}
	module := t.TempDir()
	write := func(name, text string, mode os.FileMode) {
		path := filepath.Join(module, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), mode); err != nil {
			t.Fatal(err)
		}
	}
	write(".ci/run", string(script), 0o755)
	write("go.mod", "module planted\n\ngo 1.26\n", 0o644)
	for name, tests := range packages {
		write(name+"/once_test.go", once, 0o644)
		write(name+"/planted_test.go", "package planted\n\nimport \"testing\"\n\n"+tests, 0o644)
	}
	command := exec.Command(filepath.Join(module, ".ci/run"), "test")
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

func TestPassesWhatFailsOnce(t *testing.T) {
	t.Parallel()
	output, passed := run(t, map[string]string{
		"good": `func TestGood(t *testing.T) {}`,
		"named": `
			func TestOnce(t *testing.T) { t.Run("part", func(t *testing.T) { if once(t, "named") { t.Error("the first time") } }) }
			func TestOther(t *testing.T) { if !once(t, "other") { t.Error("ran again, though it had passed") } }`,
		"panics": `
			func TestPanic(t *testing.T) { if once(t, "panic") { panic("the first time") } }
			func TestLater(t *testing.T) { once(t, "later") }`,
		"silent": `func TestExit(t *testing.T) { if once(t, "exit") { exit(3) } }`,
	})
	want := "unsteady     test planted/named TestOnce\nunsteady     test planted/panics .\nunsteady     test planted/silent ."
	if got := summary(output); !passed || got != want {
		t.Fatalf("passed is %v, the summary names\n%s\nwant true and\n%s\nof\n%s", passed, got, want, output)
	}
	_, log, found := strings.Cut(output, "\n== unsteady, passed alone: test planted/named TestOnce\n")
	if !found || !strings.Contains(log, "planted_test.go:6: the first time") {
		t.Errorf("the log of the unsteady test is missing at the end of\n%s", output)
	}
}

func TestFailsWhatFailsAgain(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]string{
		"named": `func TestAlways(t *testing.T) { t.Error("always") }`,
		"panic": `func TestAlways(t *testing.T) { panic("always") }`,
		"build": `func TestAlways(t *testing.T) { undefined() }`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			output, passed := run(t, map[string]string{
				"always": test,
				"once":   `func TestOnce(t *testing.T) { if once(t, "once") { t.Error("the first time") } }`,
			})
			if passed || !strings.Contains(output, "\ntest         FAILED ") {
				t.Errorf("passed is %v, want a run that fails:\n%s", passed, output)
			}
			if again, want := strings.Contains(output, "== second try: test planted/always"), name != "build"; again != want {
				t.Errorf("whether the package was tried again is %v, want %v:\n%s", again, want, output)
			}
		})
	}
}
