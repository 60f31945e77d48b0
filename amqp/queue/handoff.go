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

// transfer is what a queue knows of its way to another node, see Handoff.
type transfer struct {
	q *Queue
	// drained is closed when nothing is being given up any more.
	drained chan struct{}
	copied  *Handoff // by which the queue is being copied, nil if it is not
}

// A queue moves to another node in these steps. Its messages are sent while it goes on (Send), as often as that makes sense: each time
// what has come and what has changed since. Then it is held still (Hold), so that everything that arrives waits, and the last bit is
// sent. The other node makes all of it durable. The cluster agrees on the new leader; if it does not, the engine goes on (Abort). If it
// does, the engine ends, and says what clients have and what has waited (Complete).

// Handoff is a queue on its way to another node. It must be ended with Abort or Complete, and is for one goroutine.
type Handoff struct {
	q *Queue
	// copying is set while messages are sent and the queue goes on.
	copying atomic.Bool
	fresh   int // bytes sent since see was called

	// Below is the runner's.

	held, over bool
	// sent is the offset behind the last block that was sent, by subqueue.
	sent []uint64
	// changed is blocks that are not any more what was sent of them.
	changed []*memBlock
	// owed is budgets of publishers, and paid the bytes of them that may be given back, see repay.
	owed []waiter
	paid int
}

// ErrMoving says that a queue cannot be moved, because it is being moved, or not here yet.
var ErrMoving = errors.New("queue is on its way to another node")

// quietTime bounds the wait for dead letters to be safe elsewhere.
var quietTime = 5 * time.Second

// errLetters says that a queue has to stay as long as its dead letters cannot be delivered.
var errLetters = errors.New("its dead letters wait for queues that cannot be reached, or take none")

// StartHandoff begins to move the queue, which goes on until Hold.
func (q *Queue) StartHandoff() *Handoff { return &Handoff{q: q} }

