package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// transfer is the queue's side of a Handoff.
type transfer struct {
	q *Queue
	// drained is closed when the paused queue has no dead letters left. It is nil unless Pause
	// waits.
	drained chan struct{}
	copied  *Handoff    // the handoff that is copying the running queue, or nil
	leaving atomic.Bool // see Queue.Leaving
}

// Leaving reports whether a Handoff has paused the queue, and has not been aborted. It takes no lock.
func (q *Queue) Leaving() bool { return q.transfer.leaving.Load() }

// Handoff moves a queue to another engine, usually on another node:
//
//  1. Send copies the messages while the queue runs. Further calls copy what has changed since.
//  2. Pause pauses the queue. A last Send and Rest copy the remainder, and the receiver stores it.
//  3. If the cluster commits the move, Complete ends the engine. Otherwise Abort resumes it.
//
// A Handoff must end with Abort or Complete. It is not safe for concurrent use.
type Handoff struct {
	q *Queue
	// copying is set from the first Send until the queue pauses or the handoff ends.
	copying atomic.Bool
	fresh   int // bytes sent since the last onRunner

	// The runner owns the remaining fields.

	paused, over bool
	// sent holds the end offset of the last block sent, by subqueue.
	sent []uint64
	// changed lists the blocks whose state has changed since they were sent.
	changed []*memBlock
	// owed lists withheld publisher budgets, and paid is how many bytes may be returned. See repay.
	owed []waiter
	paid int
}

// ErrMoving means that the queue is already moving to or from this node.
var ErrMoving = errors.New("queue is on its way to another node")

// quietTime bounds the wait for targets to store dead letters.
const quietTime = 5 * time.Second

// errLetters means that the queue cannot move while it holds undeliverable dead letters.
var errLetters = errors.New("its dead letters wait for queues that cannot be reached, or take none")

// StartHandoff begins a move. The queue keeps running until Pause.
func (q *Queue) StartHandoff() *Handoff { return &Handoff{q: q} }

// Pause pauses the queue and waits until the targets of its dead letters have stored them. After an
// error the caller must Abort. Errors include ErrGone, ErrMoving and the cause of ctx.
func (d *Handoff) Pause(ctx context.Context) error {
	if err := d.q.undo.await(ctx); err != nil {
		return err
	}
	return awaitTargets(func() error { return d.tryPause(ctx) })
}

// awaitTargets repeats f for a moment while it fails with errLetters: a target that is itself moving
// is soon back.
func awaitTargets(f func() error) error {
	for began := time.Now(); ; time.Sleep(retryDelay / 20) {
		if err := f(); err != errLetters || time.Since(began) >= 2*retryDelay {
			return err
		}
	}
}

func (d *Handoff) tryPause(ctx context.Context) error {
	q := d.q
	var quiet chan struct{}
	var err error
	q.ask(true, func() {
		switch {
		case q.may(operate) && q.deadLetters.stuck(): // do not pause clients in vain
			err = errLetters
			return
		case q.may(operate):
		case q.life.ended():
			err = q.life.refusal()
			return
		default:
			err = ErrMoving
			return
		}
		q.life.becomeMoving()
		d.paused = true
		q.transfer.leaving.Store(true)
		q.transfer.endCopy()
		quiet = make(chan struct{})
		q.transfer.drained = quiet
	})
	if err != nil {
		return err
	}
	limit := time.NewTimer(quietTime)
	defer limit.Stop()
	select {
	case <-quiet:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-limit.C:
		if q.undo.Bytes() > 0 {
			return errKept
		}
		return fmt.Errorf("its dead letters were not taken by their targets within %v", quietTime)
	}
}

// finishPause is afterBatch for a queue that waits for its dead letters.
func (tr *transfer) finishPause() {
	q, dl := tr.q, &tr.q.deadLetters
	if !q.life.is(stateMoving) {
		tr.end()
		return
	}
	if len(dl.drops) > 0 {
		dl.serveDrops()
	}
	// Without dead letters, the drops only stand for blocks with expired messages, which can move.
	lettersGone := !dl.busy() && dl.count == 0 && (len(dl.drops) == 0 || !q.may(deadLetter))
	if lettersGone && q.origins.passing == 0 && q.undo.count == 0 {
		tr.end()
	}
}

