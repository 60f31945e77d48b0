package invariant

import (
	"context"
	"log/slog"
)

// A process cannot check that it remembers what it promised before a crash. So with Checking it
// logs its promises at LevelPromise, for a witness that outlives it. A promise is a named number
// that must not fall, and belongs to the Raft group that the logger's attribute "group" names.
const LevelPromise = slog.LevelDebug - 4

// A Step is the message of such a record.
type Step string

// The steps of a promise.
const (
	Promised   Step = "promised"   // the number is durable
	Remembered Step = "remembered" // it must be no less than any that was promised
	Released   Step = "released"   // the member is new, or knows that it has lost data; all its promises end
)

// Log reports the step for the promise with that name.
func (s Step) Log(l *slog.Logger, name string, n uint64) {
	if Checking && l != nil {
		l.LogAttrs(context.Background(), LevelPromise, string(s), slog.Uint64(name, n))
	}
}
