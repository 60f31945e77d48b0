package events

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/clock"
)

// Exchange is the topic exchange for events. An event is a message with headers and no body.
const Exchange = "amq.rabbitmq.event"

// InternalUser is the user in events that no user caused.
const InternalUser = "rmq-internal"

// maxPending bounds the events waiting to be published. In practice only deleting a vhost with more
// queues and bindings than this reaches it.
const maxPending = 1 << 20

// Options connect a Publisher to the broker. All functions must be set.
type Options struct {
	// VHost contains the event exchange; "/" if empty.
	VHost string
	// Routes returns the current routes.
	Routes func() *routing.Snapshot
	// Muted, if set, reports whether no queue may get events or lines of the log.
	Muted func() bool
	// LeadsMetadata reports whether this node leads the metadata, and so publishes its changes.
	LeadsMetadata func() bool
	// Spawn runs a task in a goroutine. It returns false if the broker is closing.
	Spawn func(task func()) bool
	// QueueType returns RabbitMQ's name for the type of a queue.
	QueueType func(kind string) string
	// Locate returns the names of a queue's leader, "" if that is not known, and of its members.
	Locate func(*meta.Queue) (leader string, members []string)
	// Nodes returns the names of the cluster's nodes.
	Nodes func() (running, down []string)
	// DefaultQueueType returns the type of a vhost's queues that ask for none.
	DefaultQueueType func(vhost string) string
	// Limits returns the limits that a parameter sets, and the name of the vhost or user that they
	// are for; ok is false for other parameters.
	Limits func(p *meta.Parameter) (of string, limits map[string]int64, ok bool)
	// OldHeaders reports that upgrade.EventHeaders is not adopted. The header node then is LeaderID.
	OldHeaders func() bool
	LeaderID   func(*meta.Queue) string
	// LikeRabbitMQ reports whether the exchange gets events in RabbitMQ's form. Subscribers never do.
	LikeRabbitMQ func() bool
	Logger       *slog.Logger
	// Clock is the time of the node. Nil means the system clock.
	Clock *clock.Clock
}

// Publisher publishes to the event exchange and to subscribers. It keeps and builds no events while
// the exchange has no binding and there are no subscribers.
type Publisher struct {
	opts Options
	// listening means that the exchange has bindings, or that there are subscribers. It is written
	// under mu.
	listening atomic.Bool
	// subscribed means that there are subscribers. It is written under mu.
	subscribed atomic.Bool

	mu      sync.Mutex // guards the rest
	pending []pendingEvent
	waiting int  // events in pending
	running bool // a task is publishing
	lost    int  // events dropped since the last warning

	subscribers map[*Subscription]struct{}
}

// pendingEvent is a single event or one batch of metadata changes.
type pendingEvent struct {
	at      time.Time
	key     string // of a single event
	headers wire.Table

	changes       []meta.Change
	before, after *meta.State             // set if a policy is among the changes
	policies      map[vhostAt]*policy.Set // compiled from these
}

func (e *pendingEvent) count() int { return max(1, len(e.changes)) }

// New returns a Publisher without listeners.
func New(o Options) *Publisher {
	o.VHost = cmp.Or(o.VHost, "/")
	return &Publisher{opts: o, subscribers: make(map[*Subscription]struct{})}
}

// VHost returns the vhost of the event exchange.
func (p *Publisher) VHost() string { return p.opts.VHost }

// boundExchange returns the named exchange with its vhost, or nil if it is missing or has no
// bindings.
func (p *Publisher) boundExchange(name string) (*routing.VHost, *routing.Exchange) {
	if v := p.opts.Routes().VHost(p.opts.VHost); v != nil {
		if x := v.Exchange(name); x != nil && x.Bindings() > 0 && (p.opts.Muted == nil || !p.opts.Muted()) {
			return v, x
		}
	}
	return nil, nil
}

// Listening reports whether there are listeners: bindings or subscribers.
func (p *Publisher) Listening() bool { return p.listening.Load() }

// RoutesChanged updates Listening. The broker calls it after every change of the routes.
func (p *Publisher) RoutesChanged() {
	_, x := p.boundExchange(Exchange)
	p.mu.Lock() // so that no earlier answer is stored after a later one
	defer p.mu.Unlock()
	p.listening.Store(x != nil || p.subscribed.Load())
}

