package frontend

import (
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
)

// counters are message counts that many goroutines add to. Two of them share no cache line.
type counters struct {
	n [msgstat.Kinds]atomic.Uint64
	_ [64]byte
}

func (c *counters) add(k msgstat.Kind, n uint64) {
	if n > 0 {
		c.n[k].Add(n)
	}
}

func (c *counters) load() (n msgstat.Counts) {
	for k := range n {
		n[k] = c.n[k].Load()
	}
	return n
}

// deliveryStats count what clients have taken from queues of one type. Queue runners count
// deliveries, and readers count acknowledgements.
type deliveryStats struct{ sent, settled counters }

func (s *deliveryStats) load() msgstat.Counts {
	n := s.sent.load()
	n.Add(s.settled.load())
	return n
}

// count counts n events of the queue h for the channel and in s. The caller holds d.mu.
func (d *Deliveries) count(h queue.Handle, s *deliveryStats, k msgstat.Kind, n uint64) {
	d.tally.counts[k] += n
	s.sent.add(k, n)
	d.ch.partners.countQueue(h, k, n)
}

// queueType is the type that a queue had at a basic.get.
type queueType struct {
	id     uint64
	quorum bool
}

// statsOfGet returns the counters for a basic.get, and notes the type for its acknowledgement. It
// asks each time, because a queue can be converted.
func (d *Deliveries) statsOfGet(h queue.Handle) *deliveryStats {
	d.lastGet = queueType{h.ID(), d.c.Access.IsQuorum(h.ID())}
	return d.c.stats.of(d.lastGet.quorum)
}

// settlesQuorum reports whether s counts for quorum queues.
func (d *Deliveries) settlesQuorum(s *queue.Settlement) bool {
	if s.Consumer != nil {
		if c, ok := s.Consumer.Receiver.(*Consumer); ok {
			return c.quorum
		}
	}
	if id := s.Handle.ID(); id != d.lastGet.id {
		return d.c.Access.IsQuorum(id)
	}
	return d.lastGet.quorum
}

// stats returns the counters for the type of c's queue.
func (c *Consumer) stats() *deliveryStats {
	if c.Stream != nil {
		return &c.del.c.stats.stream
	}
	return c.del.c.stats.of(c.quorum)
}

func (s *stats) of(quorum bool) *deliveryStats {
	if quorum {
		return &s.quorum
	}
	return &s.classic
}