// admits reports whether the paused queue accepts p. It accepts dead letters while Pause waits, or a
// cycle of moving queues would deadlock.
func (tr *transfer) admits(p *Publication) bool {
	return p.SenderRetains && tr.q.may(acceptLetters) && tr.drained != nil
}

// Abort ends the handoff and resumes the queue.
func (d *Handoff) Abort() {
	q := d.q
	q.post(&item{fn: func() {
		d.over, d.changed = true, nil
		q.transfer.endCopy()
		if d.paused && q.life.is(stateMoving) {
			q.transfer.end()
			q.transfer.leaving.Store(false)
			q.reopen()
		}
	}})
}

// end releases a waiting Pause.
func (tr *transfer) end() {
	if tr.drained != nil {
		close(tr.drained)
		tr.drained = nil
	}
}

// MovedBlock is a block, or an update to one, in a handoff.
type MovedBlock struct {
	Base    uint64 // offset of the first record
	Count   uint32 // 0 if the block was sent before and all its records are gone
	Records []byte // including all bodies; empty in an update
	// Gone and Redelivered are bitmaps: bit i of word i/64 is message Base+i.
	Gone, Redelivered []uint64
	// Failures holds delivery counts (appendAttempts) and retry times (retryWord).
	Failures []uint64
}

// MovedSubqueue says which messages of a subqueue are ready: those from Fresh on and those in
// Requeued. The others are gone or unacknowledged.
type MovedSubqueue struct {
	Number   int
	Next     uint64 // offset for the next new message
	Fresh    uint64 // offset of the first message that was never delivered
	Seen     uint64 // no client has seen a message at or above it; at most Fresh
	Requeued []Range
	// A restart skipped the offsets [Found, Begin). Both are 0 from older releases.
	Found, Begin uint64
}

// MovedQueue is the state of a queue apart from its blocks.
type MovedQueue struct {
	Subqueues   []MovedSubqueue
	Redelivered uint64 // serial numbers below count as delivered before
	Mark        uint64 // delivered mark
	// Had lists the messages of a classic queue that clients may have seen. A conversion to a
	// replicated queue stores it.
	Had     []Range
	Unacked int  // deliveries that are not settled
	Used    bool // it had a consumer
	// EngineID is Queue.EngineID, or 0 if unknown.
	EngineID uint64
	// Keys holds the deduplication keys, see dedup.Window.Keys.
	Keys [][]byte
	// Senders lists the nodes and queues that send numbered messages to the queue.
	Senders []MovedSender
	// Sequences holds the encoded sender sequences (convert.go) and annotations by state name.
	Sequences map[uint64][]byte
}

// MovedSender says which numbers a queue has received from one sender, see Origin.
type MovedSender struct {
	Queue, Run uint64
	Taken      uint64  // highest number received that is below all of Refused
	Highest    uint64  // highest number received; set only with Refused
	Refused    []Range // numbers refused because the queue was full
}

// Send passes to emit the blocks that are new or have changed since the last Send. Before Pause it
// omits blocks that can still grow. It reads paged-out blocks from the log one at a time. emit owns
// its argument. Errors: ErrGone, and those of ctx, emit and the log.
func (d *Handoff) Send(ctx context.Context, emit func(*MovedBlock) error) error {
	if d.sent == nil {
		if err := d.q.undo.await(ctx); err != nil {
			return err
		}
	}
	return awaitTargets(func() error { return d.send(ctx, emit) })
}

func (d *Handoff) send(ctx context.Context, emit func(*MovedBlock) error) error {
	q := d.q
	var changes []*MovedBlock
	var blocks []*memBlock
	var stays error
	if err := d.onRunner(func() {
		if d.sent == nil && q.deadLetters.stuck() {
			stays = errLetters
			return
		}
		if !d.paused {
			q.transfer.copied = d
			d.copying.Store(true)
		} else if q.opts.Replicated {
			q.backlog.noteHeld()
		}
		changes, blocks = d.changes(), d.unsent()
	}); err != nil || stays != nil {
		return cmp.Or(err, stays)
	}
	for _, m := range changes {
		if err := emit(m); err != nil {
			return err
		}
	}
	for len(blocks) > 0 {
		if err := ctx.Err(); err != nil {
			return context.Cause(ctx)
		}
		list, n, err := d.resident(blocks)
		if err == nil && n == 0 {
			n = 1
			list, err = d.load(blocks[0])
		}
		if err != nil {
			return err
		}
		clear(blocks[:n])
		blocks = blocks[n:]
		for _, m := range list {
			if err := emit(m); err != nil {
				return err
			}
			d.fresh += len(m.Records)
		}
	}
	return nil
}

