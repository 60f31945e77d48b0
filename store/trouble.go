package store

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/clock"
)

// trouble is a current, possibly temporary failure and the time when it last occurred.
type trouble struct {
	err  error
	last time.Time
}

// quietTicks is how many janitor ticks must pass without a failure before trouble is cleared.
const quietTicks = 3

// reportTrouble records a failure that will be retried or for which an op was refused. Only the
// first of a series is logged.
func (s *Store) reportTrouble(err error) {
	if err == nil || errors.Is(err, errEnding) || errors.Is(err, ErrClosed) {
		return
	}
	s.note(err)
	if errors.Is(err, block.ErrCorrupt) {
		return // it does not keep others from being stored
	}
	if s.trouble.Swap(&trouble{err, time.Now()}) == nil {
		s.opt.Logger.Error("store is in trouble, and tries again", "dir", s.opt.Dir, "error", err)
	}
}

// clearTrouble ends trouble that has not recurred for quietTicks, if the store can write now.
func (s *Store) clearTrouble() {
	t := s.trouble.Load()
	if t == nil || time.Since(t.last) < quietTicks*s.opt.tick || s.FreeBytes() < s.opt.MinFree || s.forceSync() != nil {
		return
	}
	if s.trouble.CompareAndSwap(t, nil) {
		s.opt.Logger.Info("store is well again", "dir", s.opt.Dir)
	}
}

// Trouble returns the error that keeps the store from reading, writing or reclaiming space, or nil.
// It wraps ErrBroken if only a restart helps.
func (s *Store) Trouble() error {
	if err := s.broken.Load(); err != nil {
		return *err
	}
	if t := s.trouble.Load(); t != nil {
		return t.err
	}
	return nil
}

// Stalled returns for how long the current commit has been waiting for a disk that hangs or fails,
// or 0. Waiting for room on a full disk does not count.
func (s *Store) Stalled() time.Duration {
	since := s.busy.since.Load()
	if since == 0 || errors.Is(s.Trouble(), ErrNoSpace) {
		return 0
	}
	return time.Duration(clock.Steady(time.Now()) - since)
}

// stopwatch measures a piece of work of one goroutine, for others to read.
type stopwatch struct {
	since atomic.Int64 // clock.Steady at the start, or 0
}

// begin starts the watch unless it runs. The result is for end.
func (w *stopwatch) begin() (started bool) {
	if started = w.since.Load() == 0; started {
		w.since.Store(clock.Steady(time.Now()))
	}
	return started
}

func (w *stopwatch) end(started bool) {
	if started {
		w.since.Store(0)
	}
}
