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
		".ci/run":         "test chaos",
		".ci/run all":     "test chaos page release",
		".ci/run release": "release",
	} {
		output, passed := stubbed(t, `echo "$2"`, script)
		ran := regexp.MustCompile(`(?m)^(test|chaos|release|page)$`).FindAllString(output, -1)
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
	const meet = `case $2 in scenarios) echo >pipe ;; chaos) cat pipe ;; esac` // each waits for the other
	if output, passed := stubbed(t, meet, "mkfifo pipe; .ci/run scenarios chaos"); !passed {
		t.Error(output)
	}
}

// The sections with limits in real time get the machine to themselves.
func TestEndToEndTestsRunAlone(t *testing.T) {
	t.Parallel()
	const stub = `echo "+$2" >>order; sleep 0.1; echo "-$2" >>order`
	output, passed := stubbed(t, stub, ".ci/run all >/dev/null; cat order")
	if !passed {
		t.Fatal(output)
	}
	running := map[string]bool{}
	for _, event := range strings.Fields(output) {
		if section := event[1:]; event[0] == '+' {
			running[section] = true
		} else {
			delete(running, section)
		}
		for _, section := range []string{"e2e", "e2elong", "upgrades", "differential", "page"} {
			if running[section] && len(running) > 1 {
				t.Fatalf("%s does not run alone: %v", section, running)
			}
		}
	}
}

// TestReadmeCommandRunsAsPrinted replaces go by a script that prints how it was called.
func TestReadmeCommandRunsAsPrinted(t *testing.T) {
	t.Parallel()
	readme, err := os.ReadFile("../../README.md")
	testmust.Succeed(t, err)
	command := regexp.MustCompile(`go test[^#\n]*[^#\s]`).Find(readme)
	const script = `printf '#!/bin/sh\necho "[go $*] [$FULL$GOFLAGS]"' >go; chmod +x go; PATH=$PWD:$PATH FULL=1 .ci/run readme`
	output, passed := stubbed(t, `[[ $2 == install ]] || "section_$2"`, script)
	if want := "[" + string(command) + "] []"; !passed || !strings.Contains(output, want) {
		t.Errorf("passed is %v, want %s in\n%s", passed, want, output)
	}
}
