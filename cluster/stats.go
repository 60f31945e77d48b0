package cluster

import (
	"iter"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/pubsub"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/cluster/routing"
)

// Stats are this node's counters since Open.
type Stats struct {
	QueuesCreated, QueuesDeleted uint64 // excluding queues recovered at startup
	// DeadLettered counts the messages passed to a dead-letter exchange, by reason.
	DeadLettered map[deadletter.Reason]uint64
	// QuorumDeadLettered is the share of quorum queues in DeadLettered.
	QuorumDeadLettered map[deadletter.Reason]uint64
	// AtLeastOnce is the share of that strategy in QuorumDeadLettered.
	AtLeastOnce map[deadletter.Reason]uint64
	// ClassicDiscards and QuorumDiscards are the live counters of each queue type.
	ClassicDiscards, QuorumDiscards *queue.DiscardCounts
	// Subscribers are the clean MQTT sessions.
	Subscribers pubsub.Stats
	Losses      leadership.Losses
	Lost        map[losses.Total]uint64 // see losses.Ledger.Totals
}

// stats holds the counters behind Stats.
type stats struct {
	created, deleted atomic.Uint64
}

// Stats returns the counters.
func (b *Broker) Stats() Stats {
	f := Stats{QueuesCreated: b.stats.created.Load(), QueuesDeleted: b.stats.deleted.Load()}
	f.DeadLettered, f.QuorumDeadLettered, f.AtLeastOnce = b.sender.DeadLetterCounts()
	f.ClassicDiscards, f.QuorumDiscards = b.sender.Discards(false), b.sender.Discards(true)
	f.Subscribers, f.Losses = b.mqtt.hub.Stats(), b.leaders.Losses()
	f.Lost = b.records.losses.Totals()
	return f
}

// LedQueues yields the queues that this node leads, in no order, with the counts that their engines
// last published. It wakes no engine and holds no lock while yielding. It omits the hidden queues
// of exchanges.
func (b *Broker) LedQueues() iter.Seq2[*meta.Queue, queue.Status] {
	return func(yield func(*meta.Queue, queue.Status) bool) {
		for _, e := range b.engines.all() {
			if e.def.Type != meta.TypeStore && !yield(e.def, e.meter().Counters()) {
				return
			}
		}
	}
}

// DelayStores is LedQueues for the stores of delaying exchanges. Status.DeadLetters counts the due
// messages that wait to be sent.
func (b *Broker) DelayStores(yield func(*meta.Queue, queue.Status) bool) {
	for _, e := range b.engines.all() {
		if e.def.Role() != meta.RoleDelay || b.State().QueueByID(e.def.ID) == nil { // undo may keep a deleted one running
			continue
		}
		if !yield(e.def, e.meter().Counters()) {
			return
		}
	}
}

// LastContents yields queue.Queue.LastContents for each of LedQueues.
func (b *Broker) LastContents(yield func(queue.Status, queue.Contents) bool) {
	for _, e := range b.engines.all() {
		if e.def.Type != meta.TypeStore && !yield(e.meter().LastContents()) {
			return
		}
	}
}

// LoopingMessages yields the queues that this node leads and that have a message which was requeued
// more than limit times, see queue.Queue.Looping.
func (b *Broker) LoopingMessages(limit uint32) iter.Seq2[*meta.Queue, *queue.Peeked] {
	return func(yield func(*meta.Queue, *queue.Peeked) bool) {
		for _, e := range b.engines.all() {
			if e.stream != nil {
				continue
			}
			if m := e.queue.Looping(limit); m != nil && !yield(e.def, m) {
				return
			}
		}
	}
}

// CrashingMessage is the result of queue.Queue.Crashing.
type CrashingMessage struct {
	*queue.Peeked
	Limit int64
}

// CrashingMessages yields the queues that this node leads and that have a message which ends their
// consumers.
func (b *Broker) CrashingMessages() iter.Seq2[*meta.Queue, CrashingMessage] {
	return func(yield func(*meta.Queue, CrashingMessage) bool) {
		for _, e := range b.engines.all() {
			if e.stream != nil {
				continue
			}
			if m, limit := e.queue.Crashing(); m != nil && !yield(e.def, CrashingMessage{m, limit}) {
				return
			}
		}
	}
}

// ExchangeTraffic counts the messages that this node's clients have published to an exchange.
type ExchangeTraffic struct {
	VHost, Name string // the name is empty for the default exchange
	In, Out     uint64 // see routing.Traffic

	Confirmed, Returned, Dropped uint64
}

func readTraffic(vhost, name string, t *routing.Traffic) ExchangeTraffic {
	return ExchangeTraffic{vhost, name, t.In.Load(), t.Out.Load(), t.Confirmed.Load(), t.Returned.Load(), t.Dropped.Load()}
}

// Inflow returns what this node's clients have published to q, whichever node leads it.
func (b *Broker) Inflow(q *meta.Queue) *routing.Inflow {
	if v := b.routing.Load().VHost(q.VHost); v != nil {
		if target := v.Queue(q.Name); target != nil {
			return target.Inflow
		}
	}
	return new(routing.Inflow)
}

// ExchangeTraffic yields the exchanges that clients of this node have published to, in no order.
func (b *Broker) ExchangeTraffic() iter.Seq[ExchangeTraffic] {
	return func(yield func(ExchangeTraffic) bool) {
		routes := b.routing.Load()
		for v := range b.State().VHosts() {
			vhost := routes.VHost(v.Name)
			if vhost == nil {
				continue
			}
			more := true
			visit := func(x *routing.Exchange) bool {
				if t := readTraffic(v.Name, x.Def.Name, x.Traffic()); t.In > 0 {
					more = yield(t)
				}
				return more
			}
			if visit(vhost.Exchange("")) {
				vhost.EachExchange(visit)
			}
			if !more {
				return
			}
		}
	}
}

// TrafficOf returns what clients of this node have published to one exchange.
func (b *Broker) TrafficOf(vhost, name string) (t ExchangeTraffic) {
	t.VHost, t.Name = vhost, name
	if v := b.routing.Load().VHost(vhost); v != nil {
		if x := v.Exchange(name); x != nil {
			return readTraffic(vhost, name, x.Traffic())
		}
	}
	return t
}
