package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
)

const (
	// maxEntry is the length from which an entry takes nothing more. It was measured together with maxProposals, see docs/performance.md.
	maxEntry = 496 << 10
	// maxPart is the length of the parts that a larger block goes in.
	maxPart = 256 << 10
	// maxProposals is how many entries are on their way at once. What comes meanwhile shares an entry, and so a sync on each member.
	maxProposals = 3
	// pipelineBytes must be ready for an entry to follow one that is in flight. Less waits for that
	// entry's commit, because a small entry costs as much as a large one.
	pipelineBytes = 64 << 10
	// lazyPause is how long lazy operations wait for company.
	lazyPause = 100 * time.Millisecond
	// untilWoken is a wait that a submission or a commit ends.
	untilWoken = time.Hour
)

// proposer makes entries of what the queues of a reign have ready, on a goroutine of its own.
type proposer struct {
	r       *LeaderLog
	entry   encoder
	number  uint64      // of the entry at hand
	length  int         // of the one before, in bytes
	ops     []*block.Op // that end in it
	pending []*block.Op // submitted, not looked at
	urgent  bool        // one of them does not wait for company
	since   time.Time   // when they began to come
	sent    chan proposal
	slots   chan struct{} // has one for each entry on its way
	held    atomic.Bool   // operations may be waiting for a commit
}

// proposal is an entry on its way. Without a future it is operations that are done when those before are, or that come too late.
type proposal struct {
	future raft.ApplyFuture
	ops    []*block.Op
	late   bool
}

func newProposer(r *LeaderLog) *proposer {
	p := &proposer{r: r, sent: make(chan proposal, 2*maxProposals), slots: make(chan struct{}, maxProposals)}
	p.begin()
	return p
}

// run proposes until the reign is over.
func (p *proposer) run() {
	p.r.g.background.Go(p.answer)
	defer close(p.sent)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for over := false; !over; {
		p.collect()
		p.held.Store(p.urgent && len(p.pending) > 0) // before due looks at the slots
		wait := p.due(time.Now())
		select {
		case <-p.r.done:
			over = true
			continue
		default:
		}
		if wait <= 0 {
			p.build()
			continue
		}
		if wait != untilWoken {
			timer.Reset(wait)
		}
		select {
		case <-p.r.wake:
		case <-timer.C:
		case <-p.r.done:
		}
	}
	p.collect()
	p.sent <- proposal{ops: claim(p.pending), late: true} // behind those on their way
}

func (p *proposer) collect() {
	for _, op := range p.r.take() {
		if len(p.pending) == 0 {
			p.urgent, p.since = false, time.Now()
		}
		p.urgent = p.urgent || !op.Lazy
		p.pending = append(p.pending, op)
	}
}

// due returns how long the next entry has to wait.
func (p *proposer) due(now time.Time) time.Duration {
	switch {
	case len(p.pending) == 0:
		return untilWoken
	case !p.urgent:
		return lazyPause - now.Sub(p.since)
	case len(p.slots) == 0:
		return 0
	}
	ready := 0
	for _, op := range p.pending {
		if ready += int(op.Desc.Size); ready >= pipelineBytes {
			return 0
		}
	}
	return untilWoken
}

// claim returns those ops that their owners still want.
func claim(ops []*block.Op) (claimed []*block.Op) {
	for _, op := range ops {
		if op.Owner == nil || op.Owner.Claim(op) {
			claimed = append(claimed, op)
		}
	}
	return claimed
}

// build makes one entry of the first pending operations, or several if there is a large block.
func (p *proposer) build() {
	p.slots <- struct{}{} // first: meanwhile blocks grow
	p.collect()
	p.entry.buf = slices.Grow(p.entry.buf, p.expected())
	for len(p.pending) > 0 && len(p.entry.buf) < maxEntry {
		op := p.pending[0]
		if len(p.ops) > 0 && len(p.entry.buf)+int(op.Desc.Size) > maxEntry {
			break
		}
		p.pending[0] = nil
		if p.pending = p.pending[1:]; op.Owner != nil && !op.Owner.Claim(op) {
			continue
		}
		p.add(op)
	}
	if len(p.pending) == 0 {
		p.pending = nil
	}
	p.send()
}

// opOverhead is about how many bytes an operation takes in an entry beside its records, with the state that goes with it.
const opOverhead = 64

// expected returns about how long the next entry will be. Blocks may have grown since they were submitted, so it is no less than the last one.
func (p *proposer) expected() (n int) {
	for _, op := range p.pending {
		if n += opOverhead + int(op.Desc.Size); n >= maxEntry {
			break
		}
	}
	return min(max(n, p.length), maxEntry) + 1<<10
}

func (p *proposer) add(op *block.Op) {
	records, tail := op.Records, op.Tail
	if op.Kind == block.OpPut && len(records)+len(tail) > maxPart {
		if len(p.entry.buf) > headerLen {
			p.next()
		}
		for len(records)+len(tail) > maxPart {
			var part [2][]byte
			part[0], records = cut(records, maxPart)
			part[1], tail = cut(tail, maxPart-len(part[0]))
			p.entry.op(opPart, op.Queue)
			p.entry.data(part[:]...)
			p.next()
		}
	}
	p.entry.encode(op, records, tail)
	p.ops = append(p.ops, op)
}

func cut(b []byte, n int) (first, rest []byte) {
	n = min(n, len(b))
	return b[:n], b[n:]
}

// next sends the entry at hand and begins another one.
func (p *proposer) next() {
	p.send()
	p.slots <- struct{}{}
}

func (p *proposer) begin() {
	p.number++
	p.length = len(p.entry.buf)
	p.entry = encoder{buf: make([]byte, 0, headerLen)} // Raft keeps the last one
	p.entry.begin(header{term: p.r.term, epoch: p.r.id, number: p.number, time: p.r.g.opts.Now()})
}

// send proposes the entry at hand.
func (p *proposer) send() {
	ops := p.ops
	p.ops = nil
	if len(p.entry.buf) == headerLen { // barriers alone
		if <-p.slots; len(ops) > 0 {
			p.sent <- proposal{ops: ops}
		}
		return
	}
	if p.confirmEarly(ops) {
		ops = nil
	}
	p.sent <- proposal{future: p.r.g.raft.Apply(p.entry.buf, 0), ops: ops}
	p.begin()
}

// answer tells the owners of operations what became of them, in order. The first entry that fails ends the reign: those behind it do not count.
func (p *proposer) answer() {
	var err error
	for s := range p.sent {
		if s.future != nil {
			if failure := s.future.Error(); failure != nil || s.future.Response() != true {
				err = ErrSteppedDown
				p.r.g.stepDown(p.r)
			}
			if <-p.slots; p.held.Load() {
				p.r.wakeProposer()
			}
		}
		if s.late {
			err = ErrSteppedDown
		}
		for _, op := range s.ops {
			finish(op, err)
		}
	}
}
