package queue

import (
	"cmp"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/wire"
)

// Waits says how long the messages of a queue wait, and for what. Times are milliseconds.
type Waits struct {
	// Oldest is the age of the oldest ready, unacknowledged or delayed message. It is 0 for an empty
	// queue and None while it is not known. Standing is how long that message has been the oldest.
	Oldest, Standing int64
	// HeadTimestamp is the property timestamp of that message, in Unix seconds. It is 0 if there is
	// none, and until a message that is only on disk has been read.
	HeadTimestamp uint64
	// Total is the sum of the times from arrival to delivery, without redeliveries.
	Total int64
	// HeldBack counts the ready messages that wait for an earlier one of their group.
	HeldBack int
	// Blocking and Refusing mean that the queue has lately been too full for a publisher.
	Blocking, Refusing bool
	// RateLimited means that Settings.DeliveryRate has lately held a message back.
	RateLimited bool
	// Delays marks a retry queue: its messages expire to a dead-letter exchange, and it has had no
	// consumer. The same holds for a work queue whose consumers did not return after a restart.
	// So beyond longDelay, messages must have expired: they then show in the queue that gets them.
	Delays bool
	// Loop is a message that dead-lettering keeps bringing back, or nil.
	Loop *RetryLoop
}

const (
	// fullFor is how many milliseconds Waits remembers a publisher that found no room.
	fullFor   = 10_000
	longDelay = 10 * 60_000 // milliseconds, see Waits.Delays
	// sameWait is the wait, in milliseconds, up to which the first record of a piece stands for all.
	sameWait = 5
	// surveyBytes bounds the blocks that the surveys of a node are loading, unless it is only one.
	surveyBytes = 16 << 20
)

// waits is the state behind Waits. Deliveries read the clock once a round. The oldest message is
// looked up only for monitoring.
type waits struct {
	q *Queue

	now, sum int64  // of this round, or 0; the runner owns them
	read     uint64 // the offset after the last one given to readArrival; likewise
	// stamp is the timestamp of the message before the offset stamped. The runner owns both.
	stamp, stamped uint64

	total, blocked, refused atomic.Int64 // the last two are Unix milliseconds
	throttled               atomic.Int64 // likewise, or stillThrottled
	delays, surveying       atomic.Bool
	last                    atomic.Pointer[survey]    // nil for an empty queue
	loop                    atomic.Pointer[RetryLoop] // the latest, which may have ended
}

// survey is an immutable result of looking for the oldest message.
type survey struct {
	state     surveyState
	at, since int64  // when it was taken, and when offset became the oldest
	offset    uint64 // of the oldest message
	arrived   int64  // its arrival, 0 if unknown
	stamp     uint64 // see Waits.HeadTimestamp
	heldBack  int
	guessed   bool // its block is not in memory, and was not read
}

// surveyState changes whenever the oldest message may have changed.
type surveyState struct{ events, messages int64 }

func (c *counters) surveyState() surveyState {
	return surveyState{c.sum(), c.ready.Load() + c.unacked.Load() + c.delayed.Load()}
}

// count adds the waits of the first k records, which are being delivered.
func (w *waits) count(records []byte, k int) {
	if w.now == 0 {
		w.now = w.q.opts.Now()
	}
	for ; ; k, records = k-1, records[block.RecordLen(records):] {
		wait := max(w.now-block.ArrivedOf(records), 0)
		if wait <= sameWait || k == 1 {
			w.sum += wait * int64(k)
			return
		}
		w.sum += wait
	}
}

// publish ends a round.
func (w *waits) publish() {
	q := w.q
	if w.sum > 0 {
		w.total.Add(w.sum)
	}
	w.now, w.sum = 0, 0
	delays := q.set.DeadLetters && !q.consumers.used && (q.set.MessageTTL >= 0 || len(q.expiry.deadlines) > 0)
	if w.delays.Load() != delays {
		w.delays.Store(delays)
	}
}

