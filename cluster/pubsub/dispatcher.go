package pubsub

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/invariant"
)

// Stats describe the subscribers of one node.
type Stats struct {
	Bytes   int    // memory of the backlogs
	Dropped uint64 // copies of messages that found a backlog full, and were not reliable
	Ended   uint64 // calls of Receiver.End
}

// Stats returns the current stats.
func (h *Hub) Stats() Stats {
	h.dispatcher.mu.Lock()
	defer h.dispatcher.mu.Unlock()
	return h.dispatcher.stats
}

// dispatcher fills the backlogs, and serves them in turn. Workers exist only while there is work.
// The busier they are, the more gathers in each backlog, and the fewer writes a message costs.
type dispatcher struct {
	maxWorkers int
	rules      atomic.Pointer[convert.TopicRules]
	ceiling    int // see backlogCeiling

	mu       sync.Mutex
	ready    []*Subscriber            // have a backlog, and room in their receiver
	laggards map[*Subscriber]struct{} // were full since their backlog was last empty
	workers  int
	deferred []func() // for unlock
	stats    Stats

	matches uint64        // counts the calls of match
	found   []*Subscriber // scratch space of match
}

// unlock releases mu, starts the workers that are needed, and makes the deferred calls.
func (d *dispatcher) unlock() {
	start := min(len(d.ready), d.maxWorkers-d.workers)
	d.workers += start
	calls := d.deferred
	d.deferred = nil
	d.mu.Unlock()
	for range start {
		go d.work()
	}
	for _, f := range calls {
		f()
	}
}

// publish appends the messages of p to the backlogs of their subscribers.
func (d *dispatcher) publish(sp *space, p *queue.Publication) {
	compact(&p.Block)
	whole, h := &parcel{records: p.Block.Records, tail: p.Block.Tail}, &hold{Publication: p, runs: 1}
	var room [block.MaxNameLen]byte
	var first block.Record
	d.mu.Lock()
	for from := 0; from < len(whole.records); {
		n, count, err := alike(whole.records[from:], whole.tail, &first)
		if err != nil {
			invariant.Broken("messages for MQTT subscribers are lost", err)
			break
		}
		if sp.stamp.repeats(&first) {
			from += n
			continue
		}
		topics := d.rules.Load().RecordTopics(room[:0], &first)
		found := d.match(sp, &topics)
		d.spread(found, run{whole, from, from + n, h, convert.MQTTQoS(&first) > 0}, count)
		clear(found)
		from += n
	}
	d.shed()
	h.runs--
	held := h.runs > 0
	if held {
		slowDown(p)
	}
	if p.Inline && len(d.ready) == 1 { // waking a worker would cost more
		d.serve()
	}
	d.unlock()
	if !held {
		confirm(p)
	}
}

// alike parses the first record, and measures the records from there on that have its subscribers.
func alike(records, tail []byte, first *block.Record) (size, count int, err error) {
	size, err = block.Parse(records, tail, first)
	var r block.Record
	alone := convert.MayHaveCopies(first)
	for count = 1; err == nil && !alone && size < len(records); count++ {
		n, err := block.Parse(records[size:], nil, &r)
		if err != nil || r.Flags != first.Flags || len(r.HiddenKeys) > 0 || convert.MayHaveCopies(&r) ||
			!bytes.Equal(r.RoutingKey, first.RoutingKey) || !bytes.Equal(r.Envelope, first.Envelope) {
			break
		}
		size += n
	}
	return min(size, len(records)), count, err
}

// match returns the subscribers of a message, each once.
func (d *dispatcher) match(sp *space, topics *convert.Topics) []*Subscriber {
	d.matches++
	d.found = d.found[:0]
	sp.filters.match(topics, func(a *audience) bool {
		for _, m := range a.members {
			if s := m.subscriber; s.matched == d.matches {
				s.reliable = s.reliable || m.reliable
			} else if !s.ended {
				s.matched, s.reliable = d.matches, m.reliable
				d.found = append(d.found, s)
			}
		}
		return true
	})
	return d.found
}

// spread offers a run to subscribers. Blocked ones share a copy of a short run, which would
// otherwise keep a whole block in memory.
func (d *dispatcher) spread(to []*Subscriber, shared run, count int) {
	var own *parcel
	for _, s := range to {
		r := shared
		if n := r.to - r.from; s.blocked && n < len(r.records)/2 {
			if own == nil {
				own = &parcel{records: bytes.Clone(r.records[r.from:r.to])}
			}
			r.parcel, r.from, r.to = own, 0, n
		}
		r.reliable = r.reliable && s.reliable
		d.offer(s, r, count)
	}
}

func (d *dispatcher) schedule(s *Subscriber) {
	if !s.scheduled && !s.blocked && len(s.runs) > 0 {
		s.scheduled = true
		d.ready = append(d.ready, s)
	}
}

func (d *dispatcher) work() {
	d.mu.Lock()
	defer d.unlock()
	for len(d.ready) > 0 {
		d.serve()
	}
	d.workers--
}

// A subscriber's turn ends after turnRuns runs, or once it has reached turnBytes.
const (
	turnRuns  = 32
	turnBytes = 64 << 10
)

// serve gives the first ready subscriber a turn. mu is held, except while the receiver is called.
func (d *dispatcher) serve() {
	s := d.ready[0]
	d.ready[0], d.ready = nil, d.ready[1:]
	var turn [turnRuns]run
	runs := turn[:copy(turn[:], s.runs)]
	s.woken = false
	d.unlock()
	taken, full := 0, false
	for _, r := range runs {
		rest := s.receiver.Deliver(r.records[r.from:r.to], r.tail)
		taken += r.to - r.from - len(rest)
		if full = len(rest) > 0; full || taken >= turnBytes {
			break
		}
	}
	s.receiver.Flush()
	d.mu.Lock()
	if full && !s.lags {
		s.lags, d.laggards[s] = true, struct{}{}
	}
	d.consume(s, taken)
	if s.scheduled, s.blocked = false, full && !s.woken; full && s.loose {
		d.release(s)
	}
	d.schedule(s)
}
