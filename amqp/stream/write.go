package stream

import (
	"math"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/invariant"
)

// write is a block on its way to the log. Publications join it until the log claims it.
type write struct {
	s  *Stream
	op block.Op

	mu      sync.Mutex // guards the rest until claimed is set; taken after Stream.mu
	claimed bool
	addition
	waiting []*queue.Publication
}

// addition is what is appended to the log.
type addition struct {
	records, tail []byte // see block.Block
	offsets       uint64
	states        []*block.Op
}

// Publish implements queue.Handle.
func (s *Stream) Publish(p *queue.Publication) {
	if p.Flow != nil {
		p.Flow.Behind(false)
	}
	if err := s.locked(func() error { return s.publish(p) }); err != nil {
		go refuse(p, err) // the caller may hold locks that the answer needs
	}
}

// unpark publishes the parked publications, or refuses them if the engine has ended. mu is held.
func (s *Stream) unpark() {
	parked := s.parked
	s.parked = nil
	for _, p := range parked {
		err := s.ended
		if err == nil {
			err = s.publish(p)
		}
		if err != nil {
			go refuse(p, err)
		}
	}
}

// refuse answers a publication that is not known to be stored. A deleted stream confirms, as a
// queue does, unless the messages are numbered: their sender then decides.
func refuse(p *queue.Publication, why error) {
	if why == queue.ErrGone && p.Origin == nil {
		p.Answer(nil)
	} else {
		p.Answer(queue.ErrUnavailable)
	}
}

// publish submits the part of p that is no duplicate. mu is held.
func (s *Stream) publish(p *queue.Publication) error {
	if s.settings.Frozen {
		s.parked = append(s.parked, p)
		return nil
	}
	if s.mayOwe {
		s.submitOwedGaps()
	}
	a := addition{records: p.Block.Records, tail: p.Block.Tail}
	if p.Origin != nil {
		repeated, state := s.senders.Take(p.Origin, p.Block.Count, s.opts.Log, s.opts.ID)
		if state == nil {
			return queue.ErrUnavailable
		}
		a.records, a.states = a.records[lenOf(a.records, repeated):], []*block.Op{state}
	}
	now := max(s.time, s.opts.Clock.Now())
	s.prepare(&a, now)
	switch {
	case a.offsets == 0: // duplicates are confirmed once their originals are committed
		s.opts.Log.Submit(&block.Op{Kind: block.OpBarrier, Queue: s.opts.ID, Owner: &write{s: s, waiting: []*queue.Publication{p}}})
	case a.offsets > math.MaxUint32:
		go p.Answer(Refusal("too many messages in one block"))
	case s.open != nil && s.time == now && s.open.join(a, p):
		s.next += a.offsets
	default:
		s.submit(a, now, p)
	}
	return nil
}

// lenOf returns the bytes that the first n records take in records.
func lenOf(records []byte, n int) (pos int) {
	for range n {
		pos += block.RecordLen(records[pos:])
	}
	return min(pos, len(records)) // a body may be apart
}

// prepare dates the records of a, drops what named publishers repeat, and counts the offsets. mu is
// held.
func (s *Stream) prepare(a *addition, now int64) {
	for pos := 0; pos < len(a.records); {
		b := a.records[pos:]
		n := lenOf(b, 1)
		block.SetDeadline(b, 0)
		block.ShiftTimes(b, now-block.ArrivedOf(b))
		span, _, named := measure(b)
		if named {
			if kept, changed := s.deduplicate(a, b, now); changed {
				a.records, a.tail = slices.Replace(a.records, pos, pos+n, kept...), nil
				if n, span = len(kept), Span(kept); n == 0 {
					continue
				}
			}
		}
		pos += n
		a.offsets += span
	}
}

// deduplicate advances the publisher of the packed record at the start of b. If the record has
// duplicates, kept replaces it, and may be empty. mu is held.
func (s *Stream) deduplicate(a *addition, b []byte, now int64) (kept []byte, changed bool) {
	var r block.Record
	if _, err := block.Parse(b, a.tail, &r); err != nil {
		s.logError("a published message is damaged", err)
		return nil, true
	}
	p, _ := ParsePacked(&r)
	n, known := s.publisher(p.Reference)
	eachFresh := func(visit func(Entry)) (last uint64) {
		last, any := n.Value, known
		for e := range p.All() {
			if !any || e.ID > last {
				last, any = e.ID, true
				visit(e)
			}
		}
		return last
	}
	fresh := 0
	last := eachFresh(func(Entry) { fresh++ })
	if 0 < fresh && fresh < p.Entries {
		k := Packer{Reference: n.Name}
		eachFresh(k.Add)
		kept = k.encode(r)
	}
	n.Value, n.Time = last, now
	a.setState(n.op(s.opts.ID))
	return kept, fresh < p.Entries
}

