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
	// maxEntry is the size at which an entry is full. With 1 KiB messages and a confirm window of
	// 1,000, it is 10% faster than 256 KiB.
	maxEntry = 496 << 10
	// maxPart is the size of the parts into which a larger block is split.
	maxPart = 256 << 10
	// lazyPause is how long lazy operations wait to share an entry with an urgent one.
	lazyPause = 100 * time.Millisecond
)

// proposer packs the operations submitted to a LeaderLog into Raft entries. The goroutine of run
// owns its fields, and shares only sent, flight and held with that of answer.
type proposer struct {
	r       *LeaderLog
	entry   encoder
	bodies  bodies      // in entry
	number  uint64      // sequence number of entry
	ops     []*block.Op // operations that complete with entry
	pending []*block.Op // collected, not yet encoded
	sent    chan proposal
	flight  flight
	timer   *time.Timer // wakes run when the next entry has gathered long enough
	held    atomic.Bool // operations may be waiting for a commit
}

// proposal is an entry in flight. If future is nil, ops need no entry and complete after the
// earlier proposals; if late is set too, they fail because the epoch has ended.
type proposal struct {
	future raft.ApplyFuture
	ops    []*block.Op
	late   bool
	flying
}

func newProposer(r *LeaderLog) *proposer {
	p := &proposer{r: r, bodies: bodies{}, sent: make(chan proposal, 2*maxProposals)}
	p.flight.limit = flightLimit(r.g.opts.Budget)
	p.timer = time.AfterFunc(time.Hour, func() { tasks.Signal(r.wake) })
	p.timer.Stop()
	p.begin()
	return p
}

// run proposes entries until the epoch ends.
func (p *proposer) run() {
	p.r.g.background.Go(p.answer)
	defer close(p.sent)
	defer p.timer.Stop()
	for !tasks.Closed(p.r.done) {
		if p.due() {
			p.build()
		} else {
			tasks.Await(p.r.wake, p.r.done)
		}
	}
	p.collect()
	p.sent <- proposal{ops: claim(p.pending), late: true} // answered after those in flight
}

func (p *proposer) collect() {
	if ops := p.r.take(); len(p.pending) == 0 {
		p.pending = ops
	} else {
		p.pending = append(p.pending, ops...)
	}
}

// due reports whether to build the next entry now. If an urgent operation has to wait, a commit or
// the timer wakes the proposer. It is proposed at once if nothing is in flight.
func (p *proposer) due() bool {
	urgent, ready := p.r.waiting()
	for i := 0; i < len(p.pending) && ready < maxEntry; i++ {
		ready += int(p.pending[i].Desc.Size)
	}
	urgent = urgent || len(p.pending) > 0
	p.held.Store(urgent) // before the look at the flight
	if !urgent || p.flight.full() {
		return false
	}
	if wait := p.flight.wait(time.Now(), p.r.g.member.lag.SyncTime()); wait > 0 && ready < maxEntry {
		p.timer.Reset(wait)
		return false
	}
	p.timer.Stop()
	return true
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
	p.collect()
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

func (p *proposer) add(op *block.Op) {
	p.r.g.noteCopies(op)
	if worthSharing(op) {
		p.bodies.put(&p.entry, op, p.r.g.opts.SharesBodies)
		p.ops = append(p.ops, op)
		return
	}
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

// next proposes the current entry, and waits until there is room for another. held is set.
func (p *proposer) next() {
	p.send()
	for p.flight.full() {
		<-p.r.wake
	}
}

func (p *proposer) begin() {
	p.number++
	clear(p.bodies)
	p.entry.begin(header{term: p.r.term, epoch: p.r.id, number: p.number, time: p.r.g.opts.Now()})
}

// send proposes the current entry.
func (p *proposer) send() {
	ops := p.ops
	p.ops = nil
	if len(p.entry.buf) == headerLen { // only barriers
		if len(ops) > 0 {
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
	// Raft retains the data. A copy costs no more than clearing a new buffer of a guessed size.
	data := slices.Clone(p.entry.buf)
	p.sent <- proposal{flying: p.flight.add(len(data), time.Now()), future: p.r.g.raft.Apply(data, 0), ops: ops}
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
			p.flight.remove(s.flying, time.Now())
			if p.held.Load() {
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