// Hold holds the queue still and waits until the messages that it has given up are safe elsewhere. After an error, which says why that
// did not come about, there is only Abort. Errors: ErrGone, ErrMoving, that of ctx.
func (d *Handoff) Hold(ctx context.Context) error {
	q := d.q
	var quiet chan struct{}
	var err error
	q.ask(true, func() {
		switch {
		case q.state == stateOpen && q.letters.stuck(): // nobody is to wait for nothing
			err = errLetters
			return
		case q.state == stateOpen:
		case q.over():
			err = q.closed()
			return
		default:
			err = ErrMoving
			return
		}
		q.state, d.held = stateMoving, true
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
		return fmt.Errorf("its dead letters were not taken by their targets within %v", quietTime)
	}
}

// finishHold is afterBatch for a queue that waits for its dead letters.
func (tr *transfer) finishHold() {
	q := tr.q
	if q.state == stateMoving && len(q.letters.drops) > 0 {
		q.letters.serveDrops()
	}
	if q.state != stateMoving || !q.letters.busy() && q.letters.count == 0 && len(q.letters.drops) == 0 && q.origins.passing == 0 {
		close(tr.drained)
		tr.drained = nil
	}
}

// admits says that p comes in although the queue is held still: while that waits for its dead letters, which may be for itself or for
// another queue that waits in the same way.
func (tr *transfer) admits(p *Publication) bool {
	return p.DeadLetters && tr.q.state == stateMoving && tr.drained != nil
}

// Abort ends the handoff: the queue goes on as if nothing had been.
func (d *Handoff) Abort() {
	q := d.q
	q.post(&item{fn: func() {
		d.over, d.changed = true, nil
		q.transfer.endCopy()
		if d.held && q.state == stateMoving {
			q.transfer.end()
			q.reopen()
		}
	}})
}

// end has nobody wait for dead letters any more.
func (tr *transfer) end() {
	if tr.drained != nil {
		close(tr.drained)
		tr.drained = nil
	}
}

// MovedBlock is a run of messages of a queue on its way to another node.
type MovedBlock struct {
	Base    uint64 // offset of the first
	Count   uint32 // 0 for a block that was sent before and of which nothing is left
	Records []byte // with all bodies; empty if they were sent before, and only the rest has changed
	// Gone and Redelivered are bitmaps: bit i of word i/64 is message Base+i.
	Gone, Redelivered []uint64
	// Failures are the attempts of messages, see appendAttempts. The times of those that wait for a retry are
	// among them, see retryWord.
	Failures []uint64
}

// MovedSubqueue is the messages of one priority: which of them are fresh, and which are ready again. Others that are not gone are
// delivered and not settled.
type MovedSubqueue struct {
	Number   int
	Next     uint64 // offset of the next message to come
	Fresh    uint64 // offset of the first message that was never delivered
	Seen     uint64 // no consumer has kept a message from here on; at most Fresh
	Requeued []Range
}

// MovedQueue is what there is to know of a queue beside its messages.
type MovedQueue struct {
	Subqueues   []MovedSubqueue
	Redelivered uint64 // serial numbers below count as delivered before
	Mark        uint64 // delivered mark
	// Had is the messages of a classic queue that clients may have had. It is for the log of a group.
	Had     []Range
	Unacked int  // deliveries that are not settled
	Used    bool // it had a consumer
	// EngineID is Queue.Lineage; 0 if it is not known.
	EngineID uint64
	// Keys are what its messages are compared with, see dedup.Window.Keys.
	Keys [][]byte
	// Senders are the queues of other nodes that send it dead letters.
	Senders []MovedSender
	// Sequences is what each priority of a replicated queue has of its senders, see convert.go.
	Sequences map[uint64][]byte
}

// MovedSender is what a queue knows of one that sends it dead letters, or of a node whose clients publish to it, see Origin.
type MovedSender struct {
	Queue, Run uint64
	Taken      uint64  // highest number that has come; the last one before all of Refused
	Highest    uint64  // that has come, if there are Refused
	Refused    []Range // numbers of what the queue had no room for
}

// Send gives to emit what has come and what has changed since the last Send: as long as the queue is not held, only blocks that get no
// more messages. It reads what is not in memory from the log, block by block. Emit's block is its own; an error ends Send. Other
// errors: ErrGone, and that of the log.
func (d *Handoff) Send(ctx context.Context, emit func(*MovedBlock) error) error {
	q := d.q
	var changes []*MovedBlock
	var blocks []*memBlock
	var stays error
	if err := d.see(func() {
		if d.sent == nil && q.letters.stuck() {
			stays = errLetters
			return
		}
		if !d.held {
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

// maxBatch bounds the bytes of the blocks that are taken at once. Each time the runner has to get its turn, for which much else may wait on a
// busy node.
const maxBatch = 1 << 20

// resident returns what is left of the first n blocks, which are in memory.
func (d *Handoff) resident(blocks []*memBlock) (list []*MovedBlock, n int, err error) {
	err = d.see(func() {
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

// whole returns b, which is in memory.
func (d *Handoff) whole(b *memBlock) *MovedBlock {
	m := d.states(b)
	m.Records = b.buf[:len(b.buf):len(b.buf)]
	if b.tail != nil {
		m.Records = slices.Concat(b.buf, b.tail)
	}
	return m
}

// Rest returns what there is to know beside the messages. It is for a queue that is held.
func (d *Handoff) Rest() (m *MovedQueue, err error) {
	err = d.see(func() { m = d.q.transfer.describe() })
	return m, err
}

// see runs fn on the runner if the queue still has its messages.
func (d *Handoff) see(fn func()) error {
	err := ErrGone
	d.q.call(func() {
		if !d.q.over() {
			err = nil
			d.repay(d.fresh)
			d.fresh = 0
			fn()
		}
	})
	return err
}

// unsent returns the blocks behind those that were sent.
func (d *Handoff) unsent() (blocks []*memBlock) {
	for i, l := range d.q.backlog.subqueues {
		if i == len(d.sent) {
			d.sent = append(d.sent, 0)
		}
		for at := l.idx.find(d.sent[i]); at < l.idx.len(); at++ {
			b := l.idx.at(at)
			if !b.sealed && !d.held {
				break
			}
			blocks = append(blocks, b)
			d.sent[i] = b.end()
		}
	}
	return blocks
}

// changes returns what has become of blocks that were sent.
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

// states returns b without its records, and takes note of it as sent.
func (d *Handoff) states(b *memBlock) *MovedBlock {
	b.sent = d
	m := &MovedBlock{Base: b.base, Count: b.count, Gone: slices.Clone(b.acked), Redelivered: slices.Clone(b.redelivered)}
	m.Failures = b.appendRetries(b.appendAttempts(nil, 0, b.count), 0, b.count)
	return m
}

// touch notes that the state of some message of b changes.
func (b *memBlock) touch() {
	if d := b.sent; d != nil {
		if b.sent = nil; !d.over {
			d.changed = append(d.changed, b)
		}
	}
}

// readAttempts is how often a block is looked for again that was merged in the log while it was being read.
const readAttempts = 5

// load returns b, which may be in the log only, or nothing if nothing of it is left.
func (d *Handoff) load(b *memBlock) ([]*MovedBlock, error) {
	for attempt := 1; ; attempt++ {
		var m *MovedBlock
		var job *loadJob
		err := d.see(func() {
			if b.dead || b.live() == 0 {
				return
			}
			if b.resident() {
				m = d.whole(b)
				return
			}
			m, job = d.states(b), newLoadJob(b)
		})
		switch {
		case err != nil || m == nil:
			return nil, err
		case job == nil:
			return []*MovedBlock{m}, nil
		}
		job.run(d.q.opts.Log, d.q.opts.LogID)
		if job.err != nil {
			return nil, fmt.Errorf("messages from offset %d cannot be read: %w", b.base, job.err)
		}
		if m.Records = job.buf; job.damage == nil {
			return []*MovedBlock{m}, nil
		}
		if attempt < readAttempts {
			continue // the queue goes on: its messages may be elsewhere now, or consumed
		}
		if err := d.see(func() { d.q.logError("a stored block is damaged, messages may be lost", b, job.damage) }); err != nil {
			return nil, err
		}
		for _, r := range job.lost {
			(*bitset)(&m.Gone).setRange(r[0], r[1], m.Count)
		}
		if m.Records == nil || bitset(m.Gone).countRange(0, m.Count-1) == m.Count {
			return nil, nil
		}
		return []*MovedBlock{m}, nil
	}
}

// describe returns what there is to know beside the messages.
func (tr *transfer) describe() *MovedQueue {
	q := tr.q
	m := &MovedQueue{Redelivered: q.mark.redelivered, Mark: q.mark.least(), Unacked: q.backlog.unackedN, Used: q.consumers.used, EngineID: q.engineID}
	if !q.opts.Replicated {
		m.Had, _ = q.backlog.had(0)
	}
	for i, l := range q.backlog.subqueues {
		if l.next&serialMask > 0 || l.idx.len() > 0 || i == 0 && q.opts.Delays { // see streams.track
			if q.opts.Replicated {
				m.Subqueues, m.Unacked = append(m.Subqueues, l.standing(i)), 0
			} else {
				m.Subqueues = append(m.Subqueues, MovedSubqueue{Number: i, Next: l.next, Fresh: l.curOff, Seen: l.seen, Requeued: l.returned()})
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
	switch {
	case q.deduplicator != nil:
		m.Keys = q.deduplicator.window.Keys()
	case q.forwarder != nil:
		m.Keys = q.forwarder.sequencer.Keys()
	}
	return m
}

// returned names what is ready again, and what waits for that: a node that knows of no retries has it ready at once.
func (l *subqueue) returned() []Range {
	list := slices.Collect(l.eachRequeued)
	for _, r := range l.q.retries.blocks {
		b := r.blk
		if b.subqueue != l {
			continue
		}
		r.waits.each(0, b.count-1, func(lo, hi uint32) {
			b.reclaimed.eachOther(lo, hi, func(lo, hi uint32) { // others are named already
				list = append(list, Range{b.base + uint64(lo), b.base + uint64(hi)})
			})
		})
	}
	return list
}

// Complete ends the engine: the cluster has agreed that the queue is elsewhere, with all messages. Publishers that wait for the log are answered. What
// comes over links to other nodes is as after Depose. It returns what clients of this node have of the queue, nil if the engine has ended already.
func (d *Handoff) Complete() (e *HandoffState) {
	q := d.q
	q.call(func() {
		if q.state != stateMoving {
			return
		}
		e = q.consumers.handoffState()
		parked := q.parked
		q.parked = nil
		q.leave(nil, func(c *Consumer) bool { return c.Tracked })
		q.parked = e.take(parked)
		q.unpark()
		q.log.drop()
	})
	q.pager.loads.Wait()
	return e
}

// take takes what is for the estate out of a list of items, newest first, and returns the rest.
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

// leave ends an engine whose queue may be elsewhere. answer is what publishers are told that wait for the log. Consumers are told that it ends if tell says so.
func (q *Queue) leave(answer error, tell func(*Consumer) bool) {
	q.state = stateSteppedDown
	q.transfer.end()
	q.pager.ending.Store(true)
	q.log.dropped.Store(true)
	q.unpark()
	q.failGets()
	for _, c := range q.consumers.list {
		if c.attached = false; tell(c) {
			c.Receiver.Cancelled(c)
		}
	}
	q.consumers.clear()
	q.log.answerAll(answer)
	q.forgetMessages()
}
