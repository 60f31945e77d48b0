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

// Full reports whether tests run at full size: FULL is set, as in all of .ci/run, or they run
// with THOROUGH, -race or -run.
func Full() bool { return os.Getenv("FULL") != "" || unhurried() }

func unhurried() bool {
	return Thorough() || raceEnabled || flag.Lookup("test.run").Value.String() != ""
}

// Size returns full if Full, or else small.
func Size[T any](small, full T) T {
	if Full() {
		return full
	}
	return small
}

// Long skips a costly test unless Full. So it runs before each merge, but not in a plain go test.
func Long(t interface{ Skip(...any) }) {
	if !Full() {
		t.Skip("needs FULL=1, -race or -run")
	}
}

// Lengthy skips a test that is too costly even for FULL, unless it runs with THOROUGH, -race or -run.
func Lengthy(t interface{ Skip(...any) }) {
	if !unhurried() {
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
