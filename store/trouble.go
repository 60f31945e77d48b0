package store

import (
	"errors"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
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

// Trouble returns the error that keeps the store from writing or reclaiming space, or nil. It wraps
// ErrBroken if only a restart helps.
func (s *Store) Trouble() error {
	if err := s.broken.Load(); err != nil {
		return *err
	}
	if t := s.trouble.Load(); t != nil {
		return t.err
	}
	return nil
}
