package testwait

import (
	"flag"
	"os"
	"strconv"

	"github.com/brokerd/brokerd/test/kit/testchecks"
)

// Thorough reports whether tests should take their time: THOROUGH is set, as in that section of
// .ci/run, or benchmarks run.
func Thorough() bool { return os.Getenv("THOROUGH") != "" || testchecks.Benchmarking() }

// Lengthy skips a test that takes seconds, unless Thorough or the race detector is on, or -run selects
// tests.
func Lengthy(t interface{ Skip(...any) }) {
	if !Thorough() && !raceEnabled && flag.Lookup("test.run").Value.String() == "" {
		t.Skip("needs THOROUGH=1, -race or -run")
	}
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
