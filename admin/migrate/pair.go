package migrate

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/contain"
)

const (
	// restPause is the pause of a pair that has found no work, or has failed.
	restPause = time.Second
	// pollLease is how long an empty basic.get counts as a consumer.
	pollLease = 30 * time.Second
)

// pair is the two queues of one name.
type pair struct {
	r *runner
	name
	number int              // see connKey.number
	moved  [2]atomic.Uint64 // messages that have left each side

	// The pair's goroutine owns these.
	largest       int64     // bytes of the largest body so far
	heldAbove     int64     // with expiring: the ready count at which the held messages have expired
	misses        int       // second readings in a row that have moved nothing
	pulled        time.Time // when the last transfer from RabbitMQ ended
	sawExpiration bool      // in a message at RabbitMQ
	ownConns      []connKey
	readMode
	kinds
	streamReading

	sizeEstimates [2]sizeEstimate // each belongs to the goroutine that reads its side
	forwarders    [2]*forwarder   // the last that each goroutine has opened under guard

	mu    sync.Mutex
	state pairState
}

// pairState is what the runner and a pair's goroutines share. Arrays are indexed by side.
type pairState struct {
	queues   [2]*queueInfo // nil where the queue is missing
	polled   [2]time.Time  // when an application last found the queue empty with basic.get
	attached [2]bool       // the migration consumes the queue
	pinned   bool          // it has a further consumer at RabbitMQ; see transfer.pin
	fetching [2]bool       // the migration takes its messages without a consumer
	caughtUp [2]bool       // all messages of the stream are copied
	unread   [2]bool       // nobody is left to read copies of the stream at this side
	expiring bool          // the first messages wait to expire and be dead-lettered
	stopped  bool          // by a panic, for the rest of the run
	withheld string        // why the messages stay at RabbitMQ, or ""; see hold.go
	limitUse limitUse

	publishers publishers

	// A stream has a goroutine for each side. Other pairs have one, at index 0.
	working  [2]bool
	restsTo  [2]time.Time
	problems [2]error
	sinks    [2]link.Sink
}

func (p *pair) look() pairState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

func (p *pair) change(f func(*pairState)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(&p.state)
}

func (p *pair) busy() bool { return p.look().working != [2]bool{} }

func (p *pair) connKey(at side) connKey { return connKey{side: at, vhost: p.VHost, number: p.number} }

func (p *pair) update(queues [2]*queueInfo) {
	p.change(func(s *pairState) {
		for at, q := range queues {
			if old := s.queues[at]; q != nil && old != nil && old.counted && q.emptyGets > old.emptyGets {
				s.polled[at] = time.Now()
			}
		}
		s.queues = queues
	})
}

func (s *pairState) complete() bool { return s.queues[there] != nil && s.queues[here] != nil }

// releases reports whether messages may leave a side.
func (s *pairState) releases(from side) bool { return from == here || s.withheld == "" }

// own returns the number of the migration's consumers at one side.
func (s *pairState) own(at side) (n int64) {
	if s.attached[at] {
		n++
	}
	if s.pinned && at == there {
		n++
	}
	return n
}

// retries asks both queues, because RabbitMQ reports the policies of a new queue late.
func (s *pairState) retries() bool {
	return s.complete() && !s.worked() && (s.queues[there].retries() || s.queues[here].retries())
}

// worked reports whether applications take messages from a complete pair. These then wait for a worker,
// and not for their expiry.
func (s *pairState) worked() bool {
	return s.queues[there].worked || s.queues[here].worked || !s.polled[there].IsZero() || !s.polled[here].IsZero()
}

// moveDecision says from which side a pair moves messages, and how.
type moveDecision struct {
	from side
	// drain moves all messages. Otherwise the destination gets only a few windows ahead.
	drain bool
	// unasked means that the destination has no consumer.
	unasked bool
}

