package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestOtherSourcesDoNotFit(t *testing.T) {
	sources := t.TempDir()
	first := filepath.Join(sources, edits[0].file)
	if err := os.MkdirAll(filepath.Dir(first), 0o750); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"package runtime\n", edits[0].at + edits[0].at} {
		if err := os.WriteFile(first, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := edited(sources); err == nil || !strings.Contains(err.Error(), "and not once") {
			t.Errorf("with %q: got %v, want the edit that does not fit", text, err)
		}
	}
}

// Only this test depends on the installed Go, so it runs only on demand.
func TestScheduleFixesChance(t *testing.T) {
	if os.Getenv("SCHEDULE") == "" || runtime.GOOS != "linux" {
		t.Skip("needs SCHEDULE=1 and Linux")
	}
	list, err := generate(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(t.TempDir(), "chance.test")
	if output, err := exec.CommandContext(t.Context(), "go", "test", "-overlay", list, "-c", "-o", program, "./testdata/chance").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	run := func(schedule, gcPercent string) string {
		child := exec.CommandContext(t.Context(), program, "-test.timeout=5m")
		child.Env = append(os.Environ(), "GOMAXPROCS=1", "REPLAY_SCHEDULE="+schedule, "GOGC="+gcPercent)
		output, err := child.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
		return string(output)
	}
	first := run("1", "100")
	if again := run("1", "10"); again != first {
		t.Errorf("one schedule gives %q and %q", first, again)
	}
	if run("2", "100") == first {
		t.Errorf("two schedules give %q", first)
	}
}
