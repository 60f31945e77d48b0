package cluster

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/leadership"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/tasks"
)

// engine is a queue that this node leads.
type engine struct {
	def *meta.Queue
	// Exactly one of queue and stream is set.
	queue  *queue.Queue
	stream *stream.Stream
	mqtt   *mqttstore.Engine // set for a meta.MQTTStore
	// settings are resolved from the queue's arguments and policies.
	settings atomic.Pointer[policy.Settings]
	// outgoing is not empty while new settings take effect; see reconfiguration.
	outgoing outgoing
	// policies are the names of the policy and the operator policy in force.
	policies atomic.Pointer[[2]string]

	// deleting is held from PrepareDelete until the commit succeeds or fails, so that a second
	// delete does not assume the first one's outcome.
	deleting tasks.Mutex
	// desertions counts how often an auto-delete queue has lost its last consumer.
	desertions atomic.Uint32
	// shelved is set once the queue is deleted, if the engine goes on as its shelf.
	shelved atomic.Bool

	mu sync.Mutex // guards the rest
	// leaving is not nil while an auto-delete queue without consumers is being deleted; it is
	// closed when that is over.
	leaving chan struct{}
	again   bool // the last consumer left once more while leaving
}

// Running implements leadership.Engine.
func (e *engine) Running() groups.Engine {
	if e.stream != nil {
		return e.stream
	}
	return e.queue
}

// meter is what queues and streams both offer for monitoring.
type meter interface {
	Gauge
	Sample(now int64) bool
	Contents() queue.Contents
	LastContents() (queue.Status, queue.Contents)
}

// messageOverhead estimates the bytes of a stored message beside its body.
const messageOverhead = 64

// Use implements leadership.Engine.
func (e *engine) Use() (messages uint64, bytes int64) {
	m := e.meter()
	t, n, c := m.Totals(), m.Counters(), m.Contents()
	return t[msgstat.Published] + t[msgstat.Delivered] + t[msgstat.DeliveredNoAck] + t[msgstat.Got] + t[msgstat.GotNoAck],
		c.ReadyBytes + c.UnackedBytes + c.LetterBytes + messageOverhead*int64(n.Ready+n.Unacked+n.Delayed)
}

func (e *engine) meter() meter {
	if e.stream != nil {
		return e.stream
	}
	return e.queue
}

