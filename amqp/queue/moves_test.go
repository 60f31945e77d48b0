package queue

import (
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/test/kit/testawkward"
)

// pairLog is one log for several queues, scripted like scriptLog: ops of all queues are claimed and
// become effective in order, with everything that goes with them.
type pairLog struct {
	scriptLog
	of map[uint64]*scriptLog
}

func newPairLog(ids ...uint64) *pairLog {
	l := &pairLog{scriptLog: *newScriptLog(), of: map[uint64]*scriptLog{}}
	for _, id := range ids {
		l.of[id] = newScriptLog()
	}
	return l
}

// part returns what the log holds of a queue.
func (l *pairLog) part(queue uint64) *scriptLog {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of[queue] == nil {
		l.of[queue] = newScriptLog()
	}
	return l.of[queue]
}

func (l *pairLog) Load(queue uint64, d block.Desc) ([]byte, error) {
	return l.part(queue).Load(queue, d)
}
func (l *pairLog) DropQueue(queue uint64) { l.part(queue).DropQueue(queue) }

// finish makes what is claimed effective.
func (l *pairLog) finish() {
	l.mu.Lock()
	ops := l.claimed
	l.claimed = nil
	l.mu.Unlock()
	errs := make([]error, len(ops))
	for i, op := range ops {
		if l.fail != nil {
			if errs[i] = l.fail(op); errs[i] != nil {
				continue
			}
		}
		for _, o := range append([]*block.Op{op}, op.With...) {
			sub := l.part(o.Queue)
			sub.mu.Lock()
			one := *o
			one.With = nil // each goes to its own queue
			sub.apply(&one)
			sub.mu.Unlock()
		}
	}
	for i, op := range ops {
		if op.Owner != nil {
			op.Owner.Done(op, errs[i])
		}
	}
}

const (
	sourceID = 1
	targetID = 2
)

// moved is a message of the model of two queues.
type moved struct {
	id         uint64
	persistent bool
	priority   uint8
	deadline   int64 // in the source, by the shorter of its own TTL and the queue's; 0 for none
	confirmed  bool
	consumed   bool
	refused    bool
	gone       bool // refused, or lost with a crash as it may be
	out        *mover
	outOf      uint64 // queue
	off        uint64
	fails      int
	vague      bool // fails is an upper bound
	circled    bool // it was a dead letter to the source, which may be full: a crash may leave a copy more, see Queue.admit
	returned   bool // it had failed too often, and came back with a restart because its letter was not safe yet
}

// moves is a queue and its dead-letter queue on one log. What one gives up must be in the other: at
// any time every message is in exactly one place.
type moves struct {
	t        *rapid.T
	log      *pairLog
	ids      [2]uint64 // of source and target in the log
	last     uint64    // id that was used there
	mem      *Memory
	set      Settings
	single   bool
	circle   bool  // the source is the target of its own dead letters, once for each message
	priority uint8 // highest of both queues
	clock    atomic.Int64

	mu       sync.Mutex
	q        [2]*Queue // source, target; changed by the test alone, with mu
	msgs     []*moved
	batches  map[*Batch][]*moved
	letters  []*Batch // since the last check
	movers   []*mover
	fresh    map[[2]uint64]uint64 // next offset not delivered by queue and subqueue
	failures []string

	committing bool // the log commits by itself, so an op may be about to complete
}

type mover struct {
	Consumer
	w *moves
	q *Queue
}

func (c *mover) Reserve(_ *Consumer, n int) int { return n }
func (c *mover) Unreserve(*Consumer, int)       {}
func (c *mover) Cancelled(*Consumer)            {}
func (c *mover) Deliver(_ *Consumer, pieces []Piece) {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	if c.q == c.w.q[0] && c.w.single {
		for _, o := range c.w.movers {
			if o.q == c.q && o.attached && o.joined < c.joined {
				c.w.failf("delivery to a consumer that is not the first")
			}
		}
	}
	for _, p := range pieces {
		c.w.taken(c.q, c, p, c.NoAck)
	}
}

