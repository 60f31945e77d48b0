package testwait

import (
	"flag"
	"runtime"
	"strconv"
)

// overlapping is how many tests that mostly wait may run at once.
const overlapping = 6

// Overlap has more parallel tests run at once than there are processors, unless -parallel says otherwise. It is for TestMain of packages whose tests wait for
// elections and timeouts. With the race detector they keep the processors busy, and it changes nothing.
func Overlap() {
	if raceEnabled {
		return
	}
	if err := flag.Set("test.parallel", strconv.Itoa(max(overlapping, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
}
