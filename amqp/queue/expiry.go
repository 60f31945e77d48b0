package queue

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
)

// expiry discards messages at their deadlines, wherever they are in the queue.
type expiry struct {
	q         *Queue
	deadlines deadlines
	alarm     *time.Timer // for the next deadline
	alarmAt   int64
	stepped   int64 // Clock.Stepped when the lists memBlock.timed were made
}

// idleTimer reports a queue that has had no consumer, declaration or basic.get for
// Settings.Expires.
type idleTimer struct {
	q       *Queue
	timer   *time.Timer // nil while the queue is used
	expires atomic.Bool // Settings.Expires is set; read by Touch
	expired bool        // OnExpired was called, and there was no use since
}

// deadlines is a min-heap of blocks by minDeadline.
type deadlines []*memBlock

func (h deadlines) less(i, j int) bool { return h[i].dueBefore(h[j]) }

// dueBefore breaks ties by offset.
func (b *memBlock) dueBefore(other *memBlock) bool {
	return b.minDeadline < other.minDeadline || b.minDeadline == other.minDeadline && b.base < other.base
}

func (h deadlines) swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapAt, h[j].heapAt = i+1, j+1
}

// set changes the deadline of b. A deadline of 0 removes b from the heap.
func (h *deadlines) set(b *memBlock, deadline int64) {
	b.minDeadline = deadline
	if deadline == 0 {
		if b.heapAt == 0 {
			return
		}
		i, last := b.heapAt-1, len(*h)-1
		h.swap(i, last)
		(*h)[last] = nil
		*h = (*h)[:last]
		b.heapAt = 0
		if i < last {
			h.fix(i)
		}
		return
	}
	if b.heapAt == 0 {
		*h = append(*h, b)
		b.heapAt = len(*h)
	}
	h.fix(b.heapAt - 1)
}

func (h deadlines) fix(i int) {
	for i > 0 && h.less(i, (i-1)/2) {
		h.swap(i, (i-1)/2)
		i = (i - 1) / 2
	}
	for {
		c := 2*i + 1
		if c >= len(h) {
			return
		}
		if c+1 < len(h) && h.less(c+1, c) {
			c++
		}
		if !h.less(c, i) {
			return
		}
		h.swap(i, c)
		i = c
	}
}

