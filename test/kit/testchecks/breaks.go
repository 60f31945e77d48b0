package testchecks

import (
	"fmt"
	"strings"
	"testing"
)

// Breaks fails the test unless f breaks the invariant whose report contains rule. It may be called
// from any goroutine.
func Breaks(t testing.TB, rule string, f func()) {
	t.Helper()
	defer func() {
		t.Helper()
		if got := fmt.Sprint(recover()); !strings.Contains(got, rule) {
			t.Errorf("got the report %s, want %q", got, rule)
		}
	}()
	f()
}
