package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Headers for what a message cannot keep when it is published to RabbitMQ.
const (
	headerExchange = "x-migration-exchange"
	headerKey      = "x-migration-routing-key"
	headerUser     = "x-migration-user-id"
)

// forwarder is a consumer of one queue of a pair, and a publisher to the other. One goroutine uses
// it.
type forwarder struct {
	*pair
	from        side
	worker      side // index of its goroutine in pairState
	destination *queueInfo
	source      link.Source // nil between two consumers
	sink        link.Sink   // nil after it has failed
	sinkAddress string      // empty unless sink speaks AMQP 1.0
	gone        string      // the last reply queue that was found to be deleted
	// returns holds the return exchanges by their originals. RabbitMQ may lack those of undeclared.
	returns    map[string]string
	undeclared []string
	// obsolete, if not nil, reports whether the messages should no longer go to the destination.
	obsolete func(context.Context) bool
}

// open prepares the destination. The caller starts the consumer after that, so that a failure
// requeues nothing.
func (p *pair) open(ctx context.Context, from side, queues [2]*queueInfo) (*forwarder, error) {
	c := &forwarder{pair: p, from: from, destination: queues[from.other()]}
	if queues[from].stream() {
		c.worker = from
	}
	p.forwarders[c.worker] = c
	return c, c.openSink(ctx, "")
}

// openSink makes sure of a sink for an address of AMQP 1.0, or for "" of one that routes as 0-9-1 does.
func (c *forwarder) openSink(ctx context.Context, address string) (err error) {
	if c.sink != nil && c.sinkAddress == address {
		return nil
	}
	c.closeSink()
	out := c.connKey(c.from.other())
	out.use, out.amqp10, c.sinkAddress = publishing, address != "", address
	c.sink, err = with(ctx, c.r.pool, out, func(conn link.Conn) (link.Sink, error) { return link.SinkAt(ctx, conn, address) })
	c.change(func(s *pairState) { s.sinks[c.worker] = c.sink })
	return err
}

func (c *forwarder) closeSink() {
	if c.sink != nil {
		c.sink.Close()
		c.sink = nil
		c.change(func(s *pairState) { s.sinks[c.worker] = nil })
	}
}

// attach replaces the consumer, and so requeues what the former one has not acknowledged.
func (c *forwarder) attach(ctx context.Context, amqp10 bool, q *queueInfo, window int64, args wire.Table) error {
	c.detach()
	in := c.connKey(c.from)
	in.amqp10 = amqp10
	source, err := c.consume(ctx, in, q, window, args)
	if err == nil {
		c.adopt(source)
	}
	return err
}

func (c *forwarder) adopt(source link.Source) {
	c.source = source
	c.change(func(s *pairState) { s.attached[c.from], s.problems[c.worker] = true, nil })
}

func (c *forwarder) detach() {
	if c.source != nil {
		c.source.Close()
		c.source = nil
		c.change(func(s *pairState) { s.attached[c.from], s.fetching[c.from] = false, false })
	}
}

func (c *forwarder) close() {
	c.detach()
	c.closeSink()
}

// consume starts a consumer. RabbitMQ serves a stream only on a node that has a replica of it.
func (p *pair) consume(ctx context.Context, in connKey, q *queueInfo, window int64, args wire.Table) (source link.Source, err error) {
	var nodes []string
	if q.stream() {
		nodes = p.r.spec.reachable(q.replicas)
	}
	for _, in.node = range append(nodes, "") {
		source, err = with(ctx, p.r.pool, p.readingConnKey(in, q), func(conn link.Conn) (link.Source, error) {
			return conn.Source(ctx, link.Subscription{Queue: q.Queue, Tag: p.r.spec.ID, Prefetch: uint16(window), Arguments: args})
		})
		if err == nil || link.Crashed(err) {
			break
		}
	}
	return source, err
}

