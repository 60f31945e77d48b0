package testwait

import (
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
)

// Test programs have small heaps and make much garbage, so they collect it less often.
func init() {
	if os.Getenv("GOGC") == "" && !Thorough() {
		debug.SetGCPercent(200)
	}
}

// Overlap lets six parallel tests run at once, even with fewer processors. Call it from TestMain,
// before flag.Parse, in packages whose tests wait for elections and timeouts. The flag -parallel
// overrides it.
func Overlap() { OverlapBy(6) }

// OverlapBy is Overlap for n tests. The race detector needs more CPU time, so it gets half as many.
func OverlapBy(n int) {
	if raceEnabled {
		n /= 2
	}
	if err := flag.Set("test.parallel", strconv.Itoa(max(n, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
}
