package frontend

import (
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/invariant"
)

// Tracers let operators follow selected messages step by step. Without a tracer the cost is one
// pointer load per published message and per batch of deliveries.

// TraceStep is a stage in a message's path through the broker.
type TraceStep uint8

const (
	TracePublish TraceStep = iota // a client has published it
	TraceRoute                    // its queues are known
	TraceEnqueue                  // it is pushed to a queue
	TraceCommit                   // the queue has accepted it, on disk if it is persistent
	TraceDeliver                  // it is delivered to a client
	TraceAck                      // a client has acknowledged it
)

// Traced is one step of one message.
type Traced struct {
	Time                     time.Time
	Step                     TraceStep
	VHost                    string
	Exchange, RoutingKey     string
	Queue                    string   // empty for TracePublish and TraceRoute
	Queues                   []string // the targets, for TracePublish and TraceRoute
	MessageID, CorrelationID string
	Connection               string // title; of the publisher, or of the consumer for TraceDeliver and TraceAck
	Channel                  uint16
	User                     string
	BodySize                 int
	Headers                  wire.Table // for TracePublish
	Redelivered              bool       // for TraceDeliver
}

// Tracer follows messages. Its functions are called by goroutines of connections and queues,
// several at a time, and must not wait.
type Tracer struct {
	// Match says whether to follow a message. It must not keep the slices.
	Match func(vhost string, exchange, routingKey, properties []byte) bool
	Emit  func(Traced)

	mu  sync.Mutex
	out map[deliveryID]Traced // deliveries that wait for an acknowledgement
}

// deliveryID identifies a delivery across all queues.
type deliveryID struct{ queue, offset uint64 }

// Messages beyond these bounds are not traced to their end.
const (
	maxFollowed    = 1000   // publishes of a channel between two pushes
	maxOutstanding = 10_000 // deliveries of a tracer
)

// Follow installs a tracer until stop is called. Calls in flight may still arrive after that.
func (s *Server) Follow(t *Tracer) (stop func()) {
	t.out = make(map[deliveryID]Traced)
	change := func(edit func([]*Tracer) []*Tracer) {
		s.mu.Lock()
		defer s.mu.Unlock()
		var list []*Tracer
		if old := s.tracers.Load(); old != nil {
			list = slices.Clone(*old)
		}
		if list = edit(list); len(list) == 0 {
			s.tracers.Store(nil)
			return
		}
		s.tracers.Store(&list)
	}
	change(func(list []*Tracer) []*Tracer { return append(list, t) })
	return func() {
		change(func(list []*Tracer) []*Tracer { return slices.DeleteFunc(list, func(o *Tracer) bool { return o == t }) })
	}
}

// traced returns what is known of a message, without a step.
func (c *Conn) traced(channel uint16, exchange, routingKey, properties []byte, bodySize int) Traced {
	m := Traced{Time: time.Now(), VHost: c.VHost, Exchange: string(exchange), RoutingKey: string(routingKey), Connection: c.title(),
		Channel: channel, User: c.UserName(), BodySize: bodySize}
	if p, err := wire.ParseProperties(properties); err == nil {
		m.MessageID, m.CorrelationID, m.Headers = p.MessageID, p.CorrelationID, p.Headers
	}
	return m
}

// followed is a published message that is followed until its queues have it.
type followed struct {
	tracer  *Tracer
	seq     uint64 // publish sequence number, in confirm mode
	message Traced
	queues  []string
}

// follow tells the tracers of the message that was just published.
func (p *Publisher) follow(list []*Tracer) {
	r := &p.route
	for _, t := range list {
		if !t.Match(p.c.VHost, r.parsed.Exchange, r.parsed.RoutingKey, p.props.out) {
			continue
		}
		m := p.c.traced(p.ch.id, r.parsed.Exchange, r.parsed.RoutingKey, p.props.out, len(p.bodyGot))
		for _, q := range r.targets {
			m.Queues = append(m.Queues, q.Def.Name)
		}
		m.Step = TracePublish
		t.Emit(m)
		m.Step, m.Headers = TraceRoute, nil
		t.Emit(m)
		if len(m.Queues) > 0 && len(p.following) < maxFollowed {
			queues := m.Queues
			m.Queues = nil
			p.following = append(p.following, followed{tracer: t, seq: p.seq, message: m, queues: queues})
		}
	}
}

// followTo emits TraceEnqueue for the traced messages and arranges TraceCommit for when the batch
// completes. It returns outer, or a new batch if that is nil. single means that the messages have
// no sequence numbers.
func (p *Publisher) followTo(outer *queue.Batch, single bool) *queue.Batch {
	list := p.following
	p.following = nil
	tell := func(step TraceStep, skip func(seq uint64) bool) {
		now := time.Now()
		for i := range list {
			f := &list[i]
			if skip(f.seq) {
				continue
			}
			for _, q := range f.queues {
				m := f.message
				m.Time, m.Step, m.Queue = now, step, q
				f.tracer.Emit(m)
			}
		}
	}
	tell(TraceEnqueue, func(uint64) bool { return false })
	if outer == nil {
		outer = &queue.Batch{First: 1, Last: 1}
	}
	before := outer.Complete
	outer.Complete = func(b *queue.Batch) {
		refused := b.Refused()
		if before != nil {
			before(b)
		}
		tell(TraceCommit, func(seq uint64) bool { return slices.Contains(refused, seq) || single && len(refused) > 0 })
	}
	return outer
}

// follow tells the tracers of deliveries from a queue.
func (d *Deliveries) follow(list []*Tracer, h queue.Handle, name string, noAck bool, pieces []queue.Piece) {
	for i := range pieces {
		p := &pieces[i]
		records := p.Records
		for n := range p.Count {
			var r block.Record
			size, err := block.Parse(records, p.Tail, &r)
			if err != nil {
				invariant.Broken("deliveries are not traced", err) // the queue has checked them
				return
			}
			records = records[min(size, len(records)):]
			for _, t := range list {
				if !t.Match(d.c.VHost, r.Exchange, r.RoutingKey, r.Properties) {
					continue
				}
				m := d.c.traced(d.ch.id, r.Exchange, r.RoutingKey, r.Properties, len(r.Body))
				m.Step, m.Queue, m.Headers, m.Redelivered = TraceDeliver, name, nil, p.Redelivered
				t.Emit(m)
				if !noAck {
					t.await(deliveryID{h.ID(), p.First + uint64(n)}, m)
				}
			}
		}
	}
}

// await remembers a delivery until it is settled.
func (t *Tracer) await(id deliveryID, m Traced) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.out) < maxOutstanding {
		t.out[id] = m
	}
}

// settled forgets the deliveries in r, and emits TraceAck if they were acknowledged.
func (t *Tracer) settled(queueID uint64, r queue.Range, outcome queue.Outcome) {
	t.mu.Lock()
	var done []Traced
	take := func(id deliveryID) {
		if m, ok := t.out[id]; ok {
			done = append(done, m)
			delete(t.out, id)
		}
	}
	if r.Last-r.First < uint64(len(t.out)) {
		for off := r.First; off <= r.Last; off++ {
			take(deliveryID{queueID, off})
		}
	} else {
		for id := range t.out {
			if id.queue == queueID && id.offset >= r.First && id.offset <= r.Last {
				take(id)
			}
		}
	}
	t.mu.Unlock()
	if outcome != queue.Ack {
		return
	}
	now := time.Now()
	for _, m := range done {
		m.Time, m.Step, m.Redelivered = now, TraceAck, false
		t.Emit(m)
	}
}