func (c *mover) Flush(*Consumer, bool) {}

func (w *moves) failf(format string, args ...any) {
	if len(w.failures) < 5 {
		w.t.Logf(format, args...)
	}
	w.failures = append(w.failures, format)
}

func (w *moves) taken(q *Queue, c *mover, p Piece, noAck bool) {
	rest := p.Records
	for i := range uint64(p.Count) {
		var r block.Record
		n, err := block.Parse(rest, p.Tail, &r)
		if err != nil {
			w.failf("a piece cannot be parsed: %v", err)
			return
		}
		rest = rest[min(n, len(rest)):]
		m := w.msgs[binary.BigEndian.Uint64(r.Body)-1]
		off := p.First + i
		sub := [2]uint64{q.opts.ID, off >> subqueueShift}
		switch {
		case m.out != nil:
			w.failf("message %d delivered by queue %d, it is out to a consumer of %d", m.id, q.opts.ID, m.outOf)
		case m.consumed:
			w.failf("message %d delivered by queue %d, it was consumed", m.id, q.opts.ID)
		case m.gone:
			w.failf("message %d delivered by queue %d, it is gone", m.id, q.opts.ID)
		case sub[1] != uint64(min(m.priority, w.priority)):
			w.failf("message %d of priority %d in subqueue %d", m.id, m.priority, sub[1])
		case q.opts.ID == sourceID && !m.circled && r.Deadline != m.deadline:
			w.failf("message %d has the deadline %d, want %d", m.id, r.Deadline, m.deadline)
		case r.Deadline != 0 && r.Deadline < w.clock.Load() && r.Deadline != r.Arrived:
			w.failf("message %d delivered at %d, its deadline was %d", m.id, w.clock.Load(), r.Deadline)
		case !p.Redelivered && off < w.fresh[sub]:
			w.failf("message %d at %#x delivered after %#x", m.id, off, w.fresh[sub])
		}
		if q == w.q[0] && w.set.DeliveryLimit >= 0 && !m.returned {
			if int64(p.Failures) > w.set.DeliveryLimit || int(p.Failures) > m.fails || !m.vague && int(p.Failures) != m.fails {
				w.failf("message %d has %d failures, want %d", m.id, p.Failures, m.fails)
			}
			m.fails, m.vague = int(p.Failures), false
		}
		w.fresh[sub] = max(w.fresh[sub], off+1)
		m.consumed = noAck
		if !noAck {
			m.out, m.outOf, m.off = c, q.opts.ID, off
		}
	}
}

// deadLetter publishes what the source gives up to the target, as the cluster does.
func (w *moves) deadLetter(l *DeadLetterBatch) {
	b := &Batch{First: 1, Last: 1, Complete: func(*Batch) { l.Done() }}
	w.mu.Lock()
	w.letters = append(w.letters, b)
	w.mu.Unlock()
	var pubs []*Publication
	var letters [][]int
	var to []*Queue
	priority := uint8(0)
	for i, letter := range l.Records {
		var r block.Record
		if _, err := block.Parse(letter.Record, letter.Tail, &r); err != nil {
			w.mu.Lock()
			w.failf("a letter cannot be parsed: %v", err)
			w.mu.Unlock()
			continue
		}
		r.Arrived, r.Deadline = w.clock.Load(), 0
		w.mu.Lock()
		m, target := w.msgs[binary.BigEndian.Uint64(r.Body)-1], w.q[1]
		if l.Reason == deadletter.Expired && !m.circled && (m.deadline == 0 || m.deadline > r.Arrived) {
			w.failf("message %d expires at %d, its deadline is %d", m.id, r.Arrived, m.deadline)
		}
		if w.circle && !m.circled && l.Reason != deadletter.MaxLen {
			m.circled, m.fails, m.vague, target = true, 0, false, w.q[0]
		}
		w.mu.Unlock()
		n := len(pubs) - 1
		if n < 0 || pubs[n].Block.Tail != nil || len(r.Body) >= block.LargeBody || pubs[n].Block.Size()+r.Len() > 8000 ||
			r.Priority != priority || to[n] != target {
			pubs, letters, to = append(pubs, &Publication{Batch: b, SenderRetains: true}), append(letters, nil), append(to, target)
			priority = r.Priority
			n++
		}
		pubs[n].Block.Append(&r)
		pubs[n].Seqs = append(pubs[n].Seqs, m.id)
		letters[n] = append(letters[n], i)
	}
	b.Add()
	for i, p := range pubs {
		p.Source = l.Source(letters[i])
		b.Add()
		to[i].Publish(p)
	}
	b.Done()
}

