package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// maxEntry is the size at which an entry is full. It was tuned together with maxProposals. With
	// 1 KiB messages and a confirm window of 1,000, three entries of 496 KiB are 10% faster than
	// four of 256 KiB (60 pairs of runs). With 16-byte messages they are equal, and with a window
	// of 200 they are 5% slower, which is within the noise (30 pairs each).
	maxEntry = 496 << 10
	// maxPart is the size of the parts into which a larger block is split.
	maxPart = 256 << 10
	// maxProposals bounds the entries in flight. Operations that arrive meanwhile share the next
	// entry, and thus one sync on each member.
	maxProposals = 3
	// pipelineBytes must be ready for an entry to follow one that is in flight. Less waits for that
	// entry's commit, because a small entry costs as much as a large one.
	pipelineBytes = 64 << 10
	// lazyPause is how long lazy operations wait to share an entry with an urgent one.
	lazyPause = 100 * time.Millisecond
	// untilWoken is a wait that a submission or a commit ends.
	untilWoken = time.Hour
)

// proposer packs the operations submitted to a LeaderLog into Raft entries. The goroutine of run
// owns its fields, and shares only sent, slots and held with that of answer.
type proposer struct {
	r       *LeaderLog
	entry   encoder
	number  uint64      // sequence number of entry
	length  int         // size of the previous entry in bytes
	ops     []*block.Op // operations that complete with entry
	pending []*block.Op // collected, not yet encoded
	urgent  bool        // a pending operation is not lazy
	since   time.Time   // when pending became non-empty
	sent    chan proposal
	slots   chan struct{} // semaphore: one token per entry in flight
	held    atomic.Bool   // operations may be waiting for a commit
}

// proposal is an entry in flight. If future is nil, ops need no entry and complete after the
// earlier proposals; if late is set too, they fail because the epoch has ended.
type proposal struct {
	future raft.ApplyFuture
	ops    []*block.Op
	late   bool
	at     time.Time // when the entry was proposed
}

func newProposer(r *LeaderLog) *proposer {
	p := &proposer{r: r, sent: make(chan proposal, 2*maxProposals), slots: make(chan struct{}, maxProposals)}
	p.begin()
	return p
}

// run proposes entries until the epoch ends.
func (p *proposer) run() {
	p.r.g.background.Go(p.answer)
	defer close(p.sent)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for over := false; !over; {
		p.collect()
		p.held.Store(p.urgent && len(p.pending) > 0) // before due looks at the slots
		wait := p.due(time.Now())
		if tasks.Closed(p.r.done) {
			over = true
			continue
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
	p.sent <- proposal{ops: claim(p.pending), late: true} // answered after those in flight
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

// due returns how long the next entry must wait. No timer delays a confirm: an urgent operation is
// proposed at once if nothing is in flight, and batches form only while a commit is running.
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
	p.slots <- struct{}{} // first, so that blocks can grow during the wait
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

// opOverhead estimates the encoded size of an operation and its state value, without records.
const opOverhead = 64

// expected estimates the size of the next entry. Blocks may have grown since they were submitted,
// so the estimate is at least the size of the previous entry.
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
	if (op.Kind == block.OpPut || op.Kind == block.OpAppend) && len(records)+len(tail) > maxPart {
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

// next proposes the current entry and acquires a slot for another.
func (p *proposer) next() {
	p.send()
	p.slots <- struct{}{}
}

func (p *proposer) begin() {
	p.number++
	p.length = len(p.entry.buf)
	p.entry = encoder{buf: make([]byte, 0, headerLen)} // Raft retains the previous buffer
	p.entry.begin(header{term: p.r.term, epoch: p.r.id, number: p.number, time: p.r.g.opts.Now()})
}

// send proposes the current entry.
func (p *proposer) send() {
	ops := p.ops
	p.ops = nil
	if len(p.entry.buf) == headerLen { // only barriers
		if <-p.slots; len(ops) > 0 {
			p.sent <- proposal{ops: ops}
		}
		return
	}
	if planted.On(planted.CommitEarly) {
		for _, op := range ops {
			finish(op, nil)
		}
		ops = nil
	}
	p.sent <- proposal{at: time.Now(), future: p.r.g.raft.Apply(p.entry.buf, 0), ops: ops}
	p.begin()
}

// answer reports results to the owners of operations, in submission order. The first failed entry
// ends the epoch, because members ignore all entries after a gap.
func (p *proposer) answer() {
	var err error
	for s := range p.sent {
		if s.future != nil {
			if failure := s.future.Error(); failure != nil || s.future.Response() != true {
				err = ErrSteppedDown
				p.r.g.stepDown(p.r)
			} else {
				p.r.g.latency.Store(int64(time.Since(s.at)))
			}
			if <-p.slots; p.held.Load() {
				tasks.Signal(p.r.wake)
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