// setState adds op to the states, in place of an earlier value.
func (a *addition) setState(op *block.Op) {
	a.states = append(slices.DeleteFunc(a.states, func(o *block.Op) bool { return o.Desc.Base == op.Desc.Base }), op)
}

// submit appends a block. It takes ownership of a. mu is held.
func (s *Stream) submit(a addition, time int64, waiting ...*queue.Publication) {
	w := &write{s: s, addition: a, waiting: waiting}
	w.op = block.Op{Kind: block.OpAppend, Queue: s.opts.ID, Time: time, Owner: w,
		Desc: block.Desc{Base: s.next, Size: uint32(len(a.records) + len(a.tail))}}
	s.open, s.time = w, time
	s.next += a.offsets
	s.opts.Log.Submit(&w.op)
}

// join adds a to the block, if that is still possible.
func (w *write) join(a addition, p *queue.Publication) bool {
	// A packed record of this many messages is worth a block, and queue.AtLast then finds its start.
	const wholeBatch = 32
	if p.Block.Count == 1 && a.offsets >= wholeBatch {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.claimed || w.tail != nil || a.tail != nil || len(w.records)+len(a.records) > block.TargetLen ||
		w.offsets+a.offsets > math.MaxUint32 {
		return false
	}
	w.records = append(block.Grow(w.records, len(a.records)), a.records...)
	block.PutArena(a.records)
	w.offsets += a.offsets
	for _, op := range a.states {
		w.setState(op)
	}
	w.waiting = append(w.waiting, p)
	return true
}

// Claim implements block.OpOwner.
func (w *write) Claim(op *block.Op) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.claimed = true
	op.Records, op.Tail, op.With = w.records, w.tail, w.states
	op.Desc.Count, op.Desc.Size = uint32(w.offsets), uint32(len(w.records)+len(w.tail))
	return true
}

// Done implements block.OpOwner.
func (w *write) Done(_ *block.Op, err error) {
	if err != nil {
		go w.failed() // Submit may be the caller, with Stream.mu held
		return
	}
	if w.offsets > 0 {
		w.s.committed(w)
	}
	for _, p := range w.waiting {
		p.Answer(nil)
	}
}

// failed ends the engine, because its offsets and sequences are ahead of the log.
func (w *write) failed() {
	w.s.end(queue.ErrUnavailable, false)
	for _, p := range w.waiting {
		refuse(p, w.s.ended)
	}
}

// committed shows a block to the readers.
func (s *Stream) committed(w *write) {
	s.meter.published.Add(w.offsets)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == w {
		s.open = nil
	}
	if s.refresh(); invariant.Checking {
		s.checkCommitted(w)
	}
	s.readable = w.op.Desc.Base + w.offsets
	var buffer *block.Buffer
	if w.tail != nil {
		buffer = w.waiting[0].Buffer
	}
	if s.consumers > 0 {
		b := block.StreamBlock{First: w.op.Desc.Base, Count: uint32(w.offsets), Time: w.op.Time, Records: w.records}
		s.opts.Cache.add(s, &extent{blocks: []block.StreamBlock{b}, tail: w.tail, buffer: buffer, size: cap(w.records) + cap(w.tail)})
	} else {
		block.PutArena(w.records)
	}
	buffer.Done()
	s.grown.Wake()
}

// barrier is a block.OpOwner that sends the result of an op on a channel.
type barrier chan error

// Claim implements block.OpOwner.
func (b barrier) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner.
func (b barrier) Done(_ *block.Op, err error) { b <- err }

// commit calls fn with mu held, and waits until all that was submitted by then is committed.
func (s *Stream) commit(fn func() error) error {
	if err := s.locked(fn); err != nil {
		return err
	}
	result := make(barrier, 1)
	s.opts.Log.Submit(&block.Op{Kind: block.OpBarrier, Queue: s.opts.ID, Owner: result})
	select {
	case err := <-result:
		if err != nil {
			s.end(queue.ErrUnavailable, false)
		}
	case <-s.done:
	}
	return s.locked(func() error { s.refresh(); return nil })
}