// Waits does not wake the runner. If the queue has changed since the last Sample or Contents, the
// ages are those of that moment.
func (q *Queue) Waits() Waits {
	w, state := &q.waits, q.counters.surveyState()
	lately := func(at int64) bool { return at != 0 && q.opts.Now()-at < fullFor }
	out := Waits{Total: w.total.Load(), Delays: w.delays.Load(), Blocking: lately(w.blocked.Load()), Refusing: lately(w.refused.Load())}
	out.RateLimited = lately(w.throttled.Load())
	if l := w.loop.Load(); l != nil && q.opts.Now() < l.until {
		out.Loop = l
	}
	if state.messages == 0 {
		return out
	}
	out.Oldest = None
	if s := w.last.Load(); s != nil && s.arrived != 0 {
		now := s.at
		if s.state == state {
			now = q.opts.Now()
		}
		out.Oldest, out.Standing, out.HeldBack = max(now-s.arrived, 0), now-s.since, s.heldBack
		out.HeadTimestamp = s.stamp
	}
	out.Delays = out.Delays && (out.Oldest < longDelay || q.counters.totals[msgstat.Discarded].Load() > 0)
	return out
}

// requestSurvey wakes the runner if the last survey is out of date. It does not wait.
func (w *waits) requestSurvey() {
	q := w.q
	switch s, state := w.last.Load(), q.counters.surveyState(); {
	case state.messages == 0:
		if s != nil {
			w.last.Store(nil)
		}
	case q.opts.Delays || q.opts.Service != nil: // nobody sees its figures
	case (s == nil || s.state != state || s.guessed) && !w.surveying.Swap(true):
		q.post(&item{fn: func() {
			w.surveying.Store(false)
			if !q.life.ended() {
				w.survey(true)
			}
		}})
	}
}

// head returns the first message of l that is not gone, or nil.
func (l *subqueue) head() (b *memBlock, i uint32) {
	for at := range l.idx.len() {
		if b = l.idx.at(at); b.live() > 0 {
			for b.acked.has(i) {
				i++
			}
			return b, i
		}
	}
	return nil, 0
}

// survey finds the oldest message, on the runner. For a block that is not in memory it guesses
// memBlock.arrived. With mayLoad, it reads that block if the same message stays the oldest.
func (w *waits) survey(mayLoad bool) {
	q := w.q
	now, last := q.opts.Now(), cmp.Or(w.last.Load(), &survey{})
	s := &survey{state: q.counters.surveyState(), at: now, since: now}
	var oldest *memBlock
	for _, l := range q.backlog.subqueues {
		b, i := l.head()
		if b == nil {
			continue
		}
		if b.resident() {
			b.arrived = block.ArrivedOf(b.buf[b.position(i):])
		}
		if oldest == nil || b.arrived < s.arrived {
			oldest, s.offset, s.arrived = b, b.base+uint64(i), b.arrived
		}
	}
	if oldest == nil {
		w.last.Store(nil)
		return
	}
	if q.groups != nil {
		s.heldBack = min(q.groups.listed, q.backlog.readyN)
	}
	s.stamp = w.stampOf(oldest, s.offset)
	s.guessed = !oldest.resident() && w.read != s.offset+1
	if last.at != 0 && last.offset == s.offset {
		s.since = last.since
		if s.guessed && mayLoad && q.may(operate) {
			w.readArrival(oldest, s.offset)
		}
	}
	w.last.Store(s)
}

// stampOf returns the timestamp of a message in b, or 0. It reads nothing from disk.
func (w *waits) stampOf(b *memBlock, offset uint64) uint64 {
	if b.resident() {
		var r block.Record
		if _, err := block.Parse(b.buf[b.position(uint32(offset-b.base)):], b.tail, &r); err == nil {
			w.noteStamp(offset, &r)
		}
	}
	if w.stamped != offset+1 {
		return 0
	}
	return w.stamp
}

func (w *waits) noteStamp(offset uint64, r *block.Record) {
	var v wire.PropertyView
	if wire.ScanProperties(r.Properties, &v) == nil {
		w.stamp, w.stamped = v.Timestamp, offset+1
	}
}

// readArrival sets b.arrived to the arrival of a message, without keeping its block in memory. A
// block that cannot be read is not tried again.
func (w *waits) readArrival(b *memBlock, offset uint64) {
	q := w.q
	loading, cost := &q.pager.mem.surveying, int64(max(b.size, block.TargetLen))
	if n := loading.Add(cost); n > surveyBytes && n > cost {
		loading.Add(-cost)
		return
	}
	w.read = offset + 1
	go func() {
		defer loading.Add(-cost)
		r, err := blockReader{q, "monitoring"}.record(offset)
		if err != nil || r == nil {
			return
		}
		q.callIfAlive(func() {
			b.arrived = r.Arrived
			w.noteStamp(offset, r)
			w.survey(false)
		})
	}()
}
