package frontend

import (
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/queue"
)

// DeliveryStats count what clients have taken from queues of one type. A consumer counts for the
// type that its queue had when it began.
type DeliveryStats struct {
	DeliveredManualAck, DeliveredAutoAck uint64 // to consumers
	GotManualAck, GotAutoAck, GetEmpty   uint64 // answers to basic.get
	Redelivered                          uint64 // of both, messages with redelivered set
	Acknowledged                         uint64
}

// plus returns the sum of d and o.
func (d DeliveryStats) plus(o DeliveryStats) DeliveryStats {
	return DeliveryStats{
		d.DeliveredManualAck + o.DeliveredManualAck, d.DeliveredAutoAck + o.DeliveredAutoAck,
		d.GotManualAck + o.GotManualAck, d.GotAutoAck + o.GotAutoAck, d.GetEmpty + o.GetEmpty,
		d.Redelivered + o.Redelivered, d.Acknowledged + o.Acknowledged,
	}
}

// deliveryStats are the counters behind DeliveryStats. Queue runners count deliveries and readers
// count acknowledgements, so the two do not share a cache line.
type deliveryStats struct {
	deliveredManual, deliveredAuto atomic.Uint64
	gotManual, gotAuto, getEmpty   atomic.Uint64
	redelivered                    atomic.Uint64
	_                              [64]byte
	acknowledged                   atomic.Uint64
	_                              [64]byte
}

func (s *deliveryStats) load() DeliveryStats {
	return DeliveryStats{
		DeliveredManualAck: s.deliveredManual.Load(), DeliveredAutoAck: s.deliveredAuto.Load(),
		GotManualAck: s.gotManual.Load(), GotAutoAck: s.gotAuto.Load(), GetEmpty: s.getEmpty.Load(),
		Redelivered: s.redelivered.Load(), Acknowledged: s.acknowledged.Load(),
	}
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

// settled counts acknowledged messages by the type of their queue, and rejected ones.
func (s *stats) settled(classic, quorum, rejected uint64) {
	if classic > 0 {
		s.classic.acknowledged.Add(classic)
	}
	if quorum > 0 {
		s.quorum.acknowledged.Add(quorum)
	}
	if rejected > 0 {
		s.rejected.Add(rejected)
	}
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

// delivered counts n messages that were delivered to a consumer, again of them redelivered.
func (s *deliveryStats) delivered(n, again int, noAck bool) {
	if noAck {
		s.deliveredAuto.Add(uint64(n))
	} else {
		s.deliveredManual.Add(uint64(n))
	}
	if again > 0 {
		s.redelivered.Add(uint64(again))
	}
}

// got counts a message that answers basic.get.
func (s *deliveryStats) got(noAck, again bool) {
	if noAck {
		s.gotAuto.Add(1)
	} else {
		s.gotManual.Add(1)
	}
	if again {
		s.redelivered.Add(1)
	}
}
