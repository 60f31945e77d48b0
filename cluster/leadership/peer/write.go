package peer

import (
	"fmt"
	"sync"

	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// operationWriter encodes and sends queued operations. mu guards it.
type operationWriter struct {
	s      *clientLink
	mu     sync.Mutex
	seq    interleaver[*peerv1.Operation]
	bodies sentBodies
	id     uint64 // last id assigned to a publication

	list      []queuedOperation // taken from the link; list[at:] is not encoded yet
	at        int
	crediting []*remoteConsumer // taken from the link

	// The frame under construction.
	ops    []keyedOp
	drafts []*draft
	// each proxy's last operation, while others can be merged into it
	last  map[*remoteQueue]lastOp
	out   []*peerv1.Operation
	whole [][]byte // the records of the drafts before packing
}

type keyedOp struct {
	op   *peerv1.Operation
	key  uint64
	size int
}

// lastOp is either a draft or a settlement.
type lastOp struct {
	draft  *draft
	settle *peerv1.Settle
}

func newOperationWriter(s *clientLink) *operationWriter {
	w := &operationWriter{s: s, last: make(map[*remoteQueue]lastOp)}
	w.seq.body = func(o *peerv1.Operation) (*[]byte, *bool) {
		switch {
		case o.Publish != nil:
			return &o.Publish.Tail, &o.Publish.TailBefore
		case o.Call != nil:
			return &o.Call.Request, &o.Call.RequestBefore
		case o.Notice != nil && o.Notice.Reply != nil:
			return &o.Notice.Reply.Tail, &o.Notice.Reply.TailBefore
		}
		return nil, nil
	}
	w.seq.chunk = func(c *peerv1.Chunk) *peerv1.Operation { return &peerv1.Operation{Chunk: c} }
	return w
}

// write is the writer's loop. It runs until done is closed or the connection breaks.
func (s *clientLink) write(done <-chan struct{}) error {
	for {
		select {
		case <-done:
			s.writer.mu.Lock()
			s.writer.abort()
			s.writer.mu.Unlock()
			return nil
		case <-s.writes.wake:
		}
		for more := true; more; {
			s.writer.mu.Lock()
			err := s.writer.next(true)
			more = s.writer.more()
			s.writer.mu.Unlock()
			if err != nil {
				return fmt.Errorf("send: %w", err)
			}
		}
	}
}

// writeNow sends what is pending without blocking. It returns false if data is left or another
// goroutine is writing.
func (s *clientLink) writeNow() bool {
	if s.framer.direct == nil || !s.writer.mu.TryLock() {
		return false
	}
	defer s.writer.mu.Unlock()
	if s.writer.more() {
		return false
	}
	return s.writer.next(false) == nil && !s.writer.more()
}

// more reports whether the writer holds unsent data.
func (w *operationWriter) more() bool {
	return w.at < len(w.list) || len(w.seq.late) > 0 || len(w.s.framer.rest) > 0
}

// next sends about batchBytes of the pending operations. An error is final, and fails the
// operations that the writer holds.
func (w *operationWriter) next(wait bool) error {
	w.take()
	w.credit()
	w.encode()
	if !w.register() {
		w.abort()
		return errEnded
	}
	if len(w.ops)+len(w.seq.late) == 0 && w.s.spoke.Load() {
		return w.s.framer.finish() // already sent by another goroutine; no heartbeat is due
	}
	err := w.send(wait)
	if err != nil {
		w.abort()
	}
	return err
}

// keptEntries is the largest capacity at which a list of pending items is reused.
const keptEntries = 4096

// take collects the consumers with credit, and refills list if it is exhausted.
func (w *operationWriter) take() {
	used := w.at == len(w.list)
	next := w.list[:0]
	if used {
		clear(w.list)
		if w.at = 0; cap(next) > keptEntries {
			next = nil
		}
	}
	credits := w.crediting[:0]
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	if used {
		w.list, w.s.pending = w.s.pending, next
		w.s.coalescer.waits = false
	}
	w.crediting, w.s.crediting = w.s.crediting, credits
}

// credit encodes the consumers' credit. Its order does not matter.
func (w *operationWriter) credit() {
	for i, c := range w.crediting {
		c.crediting.Store(false) // before reading the counters, so that no credit is missed
		if op := c.creditTaken(); op != nil {
			w.ops = append(w.ops, keyedOp{op, c.h.id, settleBytes})
		}
		w.crediting[i] = nil
	}
	w.crediting = w.crediting[:0]
}

// abort fails the operations that the writer holds and has not registered.
func (w *operationWriter) abort() {
	for i := range w.drafts {
		if d := w.drafts[i]; d != nil {
			d.sent.refuse()
		}
	}
	for i := w.at; i < len(w.list); i++ {
		w.list[i].fail()
	}
	w.drafts, w.list, w.at = nil, nil, 0
}

// encode turns about batchBytes of list into wire operations.
func (w *operationWriter) encode() {
	size := 0
	for ; w.at < len(w.list) && size < batchBytes; w.at++ {
		e := &w.list[w.at]
		switch {
		case e.pub != nil:
			size += w.publish(e.h, e.pub)
		case e.settle != nil:
			size += w.settle(e)
		default:
			size += w.add(e)
		}
	}
	clear(w.last)
}

func (w *operationWriter) publish(h *remoteQueue, p *queue.Publication) int {
	size := p.Block.Size()
	if h.gone.Load() {
		w.s.arrived(size, false)
		taken(p)
		return 0
	}
	if d := w.last[h].draft; d != nil && d.joins(p) {
		d.join(p)
		w.ops[d.at].size += size
		return size
	}
	w.id++
	d := newDraft(h, w.id, p)
	d.at = len(w.ops)
	w.drafts = append(w.drafts, d)
	w.ops = append(w.ops, keyedOp{d.op, h.id, size})
	w.last[h] = lastOp{draft: d}
	return size
}

// settleBytes estimates the encoded size of a settlement.
const settleBytes = 32

func (w *operationWriter) settle(e *queuedOperation) int {
	if l := w.last[e.h].settle; l != nil && e.id == 0 && l.Consumer == e.consumer && l.Outcome == peerv1.Outcome(e.settle.Outcome) {
		for _, r := range e.settle.Ranges {
			if n := len(l.Ranges); l.Ranges[n-1]+1 == r.First {
				l.Ranges[n-1] = r.Last
			} else {
				l.Ranges = append(l.Ranges, r.First, r.Last)
			}
		}
		return settleBytes
	}
	m := &peerv1.Settle{Queue: e.h.id, Consumer: e.consumer, Outcome: peerv1.Outcome(e.settle.Outcome), Id: e.id,
		Reign: e.h.epoch.Load(), Lazy: e.settle.Lazy,
		Ranges: appendRanges(make([]uint64, 0, 2*len(e.settle.Ranges)), e.settle.Ranges)}
	size := settleBytes + 8*len(m.Ranges)
	w.ops = append(w.ops, keyedOp{&peerv1.Operation{Settle: m}, e.h.id, size})
	l := lastOp{}
	if e.id == 0 && len(m.Ranges) > 0 {
		l.settle = m
	}
	w.last[e.h] = l
	return size
}

func (w *operationWriter) add(e *queuedOperation) int {
	size := settleBytes + len(e.op.Call.GetRequest()) + len(e.op.Call.GetConsume().GetReading())
	if n := e.op.Notice; n != nil {
		size = noticeSize(n)
		w.s.mu.Lock()
		w.s.noticeBytes -= size
		w.s.mu.Unlock()
	}
	if g := e.op.Signal; g != nil && g.Kind == peerv1.SignalKind_SIGNAL_KIND_TOUCH {
		e.h.touched.Store(false)
	}
	if e.h != nil {
		w.last[e.h] = lastOp{}
	}
	w.ops = append(w.ops, keyedOp{e.op, e.key, size})
	return size
}

// register notes the publications as sent. It returns false when the link has ended.
func (w *operationWriter) register() bool {
	s := w.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return false
	}
	for _, d := range w.drafts {
		m := d.op.Publish
		m.Confirm, m.Release = d.sent.confirm, d.sent.release
		if m.Confirm || m.Release {
			s.sent[m.Id] = d.sent
		} else {
			m.Id = 0
		}
	}
	return true
}

func (w *operationWriter) send(wait bool) error {
	for i := range w.ops {
		o := &w.ops[i]
		w.out = w.seq.add(w.out, o.key, o.op, o.size)
		*o = keyedOp{}
	}
	w.ops = w.ops[:0]
	drafts := w.drafts
	w.drafts = w.drafts[:0]
	if len(w.seq.late) > 0 {
		clear(drafts) // deferred operations still use their records, so do not recycle them
		drafts = nil
		w.out = w.seq.round(w.out)
	}
	for _, d := range drafts {
		w.whole = append(w.whole, d.op.Publish.Records)
	}
	m := &peerv1.LinkRequest{Operations: w.out, ClearBodies: w.bodies.expire(w.s.protocol)}
	for _, o := range w.out {
		if p := o.Publish; p != nil && w.s.protocol >= sharingProtocol {
			w.bodies.packPublish(p, w.s.protocol)
		}
	}
	w.s.spoke.Store(true)
	err := w.s.framer.send(m, wait)
	for i, d := range drafts {
		d.op.Publish.Records = w.whole[i]
		d.recycle()
		drafts[i], w.whole[i] = nil, nil
	}
	w.whole = w.whole[:0]
	clear(w.out)
	w.out = w.out[:0]
	return err
}
