// Package testchecks turns on the broker's invariant checks in a test program that imports it,
// unless that runs benchmarks. TestInvariantsAreChecked (test/build) requires the import in every
// test program that contains such checks.
package testchecks

import (
	"os"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/internal/invariant"
)

func init() { invariant.Checking = !Benchmarking() }

// Benchmarking reports whether the program runs benchmarks. It works before flag.Parse.
func Benchmarking() bool {
	return slices.ContainsFunc(os.Args, func(arg string) bool {
		return strings.HasPrefix(arg, "-test.bench")
	})
}
