package testlog

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

func TestBug(t *testing.T) {
	var text, json bytes.Buffer
	slog.New(slog.NewTextHandler(&text, nil)).Error("internal error, please report it")
	slog.New(slog.NewJSONHandler(&json, nil)).Error("internal error", "cause", "none")
	const harmless = `level=WARN msg="link failed" error="the peer says: internal error, panic: no"` + "\n"
	for _, report := range []string{"", text.String(), json.String(), "panic: oops\n", "fatal error: oops\n", "WARNING: DATA RACE\n"} {
		if got := Bug(harmless + report); got != report {
			t.Errorf("got %q, want %q", got, report)
		}
	}
	var j journal
	for _, line := range []string{text.String(), strings.Repeat(harmless, shown), harmless, strings.Repeat(harmless, shown), harmless} {
		if _, err := j.Write([]byte(line)); err != nil {
			t.Fatal(err)
		}
	}
	if got := j.firstBug(); got != text.String() {
		t.Errorf("after a long log: got %q, want %q", got, text.String())
	}
}