func (w *moves) start(recovered [2]*block.Recovered) {
	w.fresh = map[[2]uint64]uint64{}
	w.movers = nil
	for _, i := range []int{1, 0} { // the source needs its target
		o := w.options(i)
		o.Recovered = recovered[i]
		w.q[i] = New(o)
	}
}

// options returns those of the source or the target.
func (w *moves) options(i int) Options {
	o := Options{ID: []uint64{sourceID, targetID}[i], LogID: w.ids[i], Durable: true, Log: w.log, Memory: w.mem, MaxPriority: w.priority,
		Now: w.clock.Load}
	if i == 0 {
		o.Settings, o.SingleActive, o.Router.DeadLetter = w.set, w.single, w.deadLetter
	}
	return o
}

// doTransfer has one of the queues move while it is used, or nearly. Its new place is in the same
// log.
func (w *moves) doTransfer(t *rapid.T) {
	i, copies := rapid.IntRange(0, 1).Draw(t, "queue"), 0
	if i == 0 {
		copies = rapid.IntRange(0, 2).Draw(t, "copies")
	} else {
		w.flush() // letters that have to be passed on would not leave the source in the same transaction
	}
	w.last++
	old, id := w.q[i], w.last
	defer keepCommitting(w.log)()
	w.committing = true
	defer func() { w.committing = false }()
	a, d := NewIncomingQueue(w.log, id, true, nil), old.StartHandoff()
	for range copies {
		if err := d.Send(t.Context(), a.Put); err != nil {
			t.Fatal(err)
		}
		rapid.SampledFrom([]func(*rapid.T){w.doPublish, w.doSettle, w.doSettle, w.doAdvance}).Draw(t, "meanwhile")(t)
		w.rest()
	}
	if err := d.Pause(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := finish(d, a); err != nil {
		t.Fatal(err)
	}
	if rapid.IntRange(0, 3).Draw(t, "stay") == 0 {
		a.Abandon()
		d.Abort()
		return
	}
	o := w.options(i)
	o.LogID, o.Incoming = id, a
	next := New(o)
	var loose []Range
	w.mu.Lock()
	w.ids[i], w.q[i] = id, next
	for _, m := range w.msgs {
		if m.out != nil && m.out.q == old && (m.out.Receiver == nil || !slices.Contains(w.movers, m.out)) {
			loose = append(loose, Range{m.off, m.off})
		}
	}
	for _, c := range w.movers {
		if c.q == old {
			c.q = next
		}
	}
	for _, m := range w.msgs {
		if m.out != nil && m.out.q == old {
			m.out.q = next
		}
	}
	w.mu.Unlock()
	relocate(w.t, d, next, loose...)
}

// rest waits until both queues have nothing to do but what needs the log.
func (w *moves) rest() {
	for range 3 {
		settled(w.q[0])
		settled(w.q[1])
	}
}

func (w *moves) flush() {
	for {
		w.rest()
		w.log.mu.Lock()
		n := len(w.log.pending) + len(w.log.claimed)
		w.log.mu.Unlock()
		if n == 0 {
			return
		}
		w.log.claim(n)
		w.log.finish()
	}
}

func (w *moves) check() {
	w.rest()
	var stalled, marking, dropping, leaving bool
	for _, q := range w.q {
		if left := leftAtRest(q, &w.log.scriptLog); left != nil && !w.committing {
			w.t.Fatalf("left at rest: %v", left)
		}
		q.call(func() {
			stalled, marking = stalled || q.stalled, marking || q.mark.pending
			dropping = dropping || len(q.deadLetters.drops) > 0
			n, _ := q.leaving()
			leaving = leaving || n > 0 && q.backlog.withheld > 0
		})
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.answers()
	var sum, out, live int
	for _, q := range w.q {
		w.mu.Unlock()
		s, err := q.Status()
		w.mu.Lock()
		if err != nil {
			w.t.Fatal(err)
		}
		sum, out = sum+s.Ready+s.Unacked, out+s.Unacked
		if q == w.q[0] && !(stalled && marking) && !dropping && !leaving && w.set.Overflow == DropHead {
			if w.set.MaxLength >= 0 && int64(s.Ready) > w.set.MaxLength {
				w.failf("%d messages ready, the limit is %d", s.Ready, w.set.MaxLength)
			}
		}
	}
	outModel := 0
	for _, m := range w.msgs {
		if !m.gone && !m.consumed {
			live++
		}
		if m.out != nil {
			outModel++
		}
	}
	if !dropping && (sum != live || out != outModel) {
		w.failf("%d messages in the queues, %d of them unacknowledged; want %d, %d", sum, out, live, outModel)
	}
	if len(w.failures) > 0 {
		w.t.Fatalf("%d failures", len(w.failures))
	}
}

// answers takes the confirms and refusals so far.
func (w *moves) answers() {
	for _, b := range w.letters {
		for _, id := range b.Refused() { // by the source
			w.msgs[id-1].gone = w.msgs[id-1].gone || w.set.Overflow != RejectPublishDLX
		}
	}
	w.letters = nil
	for b, msgs := range w.batches {
		refused := b.Refused()
		for _, m := range msgs {
			if slices.Contains(refused, m.id) && !m.refused { // by the settings of now
				m.refused, m.gone = true, m.gone || w.set.Overflow != RejectPublishDLX
			}
			m.confirmed = b.Completed && !m.refused
		}
		if b.Completed {
			delete(w.batches, b)
		}
	}
}

func (w *moves) doPublish(t *rapid.T) {
	w.check() // refusals so far belong to the settings so far
	n := rapid.IntRange(1, 30).Draw(t, "n")
	size := testawkward.Rapid(t).SizeOr(rapid.SampledFrom([]int{8, 100, 3000}).Draw(t, "size"), block.LargeBody)
	ttl := rapid.SampledFrom([]int64{-1, -1, 0, 5, 40, 300}).Draw(t, "ttl")
	transient := rapid.IntRange(0, 4).Draw(t, "transient") == 0
	if size >= block.LargeBody-1 {
		n = 1
	}
	p := &Publication{}
	w.mu.Lock()
	first := uint64(len(w.msgs)) + 1
	b := &Batch{First: first, Last: first + uint64(n) - 1}
	b.Complete = func(b *Batch) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if b.Completed {
			w.failf("a batch is answered twice")
		}
		b.Completed = true
	}
	for i := range n {
		m := &moved{id: first + uint64(i), persistent: !transient || i%2 == 0,
			priority: uint8(rapid.IntRange(0, int(w.priority)+1).Draw(t, "priority"))}
		w.msgs = append(w.msgs, m)
		w.batches[b] = append(w.batches[b], m)
		r := rec(m.id, size, m.persistent)
		r.Arrived, r.Priority = w.clock.Load(), m.priority
		if ttl >= 0 {
			r.Deadline = r.Arrived + ttl*int64(i%3+1)
		}
		m.deadline = r.Deadline
		if byQueue := r.Arrived + w.set.MessageTTL; w.set.MessageTTL != None && (ttl < 0 || byQueue < m.deadline) {
			m.deadline = byQueue
		}
		p.Block.Append(r)
	}
	w.mu.Unlock()
	p.Batch = b
	b.Add()
	w.q[0].Publish(p)
}

func (w *moves) doConsume(t *rapid.T) {
	c := &mover{w: w, q: w.q[rapid.IntRange(0, 1).Draw(t, "queue")]}
	c.Receiver, c.NoAck = c, rapid.IntRange(0, 4).Draw(t, "noAck") == 0
	c.Prefetch = rapid.SampledFrom([]int{1, 7, 100}).Draw(t, "prefetch")
	w.mu.Lock()
	w.movers = append(w.movers, c)
	w.mu.Unlock()
	if err := c.q.Consume(&c.Consumer); err != nil {
		t.Fatal(err)
	}
}

func (w *moves) doCancel(t *rapid.T) {
	for i, c := range w.movers {
		if rapid.Bool().Draw(t, "this") {
			c.q.Cancel(&c.Consumer)
			w.mu.Lock()
			w.movers = slices.Delete(w.movers, i, i+1)
			w.mu.Unlock()
			return
		}
	}
}

func (w *moves) doGet(t *rapid.T) {
	q := w.q[rapid.IntRange(0, 1).Draw(t, "queue")]
	done := make(chan struct{})
	var p Piece
	var ok bool
	go func() { p, _, ok, _ = q.Get(false); close(done) }()
	for over := false; !over; {
		w.rest()
		select {
		case <-done:
			over = true
		default:
			w.flush()
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if ok {
		w.taken(q, &mover{w: w, q: q}, p, false)
	}
}

func (w *moves) doSettle(t *rapid.T) {
	every := rapid.IntRange(1, 3).Draw(t, "every")
	outcome := rapid.SampledFrom([]Outcome{Ack, Ack, Drop, Requeue, Requeue, Return}).Draw(t, "outcome")
	w.mu.Lock()
	var list []*Settlement
	var queues []*Queue
	for i, m := range w.msgs {
		if m.out == nil || i%every != 0 || outcome == Drop && m.outOf == targetID {
			continue
		}
		s := &Settlement{Outcome: outcome, Ranges: []Range{{m.off, m.off}}, Returns: true}
		if m.out.Receiver != nil {
			s.Consumer = &m.out.Consumer
		}
		q := m.out.q
		list, queues = append(list, s), append(queues, q)
		m.out = nil
		m.consumed = outcome == Ack
		if sub := [2]uint64{m.outOf, m.off >> subqueueShift}; outcome == Return && w.fresh[sub] == m.off+1 {
			w.fresh[sub]-- // nobody has seen it, nor what is behind it
			if l := q.backlog.of(m.off); m.off == l.begin {
				w.fresh[sub] = l.found
			}
		}
		if outcome == Requeue && m.outOf == sourceID {
			m.fails++
		}
	}
	w.mu.Unlock()
	for i, s := range list {
		queues[i].Settle(s)
	}
}

func (w *moves) doAdvance(t *rapid.T) {
	w.rest() // nobody is between a look at the clock and a delivery
	w.clock.Add(rapid.SampledFrom([]int64{1, 3, 20, 200}).Draw(t, "ms"))
	for _, q := range w.q {
		q.call(func() {})
	}
}

func (w *moves) doConfigure(t *rapid.T) {
	w.check()
	set := w.set
	w.drawSettings(t)
	w.set.DeliveryLimit = set.DeliveryLimit
	w.q[0].Configure(w.set)
}

func (w *moves) drawSettings(t *rapid.T) {
	w.set = NoSettings
	w.set.DeadLetters = true
	w.set.MessageTTL = rapid.SampledFrom([]int64{None, None, 10, 100}).Draw(t, "queue ttl")
	w.set.MaxLength = rapid.SampledFrom([]int64{None, None, 0, 3, 50}).Draw(t, "max length")
	w.set.MaxBytes = rapid.SampledFrom([]int64{None, None, None, 100, 50000}).Draw(t, "max bytes")
	w.set.Overflow = rapid.SampledFrom([]Overflow{DropHead, DropHead, RejectPublish, RejectPublishDLX}).Draw(t, "overflow")
}

func (w *moves) doCommit(t *rapid.T) {
	w.log.claim(rapid.IntRange(0, 40).Draw(t, "claim"))
	if rapid.IntRange(0, 2).Draw(t, "finish") > 0 {
		w.log.finish()
	}
}

// doCrash loses everything that the log has not finished, or stops in order.
func (w *moves) doCrash(t *rapid.T) {
	w.rest()
	clean := rapid.Bool().Draw(t, "clean")
	if clean {
		order := rapid.IntRange(0, 1).Draw(t, "first")
		w.q[order].Stop()
		w.q[1-order].Stop()
		w.log.claim(1 << 30)
		w.log.finish()
	} else {
		w.log.finish()
		w.log.mu.Lock()
		w.log.off = true
		w.log.pending, w.log.claimed = nil, nil
		w.log.mu.Unlock()
		w.mu.Lock()
		w.answers()
		w.mu.Unlock()
		w.q[0].Stop()
		w.q[1].Stop()
		w.log.off = false
	}
	if n := w.mem.Resident(); n != 0 {
		w.failf("%d bytes resident after the end", n)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if clean {
		w.answers()
	}
	w.batches = map[*Batch][]*moved{}
	found := map[uint64]uint64{}
	var recovered [2]*block.Recovered
	for i, id := range w.ids {
		l := w.log.part(id)
		r := l.recovered(clean)
		r.Mark = l.mark
		recovered[i] = r
		for _, d := range r.Blocks {
			_, records, err := block.ParseStored(l.blocks[d])
			if err != nil {
				t.Fatal(err)
			}
			for j := range d.Count {
				var rc block.Record
				n, _ := block.Parse(records, nil, &rc)
				records = records[n:]
				if bitset(r.Gone[d.Base]).has(j) {
					continue
				}
				m := binary.BigEndian.Uint64(rc.Body)
				if at, ok := found[m]; ok {
					if !w.msgs[m-1].circled {
						w.failf("message %d is in queue %d and in %d after a crash", m, at, id)
					}
					gone := bitset(r.Gone[d.Base])
					gone.setRange(j, j, d.Count)
					r.Gone[d.Base], l.gone[d.Base] = gone, slices.Clone(gone)
					continue
				}
				found[m] = id
			}
		}
	}
	for _, m := range w.msgs {
		_, ok := found[m.id]
		switch {
		case ok && m.consumed && clean && !m.circled && m.outOf != 0 && found[m.id] == w.ids[m.outOf-sourceID]:
			w.failf("message %d is back after a clean restart, it was consumed", m.id)
		case !ok && m.persistent && m.confirmed && !m.consumed && !m.gone:
			w.failf("message %d is lost, it was confirmed", m.id)
		}
		m.out = nil
		m.gone = !ok && !m.consumed
		if ok {
			m.consumed, m.gone = false, false
			m.returned = m.returned || m.circled || int64(m.fails) > w.set.DeliveryLimit
		}
		m.vague = true
	}
	w.start(recovered)
}

// drain takes everything out of both queues, and looks whether something is left of it.
func (w *moves) drain(t *rapid.T) {
	for _, c := range w.movers {
		c.q.Cancel(&c.Consumer)
	}
	w.movers = nil
	w.flush()
	w.mu.Lock()
	var settle []func()
	for _, m := range w.msgs {
		if m.out != nil {
			q, s := m.out.q, &Settlement{Ranges: []Range{{m.off, m.off}}}
			settle = append(settle, func() { q.Settle(s) })
			m.out, m.consumed = nil, true
		}
	}
	w.mu.Unlock()
	for _, fn := range settle {
		fn()
	}
	for _, q := range w.q {
		c := &mover{w: w, q: q}
		c.Receiver, c.NoAck = c, true
		w.mu.Lock()
		w.movers = append(w.movers, c)
		w.mu.Unlock()
		if err := q.Consume(&c.Consumer); err != nil {
			t.Fatal(err)
		}
	}
	w.flush()
	for _, q := range w.q {
		q.call(q.log.flushAcked)
	}
	w.flush()
	w.check()
	for _, m := range w.msgs {
		if !m.gone && !m.consumed {
			w.failf("message %d was not delivered by any queue", m.id)
		}
	}
	for _, q := range w.q {
		l := w.log.part(q.opts.LogID)
		if len(l.blocks)+len(l.gone) > 0 {
			w.failf("%d blocks, %d bitmaps of queue %d are left", len(l.blocks), len(l.gone), q.opts.ID)
		}
		q.call(func() {
			if len(q.expiry.deadlines)+len(q.deadLetters.drops) > 0 || q.backlog.readyBytes != 0 || q.pager.resident != 0 {
				w.failf("left in queue %d: %d deadlines, %d drops, %d ready bytes, %d resident", q.opts.ID,
					len(q.expiry.deadlines), len(q.deadLetters.drops), q.backlog.readyBytes, q.pager.resident)
			}
			for _, sub := range q.backlog.subqueues {
				if sub.idx.len() > 0 {
					w.failf("%d blocks are left in queue %d", sub.idx.len(), q.opts.ID)
				}
			}
		})
		q.Stop()
	}
	if len(w.failures) > 0 {
		t.Fatalf("%d failures", len(w.failures))
	}
}

// TestMoves lets a queue give up messages in every way, at random, and follows each of them.
func TestMoves(t *testing.T) {
	t.Parallel()
	for _, v := range []struct {
		name     string
		memory   func() *Memory
		priority uint8
		single   bool
		crash    bool
		transfer bool
		circle   bool
	}{
		{"plain", func() *Memory { return NewMemory(0, 0) }, 0, false, false, false, false},
		{"tiny memory", tiny, 0, false, false, false, true},
		{"priorities tiny memory", tiny, 5, true, false, false, false},
		{"crash", func() *Memory { return NewMemory(0, 0) }, 0, true, true, false, false},
		{"crash priorities tiny memory", tiny, 5, false, true, false, true},
		{"transfer single tiny memory", tiny, 0, true, false, true, false},
		{"transfer crash priorities circle", tiny, 3, true, true, true, true},
	} {
		t.Run(v.name, func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				w := &moves{t: t, log: newPairLog(sourceID, targetID), ids: [2]uint64{sourceID, targetID}, last: targetID, mem: v.memory(),
					priority: v.priority, single: v.single, circle: v.circle, batches: map[*Batch][]*moved{}}
				w.clock.Store(1000)
				w.drawSettings(t)
				w.set.DeliveryLimit = rapid.SampledFrom([]int64{None, 0, 2}).Draw(t, "delivery limit")
				w.start([2]*block.Recovered{})
				acts := map[string]func(*rapid.T){
					"":          func(*rapid.T) { w.check() },
					"publish":   w.doPublish,
					"publish2":  w.doPublish,
					"consume":   w.doConsume,
					"cancel":    w.doCancel,
					"get":       w.doGet,
					"settle":    w.doSettle,
					"settle2":   w.doSettle,
					"advance":   w.doAdvance,
					"configure": w.doConfigure,
					"commit":    w.doCommit,
					"commit2":   w.doCommit,
					"flush":     func(*rapid.T) { w.flush() },
					"trim":      func(*rapid.T) { w.mem.Trim() },
					"bitmaps": func(*rapid.T) {
						for _, q := range w.q {
							q.call(q.log.flushAcked)
						}
					},
				}
				if v.crash {
					acts["crash"] = w.doCrash
				}
				if v.transfer {
					acts["transfer"] = w.doTransfer
				}
				t.Repeat(acts)
				w.drain(t)
			})
		})
	}
}