// receive returns no messages and no error after idlePause, or when ctx ends.
func (c *forwarder) receive(ctx context.Context) ([]link.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, idlePause)
	defer cancel()
	batch, err := c.source.Receive(ctx)
	if ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx))) {
		return nil, nil
	}
	c.sizeEstimates[c.from].weigh(batch)
	return batch, err
}

func (c *forwarder) ack(tags []uint64) error {
	if len(tags) == 0 {
		return nil
	}
	return c.source.Ack(tags...)
}

// send publishes messages until all are confirmed. It returns the tags of the confirmed ones, also
// with an error. It waits out trouble at the destination, because giving the messages back counts
// against their delivery limit, and may delete an auto-delete queue.
func (c *forwarder) send(ctx context.Context, batch []link.Message) (tags []uint64, err error) {
	defer func() {
		c.moved[c.from].Add(uint64(len(tags)))
		c.r.moved[c.from].Add(uint64(len(tags)))
	}()
	batch = slices.Clone(batch)
	declared := make(map[string]bool)
	for i := range batch {
		for {
			if err := c.redirectReplies(ctx, &batch[i], declared); err == nil {
				break
			} else if !c.stall(ctx, err) {
				return nil, err
			}
		}
		if err := c.address(&batch[i]); err != nil {
			return nil, err
		}
	}
	// After a refusal, messages go one by one. RabbitMQ refuses a message by closing the channel,
	// which also drops the confirms of earlier ones, so each attempt would store those again.
	for most := len(batch); len(batch) > 0; {
		confirmed, rest, refusal := c.publish(ctx, batch, most)
		switch tags, batch = append(tags, confirmed...), rest; {
		case refusal == nil:
			c.report(nil)
		case errors.Is(refusal, link.ErrUnroutable), link.HasCode(refusal, wire.NotFound), !c.stall(ctx, refusal):
			return tags, refusal
		default:
			most = 1
		}
	}
	return tags, nil
}

// publish makes one attempt with the first messages that can share a sink. It returns the tags of
// the confirmed ones, and all other messages.
func (c *forwarder) publish(ctx context.Context, batch []link.Message, most int) (tags []uint64, rest []link.Message, refusal error) {
	address, n := c.address10(&batch[0]), 1
	for n < min(most, len(batch)) && c.address10(&batch[n]) == address {
		n++
	}
	err := c.declareReturns(ctx)
	if err == nil {
		err = c.openSink(ctx, address)
	}
	if err == nil {
		err = c.sink.Publish(ctx, batch[:n])
	}
	for unsent := len(batch) - n; err == nil && len(batch) > unsent; {
		var confirms []link.Confirm
		if confirms, err = c.sink.Confirms(ctx); err != nil {
			break
		}
		for _, confirm := range confirms {
			for _, m := range batch[:confirm.Count] {
				if confirm.Err == nil {
					tags = append(tags, m.Tag)
				} else {
					rest, refusal = append(rest, m), confirm.Err
				}
			}
			batch = batch[confirm.Count:]
		}
	}
	if err != nil {
		c.closeSink()
	}
	if rest != nil {
		batch = append(rest, batch...)
	}
	return tags, batch, cmp.Or(err, refusal)
}

func (c *forwarder) report(problem error) {
	c.change(func(s *pairState) { s.problems[c.worker] = problem })
}

// stall reports a problem and pauses. It returns false if there is no reason to try again.
func (c *forwarder) stall(ctx context.Context, problem error) bool {
	c.report(problem)
	return tasks.Sleep(ctx, restPause) && (c.obsolete == nil || !c.obsolete(ctx))
}

// redirectReplies replaces a reply_to that names a private queue, which the other broker cannot
// reach, with the name of a stand-in. declared holds the queues whose stand-ins are known to exist.
func (c *forwarder) redirectReplies(ctx context.Context, m *link.Message, declared map[string]bool) error {
	var view wire.PropertyView
	if err := wire.ScanProperties(m.Properties, &view); err != nil || len(view.ReplyTo) == 0 || c.destination.stream() {
		return err
	}
	target, returning := strings.CutPrefix(string(view.ReplyTo), ownPrefix)
	if !returning {
		standIn := standInFor(target, c.from.other())
		if standIn == nil || !declared[target] && !c.isPrivate(ctx, target) {
			return nil
		}
		if !declared[target] {
			if _, err := c.r.pool.call(ctx, c.connKey(c.from.other()), standIn); err != nil {
				return fmt.Errorf("declaring a stand-in for the reply queue '%s': %w", target, err)
			}
		}
		declared[target], target = true, standIn.Queue
	}
	redirect10(m, target)
	return m.Edit(func(p *wire.Properties) { p.ReplyTo = target })
}