// StateChanged publishes the events for changes of the metadata. The broker calls it after updating
// the routes. It does not block.
func (p *Publisher) StateChanged(before, after *meta.State, changes []meta.Change) {
	p.RoutesChanged()
	if p.Listening() {
		e := pendingEvent{at: time.Now(), changes: changes}
		if slices.ContainsFunc(changes, func(c meta.Change) bool { _, ok := c.Entity().(*meta.Policy); return ok }) {
			e.before, e.after, e.policies = before, after, map[vhostAt]*policy.Set{}
		}
		p.enqueue(e)
	}
}

// Notify publishes an event that no user has caused, if there are listeners. It does not block.
func (p *Publisher) Notify(key string, headers wire.Table) {
	if p.Listening() {
		p.publish(key, headers)
	}
}

// publish publishes one event. It does not block.
func (p *Publisher) publish(key string, headers wire.Table) {
	p.enqueue(pendingEvent{at: time.Now(), key: key, headers: headers})
}

// enqueue buffers e and starts the publishing goroutine if it is not running.
func (p *Publisher) enqueue(e pendingEvent) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting+e.count() > maxPending {
		p.lost += e.count()
		return
	}
	p.pending = append(p.pending, e)
	p.waiting += e.count()
	if !p.running {
		p.running = p.opts.Spawn(p.publishAll)
		if !p.running { // the broker is closing
			p.pending, p.waiting = nil, 0
		}
	}
}

// publishAll publishes until nothing is left.
func (p *Publisher) publishAll() {
	for {
		p.mu.Lock()
		pending, lost := p.pending, p.lost
		p.pending, p.waiting, p.lost = nil, 0, 0
		p.running = len(pending) > 0
		running := p.running
		p.mu.Unlock()
		if lost > 0 {
			p.opts.Logger.Warn("events were dropped because too many were waiting", "events", lost)
		}
		if !running {
			return
		}
		for i := range pending {
			p.publishPending(&pending[i])
		}
	}
}

func (p *Publisher) publishPending(e *pendingEvent) {
	if e.changes == nil {
		p.send(e.at, e.key, e.headers)
		return
	}
	if !p.opts.LeadsMetadata() {
		return
	}
	for _, c := range e.changes {
		actor := cmp.Or(c.Actor, InternalUser)
		for _, d := range append(p.describe(c), p.queuePolicyEvents(e, c)...) {
			p.send(e.at, d.key, append(d.headers, actorField(actor)))
		}
	}
}

// send hands one event to the subscribers and to the queues that are bound to the event exchange.
func (p *Publisher) send(at time.Time, key string, headers wire.Table) {
	p.notifySubscribers(Event{Time: at, Name: key, Details: headers})
	v, x := p.boundExchange(Exchange)
	if x == nil {
		return
	}
	messages := []description{{key, headers}}
	if p.opts.LikeRabbitMQ() {
		messages = p.likeRabbitMQ(messages[0], at)
	}
	for _, m := range messages {
		p.route(v, x, at, m.key, m.headers)
	}
}

func (p *Publisher) route(v *routing.VHost, x *routing.Exchange, at time.Time, key string, headers wire.Table) {
	headers = append(headers, field("timestamp_in_ms", wire.Int64(at.UnixMilli())))
	properties := wire.Properties{Headers: headers, DeliveryMode: 2, Timestamp: uint64(at.Unix())}
	r := block.Record{
		Flags:      block.Persistent,
		Arrived:    p.opts.Clock.Now(),
		Exchange:   []byte(Exchange),
		RoutingKey: []byte(key),
		Properties: properties.Append(nil),
	}
	for _, q := range v.Route(nil, x, r.RoutingKey, nil, headers.Encode()) {
		q.Handle.Publish(publicationOf(&r))
	}
}

// publicationOf returns a publication with a copy of r.
func publicationOf(r *block.Record) *queue.Publication {
	pub := &queue.Publication{Block: block.Block{Records: block.GetArena(r.Len())}}
	pub.Block.Append(r)
	return pub
}

const actorHeader = "user_who_performed_action"

func actorField(actor string) wire.Field { return textField(actorHeader, actor) }
