package queue

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/block"
)

// IncomingQueue takes in a queue that comes from another node: it writes everything to the log, where it stays until the cluster has agreed
// on the new leader. Then it makes the queue (Options.Incoming), or else it is abandoned. Memory is bounded by what is on its way to
// the log and a description of each block. It is for one goroutine.
type IncomingQueue struct {
	log     block.Log
	id      uint64 // in the log
	durable bool
	// everything is to be there after a restart, see KeepAll.
	everything, noted bool

	blocks [256][]*incomingBlock // by subqueue and offset
	moved  MovedQueue
	states []block.State

	mu      sync.Mutex
	changed sync.Cond // L is mu; broadcast when inflight falls
	// inflight is the bytes on their way to the log, ops the number of ops; err is the first error.
	inflight, ops int
	err           error
}

// incomingBlock is a block that has arrived. Nothing but its offset is left once all its messages are gone.
type incomingBlock struct {
	desc              block.Desc
	gone, redelivered bitset
	failures          []uint64
}

// maxArriving bounds the bytes on their way to the log. A single block may be larger.
const maxIncoming = 8 << 20

// ReservedState is the name of a state that queues do not use themselves: see NewIncomingQueue.
const ReservedState = ^uint64(0)

// NewIncomingQueue returns an arrival for a queue that the log is to have under id, which it has never had anything under. If identity is
// not empty it is stored as the state ReservedState, so that the next start of the node knows which queue id stands for.
func NewIncomingQueue(log block.Log, id uint64, durable bool, identity []byte) *IncomingQueue {
	a := &IncomingQueue{log: log, id: id, durable: durable}
	a.changed.L = &a.mu
	if len(identity) > 0 {
		a.submit(&block.Op{Kind: block.OpState, Desc: block.Desc{Base: ReservedState, Size: uint32(len(identity))}, Records: identity})
	}
	return a
}

// KeepAll is for a queue that is to be replicated: its log keeps transient messages, too. noted says that all who may lead it know notes beside the delivered
// mark. Without them messages of one priority may count as delivered because those of another were. It is called before Put.
func (a *IncomingQueue) KeepAll(noted bool) { a.everything, a.noted = true, noted }

// incomingOp is the owner of an op of an arrival.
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

// submit hands op to the log. It waits while too much is on its way.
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

