package testwait

import (
	"flag"
	"os"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/test/kit/testchecks"
)

// Thorough reports whether tests should take their time: THOROUGH is set, as in that section of
// .ci/run, or benchmarks run.
func Thorough() bool { return os.Getenv("THOROUGH") != "" || testchecks.Benchmarking() }

// Full reports whether tests run at full size: FULL is set, or they run with THOROUGH or -race.
// The flag -run has no say, so that a failed test is the same test when it is repeated alone.
func Full() bool { return os.Getenv("FULL") != "" || Thorough() || raceEnabled }

// Size returns full if Full, or else small.
func Size[T any](small, full T) T {
	if Full() {
		return full
	}
	return small
}

// Skipper is a test that can be skipped.
type Skipper interface {
	Name() string
	Skip(...any)
}

// Long skips a costly test unless Full, or -run names it. So it runs before each merge, but not in
// a plain go test.
func Long(t Skipper) {
	if !Full() && !named(t) {
		t.Skip("needs FULL=1, -race, or its name in -run")
	}
}

// Lengthy skips a test that is too costly even for FULL, unless it runs with THOROUGH or -race, or
// -run names it.
func Lengthy(t Skipper) {
	if !Thorough() && !raceEnabled && !named(t) {
		t.Skip("needs THOROUGH=1, -race, or its name in -run")
	}
}

// named reports whether -run selects t itself. A subtest that runs only because the pattern
// matches its parent is not named: the parent would be a larger test than without -run.
func named(t Skipper) bool {
	pattern := flag.Lookup("test.run").Value.String()
	return pattern != "" && strings.Count(pattern, "/") >= strings.Count(t.Name(), "/")
}

// Rounds returns how often to repeat a random trial: n if Thorough, or else a quarter, rounded up.
func Rounds(n int) int {
	if Thorough() {
		return n
	}
	return (n + 3) / 4
}

// RapidChecks makes rapid try each property Rounds(n) times. Call it from TestMain, before
// flag.Parse. The flag -rapid.checks overrides it.
func RapidChecks(n int) {
	const least = 5 // with -short, rapid runs a fifth, rounded down
	if err := flag.Set("rapid.checks", strconv.Itoa(max(Rounds(n), least))); err != nil {
		panic(err)
	}
}

// Race reports whether the race detector is on.
func Race() bool { return raceEnabled }
