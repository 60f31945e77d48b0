package stream

import (
	"errors"
	"math"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
)

// Settings are the limits of a stream, which policies may change. A limit must be positive to apply.
type Settings struct {
	MaxAge int64 // in milliseconds
	// MaxBytes bounds Stats.Bytes, except that the last block stays whatever its size.
	MaxBytes int64
	Paused   bool // consumers receive nothing
	// Frozen parks publications and suspends the limits, as long as a restore runs.
	Frozen bool
}

// Pauses before retention runs, in milliseconds.
const (
	// minTrimPause bounds the rate of trims, and gives readers at the end of a small stream time.
	minTrimPause = 250
	// maxTrimPause bounds the effect of a jump of the clock, and is the pause after an error.
	maxTrimPause = 10_000
)

// retention is the timer that trims the stream.
type retention struct {
	timer   *time.Timer // nil if no run is planned
	due     time.Time
	running bool
	failed  bool // the last run
}

// Configure changes the limits.
func (s *Stream) Configure(set Settings) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if set.Frozen {
		set = Settings{Paused: true, Frozen: true}
	}
	if s.paused.Swap(set.Paused) && !set.Paused {
		for _, r := range s.readers {
			r.signal()
		}
	}
	s.settings = set
	s.mayOwe = s.opts.OwedGaps != nil
	s.maxAge.Store(set.MaxAge)
	s.unpark()
	s.planRetention()
}

// horizon returns the earliest time of arrival that is not too old.
func (s *Stream) horizon() int64 {
	if age := s.maxAge.Load(); age > 0 {
		return s.opts.Clock.Ago(age)
	}
	return math.MinInt64
}

// oversized reports whether the size limit calls for a trim. mu is held.
func (s *Stream) oversized() bool {
	return s.settings.MaxBytes > 0 && s.bounds.Bytes > s.settings.MaxBytes && s.bounds.First < s.bounds.LastBlock
}

// planRetention sets the timer, unless it fires early enough. mu is held.
func (s *Stream) planRetention() {
	r := &s.retention
	if !s.begun || s.ended != nil || r.running || s.bounds.First == s.bounds.Next || s.settings.MaxAge <= 0 && !s.oversized() {
		return
	}
	pause := int64(minTrimPause)
	if r.failed {
		pause = maxTrimPause
	} else if !s.oversized() {
		left := min(s.bounds.FirstTime, s.opts.Clock.Now()) - s.opts.Clock.Ago(s.settings.MaxAge)
		pause = max(pause, min(left, s.settings.MaxAge, maxTrimPause)+1)
	}
	wait := time.Duration(pause) * time.Millisecond
	if r.timer == nil || wait < time.Until(r.due)-time.Millisecond {
		stopTimer(&r.timer)
		r.timer, r.due = time.AfterFunc(wait, s.retain), time.Now().Add(wait)
	}
}

// retain trims the stream to its limits.
func (s *Stream) retain() {
	if s.enter() != nil {
		return
	}
	defer s.working.Done()
	s.mu.Lock()
	stopTimer(&s.retention.timer)
	s.retention.running = true
	bounds, oversized, keep := s.bounds, s.oversized(), s.settings.MaxBytes
	s.mu.Unlock()

	first, err := s.oldest(bounds)
	if err == nil && oversized {
		var fits block.StreamPlace
		fits, err = s.opts.Log.SeekBytes(s.opts.ID, keep)
		first = max(first, min(fits.Offset, bounds.LastBlock))
	}
	if err == nil {
		_, err = s.trim(first)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && s.ended == nil && !s.retention.failed {
		s.logError("old messages of a stream cannot be removed", err)
	}
	s.retention.running, s.retention.failed = false, err != nil
	s.planRetention()
}

// oldest returns the first offset that is not too old. If that lies in a damaged range, it returns
// the start of the range, so that later offsets can still be read and the range can be trimmed.
func (s *Stream) oldest(b block.StreamBounds) (uint64, error) {
	first, err := s.locate(queue.Position{Kind: queue.AtTime, Time: s.horizon()}, b)
	if d, ok := errors.AsType[*block.DamageError](err); ok {
		return max(d.First, b.First), nil
	}
	return first, err
}

// firstToStay returns where the next trim by size will cut, so that a new reader does not begin
// with messages that go before it has read them. It returns 0 if none is due.
func (s *Stream) firstToStay() uint64 {
	s.mu.Lock()
	last, oversized, keep := s.bounds.LastBlock, s.oversized(), s.settings.MaxBytes
	s.mu.Unlock()
	if oversized {
		if fits, err := s.opts.Log.SeekBytes(s.opts.ID, keep); err == nil { // retain reports an error
			return min(fits.Offset, last)
		}
	}
	return 0
}

// trim removes the messages before first, and returns their number.
func (s *Stream) trim(first uint64) (uint64, error) {
	before := s.first.Load()
	if first <= before {
		return 0, nil
	}
	place, err := s.opts.Log.SeekOffset(s.opts.ID, first)
	if err != nil {
		return 0, err
	}
	var removed uint64
	err = s.commit(func() error {
		removed = s.gaps.Count(before, place.Offset)
		s.opts.Log.Submit(block.TrimOp(s.opts.ID, place))
		return nil
	})
	return removed, err
}

// shrink implements OpShrink.
func (s *Stream) shrink(name string, keep int64) error {
	bounds := s.opts.Log.StreamBounds(s.opts.ID)
	fits, err := s.opts.Log.SeekBytes(s.opts.ID, keep)
	first := min(fits.Offset, bounds.LastBlock)
	if err != nil || first <= bounds.First {
		return err
	}
	if err = s.locked(func() error { return s.storeOffset(name, first-1, false) }); err == nil {
		_, err = s.trim(first)
	}
	return err
}