// Put takes a block, which is the arrival's from then on, or what has become of one that it has. Blocks of a subqueue come in the order of
// their offsets. It may wait for the log. Errors: block.ErrCorrupt, that of the log.
func (a *IncomingQueue) Put(m *MovedBlock) error {
	list := a.blocks[m.Base>>subqueueShift]
	words := int(m.Count+63) / 64
	if len(m.Gone) > words || len(m.Redelivered) > words {
		return fmt.Errorf("%w: %d messages at offset %d with longer bitmaps", block.ErrCorrupt, m.Count, m.Base)
	}
	if len(m.Records) == 0 {
		at, ok := slices.BinarySearchFunc(list, m.Base, func(b *incomingBlock, base uint64) int { return cmp.Compare(b.desc.Base, base) })
		if !ok {
			return nil // it could not be read where it was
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
		if r.Deadline != 0 && (d.MinDeadline == 0 || r.Deadline < d.MinDeadline) {
			d.MinDeadline = r.Deadline
		}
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

// update notes what m says about the messages of b beside their content.
func (a *IncomingQueue) update(b *incomingBlock, m *MovedBlock) error {
	d := b.desc
	switch {
	case d.Count == 0: // gone already
		return nil
	case m.Count != 0 && m.Count != d.Count:
		return fmt.Errorf("%w: %d messages at offset %d, there were %d", block.ErrCorrupt, m.Count, m.Base, d.Count)
	}
	for i, w := range b.gone { // those that could not be read are gone only here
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

// Flush returns when everything that was put is durable. Errors: that of the log.
func (a *IncomingQueue) Flush() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.ops > 0 {
		a.changed.Wait()
	}
	return a.err
}

// Finish takes the rest, and returns when everything is durable. Errors: block.ErrCorrupt, that of the log.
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
		for name, value := range m.replicatedStreams() {
			a.submit(&block.Op{Kind: block.OpState, Desc: block.Desc{Base: name, Size: uint32(len(value))}, Records: value})
		}
	} else if a.durable {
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
		a.submit(&block.Op{Kind: block.OpSync}) // the other node deletes what it has, which may be durable for long
	}
	return a.Flush()
}

// lowestMark stores the mark of a queue that is to be replicated. That of the classic queue is ahead of the deliveries, so it is no use. No offset
// that was given is used again, see deliveredMark.outlive.
func (a *IncomingQueue) lowestMark(m *MovedQueue) *block.Op {
	mark := uint64(implicitMark)
	for i := range m.Subqueues {
		if next := m.Subqueues[i].Next & serialMask; next > transientReach {
			mark = max(mark, next-transientReach)
		}
	}
	if a.noted && len(m.Had) <= maxNoted {
		return markWithNote(a.id, mark, m.Had, block.Desc{})
	}
	return &block.Op{Kind: block.OpMark, Mark: max(mark, highest(m.Had))}
}

// Abandon deletes what has arrived. It does not wait. The arrival must not be used any more.
func (a *IncomingQueue) Abandon() { a.log.DropQueue(a.id) }

// LogID returns the id under which the log has the queue.
func (a *IncomingQueue) LogID() uint64 { return a.id }

// takeIncoming places what has arrived.
func (q *Queue) takeIncoming(a *IncomingQueue) {
	m := &a.moved
	for _, l := range m.Subqueues {
		for l.Number >= len(q.backlog.subqueues) {
			q.backlog.subqueues = append(q.backlog.subqueues, newSubqueue(q, len(q.backlog.subqueues)))
		}
		to := q.backlog.subqueues[l.Number]
		to.next, to.curOff, to.seen = l.Next, l.Fresh, l.Seen
		for _, r := range l.Requeued {
			to.requeued.push(r)
		}
	}
	for number, list := range a.blocks {
		if number >= len(q.backlog.subqueues) {
			break // nothing can be behind: subqueues with messages were described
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
		q.sequences.recover([]block.State{{Desc: block.Desc{Base: name}, Value: value}})
	}
	q.mark.redelivered, q.mark.stored, q.consumers.used = m.Redelivered, m.Mark, m.Used
	if m.EngineID != 0 {
		q.engineID = m.EngineID
	}
	q.state = stateIncoming
	q.unsure = q.backlog.unsettled()
	for _, r := range q.unsure { // ready at its old place, until its client comes
		l := q.backlog.of(r.First)
		l.eachLive(r, l.pushRequeued)
	}
}

// placeIncoming puts a block behind those of its subqueue.
func (q *Queue) placeIncoming(from *incomingBlock) {
	d := from.desc
	b := &memBlock{subqueue: q.backlog.of(d.Base), base: d.Base, count: d.Count, size: int(d.Size), bodies: int64(d.Bodies), sealed: true,
		persistent: d.Persistent, acked: from.gone, redelivered: from.redelivered}
	s := &segment{q: q, blk: b, n: d.Count, desc: d, stored: true, state: segmentClaimed}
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
	q.expiry.watch(b, d.MinDeadline)
	for _, w := range waiting {
		q.retries.restore(b, w)
	}
}

// unsettled returns the offsets of what was delivered and is neither settled nor ready.
func (bl *backlog) unsettled() (list []Range) {
	for _, l := range bl.subqueues {
		ready := make(map[*memBlock]bitset)
		for _, r := range l.requeued {
			l.eachBlock(r, func(b *memBlock, lo, hi uint32) {
				s := ready[b]
				s.setRange(lo, hi, b.count)
				ready[b] = s
			})
		}
		for i := range l.idx.len() {
			b := l.idx.at(i)
			if b.dead || b.base >= l.curOff {
				continue
			}
			waits := ready[b]
			for i := uint32(0); i < uint32(min(b.end(), l.curOff)-b.base); i++ {
				if b.acked.has(i) || waits.has(i) {
					continue
				}
				off := b.base + uint64(i)
				if n := len(list); n > 0 && list[n-1].Last+1 == off {
					list[n-1].Last = off
				} else {
					list = append(list, Range{off, off})
				}
			}
		}
	}
	return list
}

// AllBack says, before Begin, that all clients have come back to a queue that has moved here, with what they have.
func (q *Queue) AllBack() { q.post(&item{fn: func() { q.allBack = true }}) }

// Begin ends the time in which a queue waits for the clients that it had before. It does not wait.
func (q *Queue) Begin() {
	q.post(&item{fn: func() {
		if q.state != stateIncoming {
			return
		}
		q.noteUnsure(q.allBack)
		if len(q.consumers.list) == 0 { // an auto-delete queue would not be here if it had not lost them on the way
			q.consumers.awaitReturn()
		}
		q.reopen()
	}})
}

// noteUnsure is noteSeen for all that clients had elsewhere.
func (q *Queue) noteUnsure(allBack bool) {
	for i, l := range q.backlog.subqueues {
		list := slices.DeleteFunc(slices.Clone(q.unsure), func(r Range) bool { return r.First>>subqueueShift != uint64(i) })
		l.noteSeen(list, allBack)
	}
	q.unsure = nil
}

// noteSeen has those of unsure, ascending ranges of what clients had elsewhere, come as redelivered that no client has brought along. If all have come
// back, nobody has seen them: they were on their way. Then the last ones are as if they had never been delivered, as far as nothing behind them was.
func (l *subqueue) noteSeen(unsure []Range, allBack bool) {
	unseen := l.curOff // from here on
	for i := len(unsure) - 1; allBack && i >= 0 && unsure[i].Last+1 == unseen; i-- {
		for unseen > unsure[i].First {
			at := l.idx.find(unseen - 1)
			if at == l.idx.len() || l.idx.at(at).base >= unseen || !l.idx.at(at).back.has(uint32(unseen-1-l.idx.at(at).base)) { // it may be gone by now
				allBack = false
				break
			}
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
