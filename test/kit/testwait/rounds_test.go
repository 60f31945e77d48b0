package testwait

import (
	"flag"
	"testing"
)

type skipRecorder struct {
	name    string
	skipped bool
}

func (r *skipRecorder) Name() string { return r.name }
func (r *skipRecorder) Skip(...any)  { r.skipped = true }

func TestRunSelectsButDoesNotResize(t *testing.T) {
	if raceEnabled {
		t.Skip("with -race, all tests run at full size")
	}
	t.Setenv("FULL", "")
	t.Setenv("THOROUGH", "")
	run := flag.Lookup("test.run").Value
	defer run.Set(run.String())
	for _, c := range []struct {
		pattern, test string
		skipped       bool
	}{
		{"", "TestA", true},
		{"TestA", "TestA", false},
		{"TestA", "TestA/part", true},
		{"TestA/part", "TestA", false},
		{"TestA/part", "TestA/part", false},
	} {
		if err := run.Set(c.pattern); err != nil {
			t.Fatal(err)
		}
		if got := Size("small", "full"); got != "small" {
			t.Errorf("with -run %q, the size is %s", c.pattern, got)
		}
		for name, skip := range map[string]func(Skipper){"Long": Long, "Lengthy": Lengthy} {
			test := &skipRecorder{name: c.test}
			skip(test)
			if test.skipped != c.skipped {
				t.Errorf("with -run %q, %s skips %s: %v, want %v", c.pattern, name, c.test, test.skipped, c.skipped)
			}
		}
	}
}
