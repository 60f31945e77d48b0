package invariant

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// Checking enables assertions that are too costly for a broker. It is true in the test binary of
// any package, unless that runs benchmarks.
var Checking = testing.Testing() && !slices.ContainsFunc(os.Args, func(arg string) bool {
	return strings.HasPrefix(arg, "-test.bench")
})
