// Package testmust ends a test at the first unexpected error.
package testmust

import "testing"

// Succeed ends the test if err is not nil. Like t.Fatal, it must be called from the goroutine that
// runs the test.
func Succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
