package meta

import (
	"log/slog"
	"slices"

	"github.com/hashicorp/go-hclog"
)

// raftLog adapts the Raft library's logger to slog. Local errors, such as a failing disk, are
// logged as errors. Warnings describe normal elections and catch-up, and errors about other members
// are reported elsewhere, so both go to the debug level. Lower levels are dropped.
type raftLog struct {
	hclog.Logger // discards the other levels
	to           *slog.Logger
}

// With implements hclog.Logger.
func (l raftLog) With(args ...any) hclog.Logger { return raftLog{l.Logger, l.to.With(args...)} }

// Warn implements hclog.Logger.
func (l raftLog) Warn(msg string, args ...any) { l.to.Debug(msg, args...) }

// Error implements hclog.Logger.
func (l raftLog) Error(msg string, args ...any) {
	if slices.Contains(args, any("peer")) || slices.Contains(args, any("target")) {
		l.to.Debug(msg, args...)
	} else {
		l.to.Error(msg, args...)
	}
}
