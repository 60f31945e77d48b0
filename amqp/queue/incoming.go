package queue

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/block"
)

// IncomingQueue is the receiving side of a Handoff. It writes everything to the log. Once the
// cluster has committed the move, the caller creates the engine (Options.Incoming). Otherwise it
// calls Abandon. Only the writes in flight and a description of each block stay in memory. It is
// not safe for concurrent use.
type IncomingQueue struct {
	log     block.Log
	id      uint64 // in the log
	durable bool
	// everything and listsDelivered are set by StoreTransient.
	everything, listsDelivered bool

	blocks [256][]*incomingBlock // by subqueue and offset
	moved  MovedQueue
	states []block.State

	mu      sync.Mutex
	changed sync.Cond // L is mu; broadcast when inflight falls
	// inflight and ops count the bytes and ops that the log has not completed. err is the first
	// error. mu guards all three.
	inflight, ops int
	err           error
}

// incomingBlock describes a received block. Only desc.Base is kept once all its records are gone.
type incomingBlock struct {
	desc              block.Desc
	gone, redelivered bitset
	failures          []uint64
}

// maxIncoming bounds the bytes in flight to the log. A single block may be larger.
const maxIncoming = 8 << 20

// NewIncomingQueue returns a receiver that writes to log under id, which must never have been used.
// A non-empty identity is stored as block.ReservedState, so that the node can map id to its queue after a
// restart.
func NewIncomingQueue(log block.Log, id uint64, durable bool, identity []byte) *IncomingQueue {
	a := &IncomingQueue{log: log, id: id, durable: durable}
	a.changed.L = &a.mu
	if len(identity) > 0 {
		a.submit(&block.Op{Kind: block.OpState, Desc: block.Desc{Base: block.ReservedState, Size: uint32(len(identity))}, Records: identity})
	}
	return a
}

// StoreTransient prepares for a replicated queue, whose log also keeps transient messages.
// listsDelivered means that all possible leaders understand block.DeliveredState. Without it,
// deliveries of one priority can flag messages of another as redelivered. Call StoreTransient
// before Put.
func (a *IncomingQueue) StoreTransient(listsDelivered bool) {
	a.everything, a.listsDelivered = true, listsDelivered
}

// incomingOp owns an op of an IncomingQueue.
type incomingOp struct {
	a     *IncomingQueue
	bytes int
}

// Claim implements block.OpOwner.
func (o *incomingOp) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner.
func (o *incomingOp) Done(_ *block.Op, err error) {
	a := o.a
	a.mu.Lock()
	a.inflight -= o.bytes
	a.ops--
	if a.err == nil {
		a.err = err
	}
	a.changed.Broadcast()
	a.mu.Unlock()
}

// submit passes op to the log. It waits while too many bytes are in flight.
func (a *IncomingQueue) submit(op *block.Op) {
	bytes := len(op.Records)
	a.mu.Lock()
	for a.inflight > 0 && a.inflight+bytes > maxIncoming {
		a.changed.Wait()
	}
	a.inflight += bytes
	a.ops++
	a.mu.Unlock()
	op.Queue, op.Owner = a.id, &incomingOp{a, bytes}
	a.log.Submit(op)
}

func (a *IncomingQueue) failure() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.err
}