// maxBatch bounds the bytes that Send collects in one call to the runner. It batches because each
// call can wait long on a busy node.
const maxBatch = 1 << 20

// resident collects a batch from the front of blocks, up to the first paged-out one. n is the
// number of blocks that it has handled.
func (d *Handoff) resident(blocks []*memBlock) (list []*MovedBlock, n int, err error) {
	err = d.onRunner(func() {
		for size := 0; n < len(blocks) && size < maxBatch; n++ {
			b := blocks[n]
			if b.dead || b.live() == 0 {
				continue
			}
			if !b.resident() {
				return
			}
			m := d.whole(b)
			size += len(m.Records)
			list = append(list, m)
		}
	})
	return list, n, err
}

// whole returns b with its records, which must be in memory.
func (d *Handoff) whole(b *memBlock) *MovedBlock {
	m := d.states(b)
	m.Records = b.buf[:len(b.buf):len(b.buf)]
	if b.tail != nil {
		m.Records = slices.Concat(b.buf, b.tail)
	}
	return m
}

// Rest returns the state of the queue apart from its blocks. Call it after Pause.
func (d *Handoff) Rest() (m *MovedQueue, err error) {
	err = d.onRunner(func() { m = d.q.transfer.describe() })
	return m, err
}

// onRunner runs fn on the runner, or returns ErrGone if the engine has ended.
func (d *Handoff) onRunner(fn func()) error {
	err := ErrGone
	d.q.call(func() {
		if !d.q.life.ended() {
			err = nil
			d.repay(d.fresh)
			d.fresh = 0
			fn()
		}
	})
	return err
}

// unsent returns the blocks that follow those already sent.
func (d *Handoff) unsent() (blocks []*memBlock) {
	for i, l := range d.q.backlog.subqueues {
		if i == len(d.sent) {
			d.sent = append(d.sent, 0)
		}
		for at := l.idx.find(d.sent[i]); at < l.idx.len(); at++ {
			b := l.idx.at(at)
			if !b.sealed && !d.paused {
				break
			}
			blocks = append(blocks, b)
			d.sent[i] = b.end()
		}
	}
	return blocks
}

// changes returns the updates to blocks already sent.
func (d *Handoff) changes() (list []*MovedBlock) {
	for _, b := range d.changed {
		if b.dead {
			list = append(list, &MovedBlock{Base: b.base})
		} else {
			list = append(list, d.states(b))
		}
	}
	d.changed = nil
	return list
}

// states returns b without its records and marks it as sent.
func (d *Handoff) states(b *memBlock) *MovedBlock {
	b.sent = d
	m := &MovedBlock{Base: b.base, Count: b.count, Gone: slices.Clone(b.acked), Redelivered: slices.Clone(b.redelivered)}
	m.Failures = b.appendRetries(b.appendAttempts(nil, 0, b.count), 0, b.count)
	return m
}

// touch tells a handoff or a feed that has sent b that the state of a record changes.
func (b *memBlock) touch() {
	if f := b.subqueue.q.source.feed; f != nil {
		f.touch(b)
	}
	if d := b.sent; d != nil {
		if b.sent = nil; !d.over {
			d.changed = append(d.changed, b)
		}
	}
}

// load returns b, reading it from the log if needed. It returns nothing if all its records are
// gone or damaged.
func (d *Handoff) load(b *memBlock) ([]*MovedBlock, error) {
	var m *MovedBlock
	var v *blockView
	err := blockReader{d.q, "a move"}.readOne(func() *blockView {
		m, v = nil, nil
		switch {
		case b.dead || b.live() == 0:
		case b.resident():
			m = d.whole(b)
		default:
			m, v = d.states(b), b.view()
		}
		return v
	})
	if err != nil || m == nil {
		return nil, err
	}
	if v != nil {
		m.Records = v.buf
		gone := (*bitset)(&m.Gone)
		for _, r := range v.damaged {
			gone.setRange(uint32(r.First-m.Base), uint32(r.Last-m.Base), m.Count)
		}
		if gone.countRange(0, m.Count-1) == m.Count {
			return nil, nil
		}
	}
	return []*MovedBlock{m}, nil
}

