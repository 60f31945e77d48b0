package pubsub

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
)

// Limits of backlogs, in bytes.
const (
	// softBacklog is the size from which a subscriber holds up publishers.
	softBacklog = 256 << 10
	// maxBacklog is the size from which a subscriber accepts only reliable messages whose
	// publishers wait. Their budgets bound those.
	maxBacklog = 16 << 20
	// backlogCeiling is the memory of all backlogs from which the largest are discarded, unless
	// Options.Memory is less. From half of it, softBacklog replaces maxBacklog for messages whose
	// publishers are not held up.
	backlogCeiling = 512 << 20
	// runCost is the memory of a run without its records.
	runCost = 64

	// A subscriber that accepts less than minProgress within patience holds up no publisher. Nor
	// does one that would need more than maxReviews times patience for its backlog.
	minProgress = 64 << 10
	maxReviews  = 10
	patience    = 2 * time.Second
)

// parcel is a block of records that backlogs share.
type parcel struct {
	records, tail []byte
	runs          int // that refer to it
}

// hold delays the confirm of a publication until some runs are delivered.
type hold struct {
	*queue.Publication
	runs int
}

// run is the records parcel.records[from:to].
type run struct {
	*parcel
	from, to int
	hold     *hold // nil if the publisher does not wait for the run
	reliable bool
}

func (r *run) size() int { return r.to - r.from + len(r.tail) + runCost }

// backlog holds the messages that a receiver has not accepted yet. The dispatcher's lock guards it.
type backlog struct {
	runs  []run
	bytes int

	scheduled bool // in dispatcher.ready, or being served
	blocked   bool // the receiver has no room
	woken     bool // Wake was called since the current turn began
	stalled   bool // see patience
	lags      bool // in dispatcher.laggards
	ended     bool
	loose     bool // runs that are not reliable may have a hold

	watched bool // a call of review is due
	due     int  // bytes to deliver before then

	matched  uint64 // the latest dispatcher.match that found the subscriber
	reliable bool   // by a reliable filter
}

// compact moves the records of b out of a pooled buffer that is mostly empty. Bytes that backlogs
// refer to are left to the garbage collector, so that connections can share them.
func compact(b *block.Block) {
	if old := b.Records; len(old) < cap(old)/2 {
		b.Records = bytes.Clone(old)
		block.PutArena(old)
	}
}

// offer appends a run of count messages to the backlog of s, within the limits.
//
// The publisher of a reliable run waits for a subscriber that is behind but makes progress. Other
// publishers wait only while the workers are behind, and never for a client.
func (d *dispatcher) offer(s *Subscriber, r run, count int) {
	if s.bytes < softBacklog || s.stalled || s.blocked && !r.reliable {
		r.hold = nil
	}
	full, crowded := s.bytes >= maxBacklog, s.bytes >= softBacklog && d.stats.Bytes >= d.ceiling/2
	if full && !r.reliable || (full || crowded) && r.hold == nil {
		if r.reliable {
			d.end(s, ErrTooSlow)
		} else {
			d.stats.Dropped += uint64(count)
		}
		return
	}
	if n := len(s.runs); n > 0 {
		if last := &s.runs[n-1]; last.parcel == r.parcel && last.to == r.from && last.hold == r.hold && last.reliable == r.reliable {
			last.to = r.to
			s.bytes += r.to - r.from
			return
		}
	}
	if r.hold != nil {
		r.hold.runs++
		s.loose = s.loose || !r.reliable
		d.watch(s)
	}
	if r.runs++; r.runs == 1 {
		d.stats.Bytes += len(r.records) + len(r.tail)
	}
	d.stats.Bytes += runCost
	s.runs = append(s.runs, r)
	s.bytes += r.size()
	d.schedule(s)
}

// consume removes n bytes of records from the front of the backlog.
func (d *dispatcher) consume(s *Subscriber, n int) {
	before := s.bytes
	for n > 0 && len(s.runs) > 0 {
		r := &s.runs[0]
		if n < r.to-r.from {
			r.from += n
			s.bytes -= n
			break
		}
		n -= r.to - r.from
		s.bytes -= r.size()
		d.unhold(r)
		if r.runs--; r.runs == 0 {
			d.stats.Bytes -= len(r.records) + len(r.tail)
		}
		d.stats.Bytes -= runCost
		*r = run{}
		s.runs = s.runs[1:]
	}
	if s.due -= before - s.bytes; len(s.runs) == 0 {
		s.runs, s.stalled = nil, false
		if s.lags {
			s.lags = false
			delete(d.laggards, s)
		}
	}
}

func (d *dispatcher) unhold(r *run) {
	if h := r.hold; h != nil {
		r.hold = nil
		if h.runs--; h.runs == 0 {
			d.deferred = append(d.deferred, func() { confirm(h.Publication) })
		}
	}
}

// release lets the publishers go on that s may no longer hold up.
func (d *dispatcher) release(s *Subscriber) {
	s.loose = false
	for i := range s.runs {
		if r := &s.runs[i]; s.stalled || !r.reliable {
			d.unhold(r)
		}
	}
}

// watch reviews the progress of s until its backlog is empty.
func (d *dispatcher) watch(s *Subscriber) {
	if !s.watched && s.bytes > 0 {
		s.watched, s.due = true, max(minProgress, s.bytes/maxReviews)
		time.AfterFunc(patience, func() { d.review(s) })
	}
}

func (d *dispatcher) review(s *Subscriber) {
	d.mu.Lock()
	defer d.unlock()
	if s.watched, s.stalled = false, s.blocked && s.due > 0; s.stalled {
		d.release(s)
	}
	d.watch(s)
}

// shed keeps the backlogs below the ceiling, by ending the laggards with the largest. It
// frees an eighth more, so that it seldom runs.
func (d *dispatcher) shed() {
	if d.stats.Bytes <= d.ceiling {
		return
	}
	for _, s := range slices.SortedFunc(maps.Keys(d.laggards), func(a, b *Subscriber) int { return b.bytes - a.bytes }) {
		if d.stats.Bytes <= d.ceiling-d.ceiling/8 {
			return
		}
		d.end(s, ErrTooSlow)
	}
}

// end discards the backlog of s for good, and tells the receiver unless reason is nil.
func (d *dispatcher) end(s *Subscriber, reason error) {
	if s.ended {
		return
	}
	s.ended = true
	d.consume(s, s.bytes)
	if reason != nil {
		d.stats.Ended++
		d.deferred = append(d.deferred, func() { s.receiver.End(reason) })
	}
}