// Put stores a block or applies an update to one, and takes ownership of m. The blocks of a
// subqueue must arrive in offset order. Put may wait for the log. Errors: block.ErrCorrupt and
// those of the log.
func (a *IncomingQueue) Put(m *MovedBlock) error {
	list := a.blocks[m.Base>>subqueueShift]
	words := int(m.Count+63) / 64
	if len(m.Gone) > words || len(m.Redelivered) > words {
		return fmt.Errorf("%w: %d messages at offset %d with longer bitmaps", block.ErrCorrupt, m.Count, m.Base)
	}
	if len(m.Records) == 0 {
		at, ok := slices.BinarySearchFunc(list, m.Base, func(b *incomingBlock, base uint64) int { return cmp.Compare(b.desc.Base, base) })
		if !ok {
			return nil // the sender could not read the block
		}
		return a.update(list[at], m)
	}
	if n := len(list); n > 0 && list[n-1].desc.Base+uint64(list[n-1].desc.Count) > m.Base || m.Count == 0 ||
		m.Base>>subqueueShift != (m.Base+uint64(m.Count)-1)>>subqueueShift {
		return fmt.Errorf("%w: %d messages at offset %d do not follow what came before", block.ErrCorrupt, m.Count, m.Base)
	}
	d := block.Desc{Base: m.Base, Count: m.Count, Size: uint32(len(m.Records))}
	rest := m.Records
	var r block.Record
	for i := range m.Count {
		n, err := block.Parse(rest, nil, &r)
		if err != nil {
			return fmt.Errorf("message at offset %d: %w", m.Base+uint64(i), err)
		}
		rest = rest[n:]
		d.Bodies += uint32(len(r.Body))
		if r.Flags&block.Persistent != 0 {
			d.Persistent++
		}
		d.MinDeadline = earlier(d.MinDeadline, r.Deadline)
	}
	if len(rest) > 0 {
		return fmt.Errorf("%w: %d bytes behind the messages at offset %d", block.ErrCorrupt, len(rest), m.Base)
	}
	if a.everything {
		d.Persistent = d.Count
	}
	d.Spill = !a.durable || d.Persistent == 0
	a.submit(&block.Op{Kind: block.OpPut, Desc: d, Records: m.Records})
	b := &incomingBlock{desc: d}
	a.blocks[m.Base>>subqueueShift] = append(list, b)
	return a.update(b, m)
}

// update applies the bitmaps and delivery counts of m to b.
func (a *IncomingQueue) update(b *incomingBlock, m *MovedBlock) error {
	d := b.desc
	switch {
	case d.Count == 0: // gone already
		return nil
	case m.Count != 0 && m.Count != d.Count:
		return fmt.Errorf("%w: %d messages at offset %d, there were %d", block.ErrCorrupt, m.Count, m.Base, d.Count)
	}
	for i, w := range b.gone { // the sender's bitmap omits unreadable records
		if i < len(m.Gone) {
			m.Gone[i] |= w
		} else {
			m.Gone = append(m.Gone, w)
		}
	}
	b.gone, b.redelivered, b.failures = m.Gone, m.Redelivered, m.Failures
	switch {
	case m.Count == 0 || b.gone.countRange(0, d.Count-1) == d.Count:
		*b = incomingBlock{desc: block.Desc{Base: d.Base}}
		a.submit(&block.Op{Kind: block.OpDelete, Remove: []block.Desc{d}})
	case !d.Spill && (len(m.Gone) > 0 || len(m.Failures) > 0):
		gone := make([]uint64, int(d.Count+63)/64, int(d.Count+63)/64+len(m.Failures))
		copy(gone, m.Gone)
		a.submit(&block.Op{Kind: block.OpGone, Desc: d, Gone: append(gone, m.Failures...)})
	}
	return a.failure()
}

// Flush waits until the log has completed all writes, and returns the first error.
func (a *IncomingQueue) Flush() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.ops > 0 {
		a.changed.Wait()
	}
	return a.err
}