// describe implements Handoff.Rest on the runner.
func (tr *transfer) describe() *MovedQueue {
	q := tr.q
	m := &MovedQueue{Redelivered: q.mark.redelivered, Mark: q.mark.least(), Unacked: q.backlog.unackedN, Used: q.consumers.used, EngineID: q.engineID}
	if !q.opts.Replicated {
		m.Had, _ = q.backlog.had(0)
	}
	for i, l := range q.backlog.subqueues {
		// see sequences.track
		if l.next&serialMask > 0 || l.idx.len() > 0 || i == 0 && q.opts.Delays {
			if q.opts.Replicated {
				m.Subqueues, m.Unacked = append(m.Subqueues, l.describeAllReady(i)), 0
			} else {
				m.Subqueues = append(m.Subqueues, MovedSubqueue{Number: i, Next: l.next, Fresh: l.curOff, Seen: l.seen, Requeued: l.returned(),
					Found: l.found, Begin: l.begin})
			}
		}
	}
	for id, o := range q.origins.known {
		s := MovedSender{Queue: id, Run: o.run, Taken: o.taken}
		if len(o.refused) > 0 {
			s.Taken, s.Highest, s.Refused = min(o.taken, o.refused[0].First-1), o.taken, slices.Clone(o.refused)
		}
		m.Senders = append(m.Senders, s)
	}
	if m.Sequences = q.sequences.states(); q.opts.Replicated {
		m.Senders = q.sequences.senders()
	}
	q.annotator.describe(m.Sequences)
	q.books.describe(m.Sequences)
	switch {
	case q.deduplicator != nil:
		m.Keys = q.deduplicator.window.Keys()
	case q.forwarder != nil:
		m.Keys = q.forwarder.sequencer.Keys()
	}
	return m
}

// returned lists the requeued and the delayed messages. A release without retries makes the delayed
// ones ready at once.
func (l *subqueue) returned() []Range {
	list := slices.Collect(l.eachRequeued)
	for _, r := range l.q.retries.blocks {
		b := r.blk
		if b.subqueue != l {
			continue
		}
		r.waits.each(0, b.count-1, func(lo, hi uint32) {
			b.reclaimed.eachOther(lo, hi, func(lo, hi uint32) { // reclaimed ones are already listed
				list = append(list, b.offsets(lo, hi))
			})
		})
	}
	return list
}

// Complete ends the engine after the cluster has committed the move. It confirms the publishes that
// wait for the log, since the new engine has stored them. Clients on other nodes are treated as by
// StepDown. It returns the state of the local clients, or nil if the engine had already ended.
func (d *Handoff) Complete() (e *HandoffState) {
	q := d.q
	q.call(func() {
		if !q.life.is(stateMoving) {
			return
		}
		e = q.consumers.handoffState()
		parked := q.parked
		q.parked = nil
		q.books.losses.finish()
		q.leave(nil, func(c *Consumer) bool { return c.Tracked })
		q.parked = e.take(parked)
		q.unpark()
		q.log.drop()
	})
	q.pager.loads.Wait()
	return e
}

// take moves the items of local clients from list, which is newest first, to e.Waiting. It returns
// the other items.
func (e *HandoffState) take(list *item) (rest *item) {
	var last **item = &rest
	for it := list; it != nil; {
		next := it.next
		switch {
		case it.pub != nil && it.pub.Origin == nil, it.settle != nil && it.settle.Returns:
			e.Waiting = append(e.Waiting, Arrival{it.pub, it.settle})
		default:
			it.next = nil
			*last, last = it, &it.next
		}
		it = next
	}
	slices.Reverse(e.Waiting)
	return rest
}

// leave ends an engine whose queue may continue elsewhere. Publishers that wait for the log receive
// answer. Consumers are notified if tell returns true.
func (q *Queue) leave(answer error, tell func(*Consumer) bool) {
	q.dismissClients(stateSteppedDown, tell)
	q.log.answerAll(answer)
	q.forgetMessages()
}