// isPrivate reports whether the source has a private queue of this name.
func (c *forwarder) isPrivate(ctx context.Context, queue string) bool {
	generated := strings.HasPrefix(queue, "amq.gen-")
	if c.from == here {
		q := c.r.broker.State().Queue(c.VHost, queue)
		return q != nil && (q.Exclusive || generated)
	}
	if q := c.r.remote.Load().queues[name{c.VHost, queue}]; q != nil || !generated || queue == c.gone {
		return q != nil && q.private()
	}
	// A client often sends its request before a survey has seen its queue.
	_, err := c.r.pool.call(ctx, c.connKey(there), &wire.QueueDeclare{Queue: queue, Passive: true})
	if link.HasCode(err, wire.NotFound) {
		c.gone = queue
	}
	return queue != c.gone
}

// address directs a message to the destination queue and no other.
func (c *forwarder) address(m *link.Message) error {
	if err := makePublishable(m); err != nil {
		return err
	}
	if m.Exchange == "" { // a reply has the name of the stand-in as its key
		m.RoutingKey = strings.TrimPrefix(m.RoutingKey, ownPrefix)
	}
	if isOwn(m.Exchange) { // the migration has published it before
		if err := m.Edit(func(p *wire.Properties) {
			if v, ok := p.Headers.Get(headerExchange); ok && len(v.Str) <= block.MaxNameLen {
				m.Exchange = v.Str
				removeHeader(p, headerExchange)
			}
		}); err != nil {
			return err
		}
		dropAnnotations(m, headerExchange)
	}
	if c.from == there {
		m.Queue = c.destination.Queue
		return nil
	}
	if c.destination.stream() {
		if err := fitStream(m); err != nil {
			return err
		}
	}
	exchange := m.Exchange
	err := m.Edit(func(p *wire.Properties) { c.addressThere(m, p) })
	if isOwn(m.Exchange) {
		annotate(m, wire.Table{{Name: headerExchange, Value: wire.String(exchange)}})
	}
	return err
}

func (c *forwarder) addressThere(m *link.Message, p *wire.Properties) {
	queue, user := c.destination.Queue, c.r.spec.Login.User
	if p.Has(wire.FlagUserID) && !isOwn(user) && p.UserID != user { // RabbitMQ would refuse it
		p.Headers = p.Headers.Set(headerUser, wire.String(p.UserID))
		p.Clear(wire.FlagUserID)
		m.Envelope = nil
	}
	if _, copied := p.Headers.Get("CC"); m.Exchange == "" && m.RoutingKey == queue && !copied {
		return
	}
	p.Headers = p.Headers.Set(headerExchange, wire.String(m.Exchange))
	if !c.destination.Exclusive {
		m.Exchange = c.returnExchange(m.Exchange)
		return
	}
	// Only its owner can bind an exclusive queue. The default exchange reaches it by BCC, but would
	// also route by the message's own keys.
	m.Exchange, p.Headers = "", without(p.Headers, "CC").Set("BCC", wire.ArrayValue(wire.String(queue)))
	if c.r.remote.Load().queues[name{c.VHost, m.RoutingKey}] != nil {
		p.Headers, m.RoutingKey = p.Headers.Set(headerKey, wire.String(m.RoutingKey)), queue
	}
}

func removeHeader(p *wire.Properties, header string) {
	if p.Headers = without(p.Headers, header); len(p.Headers) == 0 {
		p.Clear(wire.FlagHeaders)
	}
}