// Finish stores the result of Handoff.Rest and waits until everything is durable. Errors:
// block.ErrCorrupt and those of the log.
func (a *IncomingQueue) Finish(m *MovedQueue) error {
	for i := range m.Subqueues {
		l := &m.Subqueues[i]
		sub := uint64(l.Number) << subqueueShift
		if l.Number < 0 || l.Number > 255 || l.Next&^serialMask != sub || l.Fresh&^serialMask != sub || l.Fresh > l.Next || l.Seen > l.Fresh {
			return fmt.Errorf("%w: subqueue %d from offset %d to %d", block.ErrCorrupt, l.Number, l.Fresh, l.Next)
		}
		for _, r := range l.Requeued {
			if r.First > r.Last || r.Last >= l.Fresh || r.First < sub {
				return fmt.Errorf("%w: requeued offsets %d to %d, fresh ones from %d", block.ErrCorrupt, r.First, r.Last, l.Fresh)
			}
		}
	}
	a.moved = *m
	for i, k := range m.Keys {
		d := block.Desc{Base: uint64(i) + 1, Size: uint32(len(k))}
		a.states = append(a.states, block.State{Desc: d, Value: k})
		if a.durable {
			a.submit(&block.Op{Kind: block.OpState, Desc: d, Records: k})
		}
	}
	if a.everything {
		for name, value := range m.replicatedSequences() {
			a.submit(&block.Op{Kind: block.OpState, Desc: block.Desc{Base: name, Size: uint32(len(value))}, Records: value})
		}
	} else if a.durable {
		for name, value := range m.Sequences {
			if isAnnotations(name) {
				a.submit(&block.Op{Kind: block.OpState, Desc: block.Desc{Base: name, Size: uint32(len(value))}, Records: value})
			}
		}
		for _, s := range m.Senders {
			a.submit(&block.Op{Kind: block.OpState, Desc: originDesc(s.Queue), Records: (&origin{run: s.Run, taken: s.Taken}).encode()})
		}
	}
	switch {
	case a.everything:
		a.submit(a.lowestMark(m))
	case a.durable && m.Mark > 0:
		a.submit(&block.Op{Kind: block.OpMark, Mark: m.Mark})
	}
	if a.durable {
		a.submit(&block.Op{Kind: block.OpSync}) // the sender is about to delete its copy
	}
	return a.Flush()
}

// lowestMark returns the op that stores the delivered mark of a queue that becomes replicated. The
// classic queue's mark runs ahead of the deliveries and would flag too many messages. The result is
// still high enough to prevent the reuse of offsets, see deliveredMark.reserveOffsets.
func (a *IncomingQueue) lowestMark(m *MovedQueue) *block.Op {
	mark := uint64(implicitMark)
	for i := range m.Subqueues {
		if next := m.Subqueues[i].Next & serialMask; next > transientReach {
			mark = max(mark, next-transientReach)
		}
	}
	if a.listsDelivered && len(m.Had) <= maxNoted {
		return markWithNote(a.id, mark, m.Had, block.Desc{})
	}
	return &block.Op{Kind: block.OpMark, Mark: max(mark, highest(m.Had))}
}

// Abandon deletes everything received, without waiting. a must not be used afterwards.
func (a *IncomingQueue) Abandon() { a.log.DropQueue(a.id) }

// LogID returns the queue's ID in the log.
func (a *IncomingQueue) LogID() uint64 { return a.id }

// takeIncoming initializes the queue from a.
func (q *Queue) takeIncoming(a *IncomingQueue) {
	m := &a.moved
	for _, l := range m.Subqueues {
		for l.Number >= len(q.backlog.subqueues) {
			q.backlog.subqueues = append(q.backlog.subqueues, newSubqueue(q, len(q.backlog.subqueues)))
		}
		to := q.backlog.subqueues[l.Number]
		to.next, to.curOff, to.seen, to.found, to.begin = l.Next, l.Fresh, l.Seen, l.Found, l.Begin
		for _, r := range l.Requeued {
			to.requeued.push(r)
		}
	}
	for number, list := range a.blocks {
		if number >= len(q.backlog.subqueues) {
			break // every subqueue with messages is in m.Subqueues
		}
		for _, b := range list {
			if b.desc.Count > 0 {
				q.placeIncoming(b)
			}
		}
		a.blocks[number] = nil
	}
	for _, l := range q.backlog.subqueues {
		l.eachReady(func(b *memBlock, lo, hi uint32) {
			l.count(int(hi - lo + 1))
			if b.base+uint64(lo) < l.curOff {
				b.back.setRange(lo, hi, b.count)
			}
		})
	}
	for _, s := range m.Senders {
		q.origins.add(s.Queue, &origin{run: s.Run, taken: max(s.Taken, s.Highest), refused: s.Refused})
	}
	for name, value := range m.Sequences {
		state := []block.State{{Desc: block.Desc{Base: name, Size: uint32(len(value))}, Value: value}}
		q.sequences.recover(state)
		q.annotator.recover(state)
	}
	q.mark.redelivered, q.mark.stored, q.consumers.used = m.Redelivered, m.Mark, m.Used
	if m.EngineID != 0 {
		q.engineID = m.EngineID
	}
	q.life.becomeIncoming()
	q.unsure = q.backlog.unsettled()
	for _, r := range q.unsure { // ready at the old position until a client claims it
		l := q.backlog.of(r.First)
		l.eachLive(r, l.pushRequeued)
	}
}