// newEngine creates the engine of a queue that this node now leads. o supplies its storage.
// Broker.mu is held.
func (b *Broker) newEngine(q *meta.Queue, o queue.Options) leadership.Engine {
	e := &engine{def: q}
	set, names := b.policies.currentSettings(b.applying.Load(), *q)
	e.settings.Store(set)
	e.policies.Store(names)
	if b.running && q.Type != meta.TypeStore && !q.HoldsRecords() {
		b.stats.created.Add(1)
	}
	o.Clock = b.cluster.Clock()
	o.Refilling = b.opts.Rejoining
	o.Events.OnCondemned = func() { b.deleter.condemned(e) }
	b.records.keepBooks(e, &o)
	if q.IsStream() {
		e.stream = stream.New(stream.Options{ID: q.ID, Name: q.Name, Epoch: o.Epoch, Log: o.Log.(block.StreamLog), Lead: o.Lead,
			Clock: o.Clock, Cache: b.streamCache, Settings: streamSettings(set), Logger: b.messageLog(), OnCondemned: o.Events.OnCondemned,
			InOutage: b.cluster.InOutage, Charge: func(bytes int) { b.usage.chargeEngine(q.VHost, bytes) },
			OnDeleted: streamLoss(e, o.Events), OnShelved: engineBin{&b.undo, e}.collectStream,
			OwedGaps:  func() []uint32 { return owedGaps(b.applying.Load(), q.ID) },
			JoinsData: func() bool { return b.Adopted(upgrade.JoinedData) },
			HasRoom:   func() bool { return q.VHost == "" || hasFullRoom(b, q.VHost) }})
		if q.Shelved != nil {
			e.shelved.Store(true)
			e.stream.Shelve()
		}
		return e
	}
	o.ID, o.Name, o.Durable, o.AutoDelete = q.ID, q.Name, q.Lasts(meta.ThroughRestart), q.AutoDelete
	o.Memory, o.Turns, o.Logger = b.opts.Memory, &b.turns, b.messageLog()
	o.MaxPriority, o.TwoPriorities, o.SingleActive = set.MaxPriority, q.TwoPriorities, set.SingleActiveConsumer
	o.StrictPriorities = q.StrictPriorities
	o.Settings, o.Deduplication = engineSettings(q, set), set.Deduplication()
	o.Events.OnUnused = func() {
		if b.serves() || !q.Lasts(meta.ThroughStandby) { // else its consumers come back at the new primary
			b.deleter.unused(e)
		}
	}
	o.Events.OnExpired = func(h *queue.Queue) { b.deleter.expired(q, h) }
	o.Router.DeadLetter = func(l *queue.DeadLetterBatch) { b.deadLetter(e, l) }
	o.Bin = engineBin{&b.undo, e}
	o.Host.Lenient = func() bool { return !b.serves() } // the broker itself closes the consumers
	o.Features.StoresAnnotations = func() bool { return b.Adopted(upgrade.StoredAnnotations) }
	o.Features.CountsLikeRabbitMQ = b.LikeRabbitMQ
	o.Features.Isolates = func() bool { return b.Adopted(upgrade.LoneAttempts) }
	if q.AutoDelete {
		o.Features.AwaitsReturning = b.servesReturning
	}
	if q.Group != 0 {
		o.Features.CountsLetters = func() bool { return b.Adopted(upgrade.LetterCounts) }
	}
	if q.Durable {
		o.Features.Lingers = func() bool { return b.Adopted(upgrade.LingeringWrites) }
	}
	o.Router.Outdated, o.Host.InOutage = b.cluster.Outdated, b.cluster.InOutage
	o.Host.LockedOut, o.Host.InDoubt = b.lockedOut, b.inDoubt
	o.Tenant, o.Features.Shares = q.VHost, func() bool { return b.Adopted(upgrade.MemoryShares) }
	o.Router.WhenReachable = b.sender.WhenReachable
	if o.Durable { // any other queue may end before there is room, and lose what waits
		o.Disks = b.sender
	}
	o.Router.WhenChanged = func(to uint64, since any, pause time.Duration, again func(any)) {
		b.sender.WhenChanged(e.deadLetterSource, to, since, pause, again)
	}
	if q.Role() == meta.RoleShared { // a member that is offline has only a binding
		o.Host.Needed = func() bool { return b.cluster.Outdated(func() {}) || b.State().SharedBySession(q) }
	}
	switch name, _ := q.StoreOf(); q.Role() {
	case meta.RoleMQTTStore:
		e.mqtt = b.mqtt.newEngine(q, &o)
		o.Service = e.mqtt
	case meta.RoleDeduplication:
		o.Deduplication = exchangeDeduplication(q.Arguments)
		o.Router.Forward = func(g *dedup.Sequencer, p *queue.Publication, done func()) {
			b.sender.Forward(q.VHost, name, g, p, done)
		}
	case meta.RoleShelf:
		o.Settings.Frozen, o.Router.DeadLetter = true, nil // nothing may leave before Shelve
		o.Delays = q.Shelved.Exchange != nil
		e.shelved.Store(true)
	case meta.RoleHistory: // its discards are not counted
	case meta.RoleDelay:
		o.Delays = true
		o.Router.DeadLetter = func(l *queue.DeadLetterBatch) { b.sender.RouteDue(q.VHost, name, l, &e.shelved) }
	case meta.RoleSession: // on an older node, each reconnect of the client would count
		o.Host.Lenient = func() bool { return !b.serves() || !b.State().Knows(meta.FeatureSessionLimits) }
		fallthrough
	default:
		o.Observer = b.records.history.Observer(q)
		o.Discards = b.sender.Discards(q.Group != 0)
	}
	if w := b.opts.Machine.Witness; w != nil {
		w.Started(q.VHost, q.Name)
		o.Observer = witnessed{b, w, q, o.Observer}
		o.Events.OnConsumed = func(r queue.Range) { w.Consumed(q.VHost, q.Name, r.First, r.Last) }
	}
	e.queue = queue.New(o)
	if q.Shelved != nil {
		e.queue.Shelve()
		return e
	}
	if convertible(q) {
		b.types.led(q.ID)
	}
	return e
}

// engineSettings adds what the role of a store requires.
func engineSettings(q *meta.Queue, set *policy.Settings) queue.Settings {
	s := set.Settings
	switch q.Role() {
	case meta.RoleHistory:
		s.MaxLength, s.MaxBytes = int64(exchange.HistoryLength(q.Arguments)), republish.MaxHistoryBytes
	case meta.RoleDelay:
		s.DeadLetters = true
	}
	return s
}

// engines is a typed view of the engines in leaders. They match the state while Broker.mu is held.
type engines struct{ leaders *leadership.Leaders }

// get returns the engine of a queue, nil if this node does not lead it.
func (s engines) get(id uint64) *engine {
	e, _ := s.leaders.Engine(id).(*engine)
	return e
}

// all returns every engine on this node, but for the streams of records and the shelves.
func (s engines) all() (all []*engine) {
	led := s.leaders.Engines()
	all = make([]*engine, 0, len(led))
	for _, e := range led {
		if e := e.(*engine); !e.def.HoldsRecords() && !e.shelved.Load() {
			all = append(all, e)
		}
	}
	return all
}

// byVHost returns all by their vhosts.
func (s engines) byVHost() map[string][]*engine {
	groups := map[string][]*engine{}
	for _, e := range s.all() {
		groups[e.def.VHost] = append(groups[e.def.VHost], e)
	}
	return groups
}

// handle returns this node's handle to q, wherever q is led.
func (s engines) handle(q *meta.Queue) queue.Handle { return s.leaders.Handle(q) }

// lockDelete keeps others from deleting the queue until the returned function is called.
func (s engines) lockDelete(id uint64) (unlock func()) {
	e := s.get(id)
	if e == nil {
		return func() {}
	}
	e.deleting.Lock()
	return e.deleting.Unlock
}