// earlier returns the earlier of two deadlines, where 0 means none.
func earlier(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// applyQueueTTL applies Settings.MessageTTL to the records of b that have no earlier deadline.
func (ex *expiry) applyQueueTTL(b *block.Block) {
	q := ex.q
	if q.set.MessageTTL < 0 || b.Count == 0 {
		return
	}
	b.MinDeadline = 0
	for pos := 0; pos < len(b.Records); pos += block.RecordLen(b.Records[pos:]) {
		r := b.Records[pos:]
		d := block.ArrivedOf(r) + q.set.MessageTTL
		if own := block.DeadlineOf(r); own != 0 && own < d {
			d = own
		} else {
			block.SetDeadline(r, d)
		}
		b.MinDeadline = earlier(b.MinDeadline, d)
	}
}

// watch notes that b has a record that expires at deadline, 0 for none.
func (ex *expiry) watch(b *memBlock, deadline int64) {
	if deadline != 0 {
		b.mayExpire, b.timed = true, nil
		if ex.q.opts.Delays {
			deadline = b.lookAt(deadline)
		}
	}
	if deadline != 0 && !b.dead && (b.minDeadline == 0 || deadline < b.minDeadline) {
		ex.deadlines.set(b, deadline)
	}
}

// expire discards the ready and delayed messages whose deadline is at or before limit. A message
// with a TTL of 0 stays until it was offered to the consumers (docs/behaviour.md 6.3).
func (ex *expiry) expire(limit int64) {
	q := ex.q
	if q.opts.Delays {
		q.wheel.expireDue(limit)
		return
	}
	for len(ex.deadlines) > 0 && ex.deadlines[0].minDeadline <= limit && ex.deadlines[0].minDeadline <= q.opts.Now() {
		b := ex.deadlines[0]
		if b.resident() {
			if b.overdue != nil { // its reserved position is for all records that are due
				ex.expireIn(b, q.opts.Now())
			} else {
				ex.expireIn(b, limit)
			}
			again := b.minDeadline != 0 && b.minDeadline <= limit+1 || b.deadLetteringN > 0 && len(q.deadLetters.drops) > 0
			if !again { // else it is needed at once
				q.pager.pageOut(b)
			}
			continue
		}
		ex.deadlines.set(b, 0)
		q.deadLetters.lookLater(b)
	}
}

// deadlineOf returns when a record expires, or 0. The heap may have its stored deadline instead,
// which is never later.
func (ex *expiry) deadlineOf(record []byte) int64 {
	return ex.q.opts.Clock.Deadline(block.ArrivedOf(record), block.DeadlineOf(record))
}

// followClock forgets the results of deadlineOf after a step of the clock.
func (ex *expiry) followClock() {
	stepped := ex.q.opts.Clock.Stepped()
	if stepped == ex.stepped {
		return
	}
	ex.stepped = stepped
	for _, l := range ex.q.backlog.subqueues {
		for i := range l.idx.len() {
			l.idx.at(i).timed = nil
		}
	}
}

// timed is a record that expires.
type timed struct {
	deadline int64
	index    uint32
}

// findTimed fills b.timed, so that a block with many different deadlines is not scanned at each
// one. The list stays valid until watch adds a record.
func (b *memBlock) findTimed() {
	pos := 0
	for i := uint32(0); i < b.count; i++ {
		r := b.buf[pos:]
		pos += block.RecordLen(r)
		if d := b.subqueue.q.expiry.deadlineOf(r); d != 0 && !b.acked.has(i) && b.subqueue.isReady(b, i) {
			if block.DeadlineOf(r) == block.ArrivedOf(r) {
				b.immediate = true
			}
			b.timed = append(b.timed, timed{d, i})
		}
	}
	slices.SortFunc(b.timed, func(x, y timed) int { return cmp.Compare(x.deadline, y.deadline) })
}

// expireIn discards the due records of b and sets its next deadline. Unacknowledged records are
// checked when they are requeued.
func (ex *expiry) expireIn(b *memBlock, limit int64) {
	q, l := ex.q, b.subqueue
	ex.followClock()
	if b.timed == nil {
		b.findTimed()
	}
	limit = min(limit, q.opts.Now()) // the clock may have stepped back
	var due []uint32
	var later []timed
	n := 0
	for n < len(b.timed) && b.timed[n].deadline <= limit {
		t := b.timed[n]
		n++
		switch {
		case b.acked.has(t.index) || !l.isReady(b, t.index):
		case b.immediate && b.base+uint64(t.index) >= l.offered && b.hasZeroTTL(t.index):
			later = append(later, t)
		default:
			due = append(due, t.index)
		}
	}
	if b.timed = b.timed[n:]; len(later) > 0 {
		b.timed = append(later, b.timed...)
	}
	switch {
	case len(later) > 0:
		ex.deadlines.set(b, limit+1)
	case len(b.timed) > 0:
		ex.deadlines.set(b, b.timed[0].deadline)
	default:
		b.timed = nil
		ex.deadlines.set(b, 0)
	}
	slices.Sort(due)
	var runs []run
	for _, i := range due {
		runs = appendRun(runs, run{b, i, i})
	}
	for _, r := range runs {
		l.withdraw(b, r.lo, r.hi)
	}
	if l.ready == 0 && !q.backlog.claimed && q.retries.count == 0 { // see memBlock.reclaimed
		l.requeued = nil
		l.backList.clear()
	}
	q.deadLetters.expired(b, runs)
	l.skipGone()
}

// withdraw subtracts the records [lo, hi] of b from the ready and delayed counts.
func (l *subqueue) withdraw(b *memBlock, lo, hi uint32) {
	if b.retries == nil {
		l.unready(b, lo, int(hi-lo+1))
		return
	}
	for i := lo; i <= hi; i++ {
		if b.delayed(i) {
			l.q.retries.end(b, i, i)
		} else {
			l.unready(b, i, 1)
		}
	}
}

// skipGone advances curOff past blocks without live records, so that the pager keeps the following
// ones in memory.
func (l *subqueue) skipGone() {
	for l.curOff < l.next {
		i := l.idx.find(l.curOff)
		if i == l.idx.len() {
			return
		}
		b := l.idx.at(i)
		if !b.sealed || b.live() > 0 {
			return
		}
		l.curOff, l.cur = b.end(), nil
	}
}

// expireReturned discards the expired messages of r, which is being requeued. expire alone would
// redeliver a message with a TTL of 0 within the millisecond of its arrival.
func (ex *expiry) expireReturned(r Range) {
	q := ex.q
	var runs []run
	q.backlog.of(r.First).eachLive(r, func(b *memBlock, lo, hi uint32) {
		if !b.mayExpire || !b.resident() {
			return // a paged-out block is checked after it is loaded
		}
		now := q.opts.Now()
		for i := lo; i <= hi; i++ {
			if d := ex.deadlineOf(b.buf[b.position(i):]); d != 0 && d <= now && d <= q.opts.Now() {
				runs = append(runs, run{b, i, i})
			}
		}
	})
	q.deadLetters.discard(deadletter.Expired, runs)
}

// hasZeroTTL reports whether record i expires at its arrival.
func (b *memBlock) hasZeroTTL(i uint32) bool {
	r := b.buf[b.position(i):]
	return block.DeadlineOf(r) == block.ArrivedOf(r)
}

// isReady reports whether record i of b, which must not be gone, is ready or delayed.
func (l *subqueue) isReady(b *memBlock, i uint32) bool {
	offset := b.base + uint64(i)
	return offset >= l.curOff && offset < l.committed && !b.reclaimed.has(i) || b.back.has(i) || b.delayed(i)
}

// maxAlarm bounds the time that the timer runs, in milliseconds.
const maxAlarm = 1 << 30

// delayReview bounds it for delayed messages and retries. They become due when the cluster's time is
// set forward, which no timer notices.
const delayReview = 10_000

// next returns the next deadline for which a timer is needed, 0 if there is none.
func (ex *expiry) next(now int64) int64 {
	q := ex.q
	if len(ex.deadlines) == 0 || !q.may(releaseDue) {
		return 0
	}
	first := ex.deadlines[0]
	at := first.minDeadline
	if q.opts.Delays && !first.resident() && (at-readLead > now || first.subqueue.loading) { // else there was no room to read it ahead
		at -= readLead
	}
	if at <= now && (q.wheel.heldUp || !first.resident()) {
		return 0 // the end of the load wakes the runner
	}
	return at
}

// arm sets the timer to the next deadline or retry.
func (ex *expiry) arm(now int64) {
	q := ex.q
	retry := q.retries.next()
	at := earlier(ex.next(now), retry)
	if at == 0 {
		return
	}
	at = min(at, now+maxAlarm)
	if q.opts.Delays || retry != 0 {
		at = min(at, now+delayReview)
	}
	if ex.alarmAt != 0 && ex.alarmAt <= at && ex.alarmAt > now {
		return
	}
	ex.alarmAt = at
	wait := time.Duration(max(0, at-now)) * time.Millisecond
	if ex.alarm != nil {
		ex.alarm.Stop()
	}
	ex.alarm = q.after(wait, func() { ex.alarmAt = 0 })
}

// Touch implements Handle.
func (q *Queue) Touch() {
	if q.idle.expires.Load() {
		q.post(&item{fn: q.idle.restart})
	}
}

// verify proposes a no-op, and returns true, if a declare must wait for a commit: the timer of a
// deposed leader is not the one that counts. The declare of a session need not, since a consumer
// follows it.
func (it *idleTimer) verify() bool {
	q := it.q
	if it.timer == nil || q.opts.Lead == nil || q.set.Session {
		return false
	}
	q.opts.Lead.ProposeNoop()
	return true
}

// restart restarts the timer, or stops it if the queue is in use.
func (it *idleTimer) restart() {
	q := it.q
	expires := q.set.Expires >= 0 && q.may(expireUnused)
	it.expires.Store(expires)
	it.expired = false
	if it.timer != nil {
		it.timer.Stop()
		it.timer = nil
	}
	if !expires || len(q.consumers.list) > 0 || q.opts.Events.OnExpired == nil || q.life.ended() {
		return
	}
	var t *time.Timer
	var lockedOut lockout
	t = q.after(time.Duration(q.set.Expires)*time.Millisecond, func() {
		switch {
		case it.timer != t || !q.may(operate) || len(q.consumers.list) > 0:
		case lockedOut.lasts(q): // no client could use the queue
			t.Reset(retryDelay)
		case q.deadLetters.pending(), q.consumers.cutOff(): // deleting the queue would lose them
			t.Reset(retryDelay)
		default:
			it.timer, it.expired = nil, true
			q.opts.Events.OnExpired(q)
		}
	})
	it.timer = t
}