// placeIncoming appends a block to its subqueue.
func (q *Queue) placeIncoming(from *incomingBlock) {
	d := from.desc
	b := &memBlock{subqueue: q.backlog.of(d.Base), base: d.Base, count: d.Count, size: int(d.Size), bodies: int64(d.Bodies), sealed: true,
		persistent: d.Persistent, acked: from.gone, redelivered: from.redelivered}
	s := &segment{q: q, blk: b, n: d.Count, desc: d, stored: true, state: segmentClaimed, segmentWrite: noWrite}
	if d.Spill {
		b.spill = s
	} else {
		b.segs, b.covered = []*segment{s}, d.Count
	}
	b.ackedN = b.acked.countRange(0, b.count-1)
	waiting := b.restoreFailures(from.failures)
	if !d.Spill && (b.ackedN > 0 || len(b.failures) > 0) {
		s.marked = true
		s.log = &ackedBitmap{acked: b.acked.slice(0, b.count)}
	}
	b.subqueue.idx.push(b)
	q.pager.countLarge(b, 1)
	q.expiry.watch(b, d.MinDeadline)
	for _, w := range waiting {
		q.retries.restore(b, w)
	}
}

// unsettled returns the offsets of the unacknowledged messages.
func (bl *backlog) unsettled() (list []Range) {
	for _, l := range bl.subqueues {
		if l.idx.len() > 0 && l.idx.at(0).base < l.curOff {
			delivered := bl.stillLive([]Range{{l.idx.at(0).base, l.curOff - 1}})
			list = append(list, subtract(delivered, l.requeued)...)
		}
	}
	return list
}

// AllBack tells a queue that has moved here that all its clients have claimed their deliveries.
// Call it before Begin.
func (q *Queue) AllBack() { q.post(&item{fn: func() { q.allBack = true }}) }

// Begin resumes a new engine that was paused for its clients to re-attach. It does not wait.
func (q *Queue) Begin() {
	q.post(&item{fn: func() {
		if !q.life.is(stateIncoming) {
			return
		}
		q.noteUnsure(q.allBack)
		q.consumers.awaitFormer()
		q.reopen()
	}})
}

// noteUnsure calls noteSeen for all of q.unsure.
func (q *Queue) noteUnsure(allBack bool) {
	for i, l := range q.backlog.subqueues {
		list := slices.DeleteFunc(slices.Clone(q.unsure), func(r Range) bool { return r.First>>subqueueShift != uint64(i) })
		l.noteSeen(list, allBack)
	}
	q.unsure = nil
}

// noteSeen sets the redelivered flag of the unclaimed messages in unsure, which is ascending. With
// allBack, unclaimed messages were still in flight and no client saw them. They then stay unflagged
// unless a later message was seen.
func (l *subqueue) noteSeen(unsure []Range, allBack bool) {
	unseen := l.curOff // no client saw this offset or a later one
	for i := len(unsure) - 1; allBack && i >= 0 && unsure[i].Last+1 == unseen; i-- {
		for unseen > unsure[i].First && l.neverArrived(unseen-1) {
			unseen--
		}
	}
	for _, r := range unsure {
		if r.First >= unseen {
			break
		}
		r.Last = min(r.Last, unseen-1)
		l.eachLive(r, func(b *memBlock, lo, hi uint32) {
			for i := lo; i <= hi; i++ {
				if b.back.has(i) || b.delayed(i) {
					b.touch()
					b.redelivered.setRange(i, i, b.count)
				}
			}
		})
	}
}

// neverArrived reports whether no client has claimed an unsure message, or had it at an earlier time.
func (l *subqueue) neverArrived(offset uint64) (never bool) {
	l.eachLive(Range{offset, offset}, func(b *memBlock, i, _ uint32) { never = b.back.has(i) && !l.q.wasDelivered(b, i) })
	return never
}