// choose decides where the messages of a complete pair go, given the applications' consumers.
func (s *pairState) choose(sp *spec, consumers [2]int64) (c moveDecision, ok bool) {
	for _, at := range sides {
		if q, other := s.queues[at], s.queues[at.other()]; q.private() || other.standIn() {
			return moveDecision{from: at.other()}, q.private() && other.standIn()
		}
	}
	wants := func(at side) bool {
		// The applications still run on the way back, whereas a finish or an abort comes after their move.
		polls := time.Since(s.polled[at]) < pollLease && (!sp.ending() || sp.Back)
		return consumers[at] != 0 || polls
	}
	switch old := sp.leaving(); {
	case wants(old.other()):
		return moveDecision{from: old, drain: sp.ending()}, true
	case wants(old) && !sp.IgnoreIdleClients:
		return moveDecision{from: old.other()}, true
	default:
		return moveDecision{from: old, drain: true, unasked: true}, sp.ending() && (sp.RestartDelays || !s.retries())
	}
}

// waits reports whether a transfer stays attached to an empty queue. That spares a consumer here
// the wait for the next survey, and an auto-delete queue lives as long as its counterpart.
func (s *pairState) waits(c moveDecision) bool {
	q := s.queues[c.from]
	return !c.unasked && (c.from == there || q.AutoDelete || q.standIn())
}

// wake starts the pair's goroutines if the surveys suggest work.
func (p *pair) wake(ctx context.Context) {
	s, sp := p.look(), p.r.spec
	switch {
	case !s.complete():
	case s.queues[there].stream():
		p.wakeStream(ctx)
		return
	default:
		c, ok := s.choose(sp, [2]int64{s.queues[there].consumers, s.queues[here].consumers})
		left, remote := s.queues[sp.leaving()], s.queues[there]
		// The statistics may not show a consumer at RabbitMQ yet. Asking would renew a lease, though.
		stranded := s.queues[here].ready > 0 && s.queues[here].consumers == 0 && !remote.expires
		if ok && (s.waits(c) || s.queues[c.from].ready > 0) || stranded || sp.ending() && (left.ready > 0 || left.hearsay) {
			p.spawn(ctx, 0, func() (bool, error) { return p.step(ctx) })
			return
		}
	}
	if !p.busy() {
		p.change(func(s *pairState) { s.problems = [2]error{} })
	}
}

// spawn repeats step in a goroutine while it returns true, unless that goroutine runs or rests.
func (p *pair) spawn(ctx context.Context, i side, step func() (again bool, err error)) {
	if s := p.look(); s.stopped || s.working[i] || time.Now().Before(s.restsTo[i]) {
		return
	}
	p.change(func(s *pairState) { s.working[i] = true })
	p.r.workers.Go(func() {
		var worked bool
		err := p.guard(i, func() error {
			again, err := step()
			for worked = again; again && err == nil && ctx.Err() == nil; {
				again, err = step()
			}
			return err
		})
		if i == there && !p.look().stopped { // a panic may have left a consumer
			p.leaveRabbit()
		}
		p.change(func(s *pairState) {
			if s.working[i] = false; ctx.Err() != nil {
				return
			}
			if s.problems[i] = err; err != nil || !worked {
				s.restsTo[i] = time.Now().Add(restPause)
			}
		})
	})
}

// guard runs the work of goroutine i. A panic stops the pair, because each further attempt would count
// against the delivery limit of the same messages.
func (p *pair) guard(i side, work func() error) (err error) {
	defer func() { p.forwarders[i] = nil }()
	if contain.Run(contain.Link, func() { err = work() }) == nil {
		return err
	}
	p.change(func(s *pairState) { s.stopped = true })
	if c := p.forwarders[i]; c != nil {
		_ = contain.Run(contain.Link, func() { // it logs a panic
			c.closeSink()
			// An auto-delete queue would go with its consumer.
			if q := p.look().queues[c.from]; q == nil || !q.AutoDelete {
				c.detach()
			}
		})
	}
	return contain.ErrInternal
}
