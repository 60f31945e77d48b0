// Package invariant reports states that only a bug can cause.
package invariant

import (
	"fmt"
	"log/slog"
	"sync/atomic"
)

// Checking enables assertions that are too costly for a release. It is set during initialization
// only: by test/kit/testchecks, and by the build tag "invariants" of brokerd.
var Checking bool

var (
	broken atomic.Uint64
	logger atomic.Pointer[slog.Logger]
)

// LogTo sends reports to l instead of slog's default logger.
func LogTo(l *slog.Logger) { logger.Store(l) }

// Broken reports a bug: what is its consequence and err its evidence. It panics if Checking is
// set. Otherwise it logs the report with a running count and returns.
func Broken(what string, err error) {
	if Checking {
		panic(fmt.Sprintf("%s: %v", what, err))
	}
	l := logger.Load()
	if l == nil {
		l = slog.Default()
	}
	l.Error("internal error, please report it: "+what, "error", err, "count", broken.Add(1))
}
