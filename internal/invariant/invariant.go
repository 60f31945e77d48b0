// Package invariant reports states that only a bug can cause.
package invariant

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
)

var (
	broken atomic.Uint64
	logger atomic.Pointer[slog.Logger]
)

// LogTo has reports logged by l. Until then slog's default logger has them.
func LogTo(l *slog.Logger) { logger.Store(l) }

// Broken reports a bug: what is lost, and the error that shows it. In a test it panics; a broker logs it with the number of such reports since
// it was started, and goes on.
func Broken(what string, err error) {
	if testing.Testing() {
		panic(fmt.Sprintf("%s: %v", what, err))
	}
	l := logger.Load()
	if l == nil {
		l = slog.Default()
	}
	l.Error("internal error, please report it: "+what, "error", err, "count", broken.Add(1))
}
