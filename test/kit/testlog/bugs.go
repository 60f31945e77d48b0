package testlog

import (
	"regexp"
	"testing"
)

var bug = regexp.MustCompile(`(?m)^(panic: |fatal error: |WARNING: DATA RACE|.*(msg="|"msg":"|\] )internal error)`)

// Bug returns the part of a broker's log from its first report of a panic, a data race or an
// internal error, or "" if there is none.
func Bug(log string) string {
	at := bug.FindStringIndex(log)
	if at == nil {
		return ""
	}
	return log[at[0]:min(at[0]+4000, len(log))]
}

// Check fails the test if a broker's log reports a bug.
func Check(t testing.TB, log string) {
	t.Helper()
	if report := Bug(log); report != "" {
		t.Errorf("the broker has reported an internal error:\n%s", report)
	}
}
