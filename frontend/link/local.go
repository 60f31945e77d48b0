package link

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/tasks"
)

// localConn is a Conn to this cluster. Unless it is dedicated, each source and sink has a
// frontend.Local of its own, so that one that is stuck takes no buffer space from the others.
type localConn struct {
	dialer *Dialer
	uri    URI
	opts   DialOptions
	user   *auth.Identity
	main   *localEnd
	bound  bindings

	mu   tasks.Mutex
	ends map[*localEnd]bool // nil once main has ended
}

// localEnd is a Source or a Sink.
type localEnd struct {
	ledger
	conn  *localConn
	local *frontend.Local
	done  chan struct{} // closed after local has ended, with all that depends on it

	batch []frontend.Message // reused by Publish

	subscription Subscription
	acks         acks
	cancelled    context.Context // ends after the last delivery
	cancel       context.CancelFunc
}

func (d *Dialer) dialLocal(ctx context.Context, u URI, o DialOptions) (Conn, error) {
	user, err := d.Identity(ctx, u, o)
	if err != nil {
		return nil, err
	}
	c := &localConn{dialer: d, uri: u, opts: o, user: user, ends: make(map[*localEnd]bool)}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.main, err = c.open(); err != nil {
		return nil, err
	}
	// If the connection has ended already, its first use reports that.
	_ = c.main.local.Do(func(fc *frontend.Conn) error {
		fc.Require(func() error { return c.bound.check(fc) }, fc.End)
		return nil
	})
	return c, nil
}

// open makes a new end. mu is held.
func (c *localConn) open() (e *localEnd, err error) {
	e = &localEnd{conn: c, done: make(chan struct{})}
	if e.local, err = c.dialer.Server.Local(c.user, c.uri.VHost, c.opts.Name, e); err != nil {
		return nil, err
	}
	c.ends[e] = true
	go func() {
		defer close(e.done)
		<-e.local.Closed()
		e.end(e.local.Cause())
		var others map[*localEnd]bool
		c.mu.Lock()
		if delete(c.ends, e); e == c.main {
			others, c.ends = c.ends, nil
		}
		c.mu.Unlock()
		for other := range others {
			other.Close()
		}
	}()
	return e, nil
}

func (c *localConn) newEnd() (*localEnd, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.Err(); err != nil || c.opts.Dedicated {
		return c.main, err
	}
	return c.open()
}

func (c *localConn) URI() URI              { return c.uri }
func (c *localConn) Done() <-chan struct{} { return c.main.done }
func (c *localConn) Err() error            { return c.main.local.Cause() }
func (c *localConn) Close()                { c.main.Close() }

func (c *localConn) ServerProperties() wire.Table {
	b := c.dialer.Broker
	return wire.Table{}.Set("cluster_name", wire.String(b.ClusterName())).Set("cluster_id", wire.String(b.Cluster().ID()))
}

func (c *localConn) Call(ctx context.Context, m wire.Method) (answer wire.Method, err error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	err = c.main.local.Do(func(fc *frontend.Conn) error {
		defer fc.ReviewSince(fc.Reviews())
		if answer, err = execute(fc, m); err == nil {
			c.bound.note(m)
		}
		return err
	})
	return answer, err
}

func execute(c *frontend.Conn, m wire.Method) (wire.Method, error) {
	binding := func(source, destination, key string, arguments wire.Table) cluster.BindingSpec {
		return cluster.BindingSpec{Source: source, Destination: destination, RoutingKey: key, Arguments: arguments}
	}
	switch m := m.(type) {
	case *wire.QueueDeclare:
		q, err := c.DeclareQueue(cluster.QueueSpec{Name: m.Queue, Arguments: m.Arguments,
			Passive: m.Passive, Durable: m.Durable, Exclusive: m.Exclusive, AutoDelete: m.AutoDelete})
		return &wire.QueueDeclareOk{Queue: q.Name, MessageCount: uint32(q.Messages), ConsumerCount: uint32(q.Consumers)}, err
	case *wire.QueueDelete:
		n, err := c.Cluster.DeleteQueue(m.Queue, m.IfUnused, m.IfEmpty)
		return &wire.QueueDeleteOk{MessageCount: uint32(n)}, err
	case *wire.QueueBind:
		return &wire.QueueBindOk{}, c.Cluster.BindQueue(binding(m.Exchange, m.Queue, m.RoutingKey, m.Arguments))
	case *wire.QueueUnbind:
		return &wire.QueueUnbindOk{}, c.Cluster.UnbindQueue(binding(m.Exchange, m.Queue, m.RoutingKey, m.Arguments))
	case *wire.ExchangeDeclare:
		return &wire.ExchangeDeclareOk{}, c.Cluster.DeclareExchange(cluster.ExchangeSpec{Name: m.Exchange, Type: m.Type,
			Arguments: m.Arguments, Passive: m.Passive, Durable: m.Durable, AutoDelete: m.AutoDelete, Internal: m.Internal})
	case *wire.ExchangeDelete:
		return &wire.ExchangeDeleteOk{}, c.Cluster.DeleteExchange(m.Exchange, m.IfUnused)
	case *wire.ExchangeBind:
		return &wire.ExchangeBindOk{}, c.Cluster.BindExchange(binding(m.Source, m.Destination, m.RoutingKey, m.Arguments))
	case *wire.ExchangeUnbind:
		return &wire.ExchangeUnbindOk{}, c.Cluster.UnbindExchange(binding(m.Source, m.Destination, m.RoutingKey, m.Arguments))
	}
	return nil, fmt.Errorf("a link cannot call %s", m.Key())
}

func (c *localConn) Sink(context.Context) (Sink, error) {
	e, err := c.newEnd()
	if err != nil {
		return nil, err
	}
	return e, nil
}

func (c *localConn) Source(_ context.Context, s Subscription) (Source, error) {
	e, err := c.newEnd()
	if err != nil {
		return nil, err
	}
	s.Tag = cmp.Or(s.Tag, "link")
	e.subscription = s
	e.cancelled, e.cancel = context.WithCancel(context.Background())
	err = e.local.Consume(s.Queue, s.Prefetch, frontend.Subscription{Tag: s.Tag, NoAck: s.NoAck, Exclusive: s.Exclusive, Arguments: s.Arguments,
		Unleased: true, Relay: true, Unthrottled: c.opts.Unthrottled})
	if err != nil {
		e.Close()
		return nil, err
	}
	return e, nil
}

func (e *localEnd) Close() {
	e.local.Close()
	<-e.done
}

func (e *localEnd) Receive(ctx context.Context) (batch []Message, err error) {
	wait, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(e.cancelled, stop)()
	var m Message
	for size := 0; size < batchBytes; size += m.size() {
		last := e.cancelled.Err() != nil // read first: a delivery may come just before the cancellation
		d, err := e.local.Receive(wait)
		switch {
		case err == nil:
		case err != wait.Err():
			return nil, err
		case len(batch) > 0:
			return batch, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case last:
			return nil, io.EOF
		default:
			continue
		}
		if batch == nil {
			stop() // the rest of the batch is what has arrived already
			batch = make([]Message, 0, 1+min(e.local.Arrived(), batchBytes/(&Message{Body: d.Body}).size()))
		}
		m = Message{Exchange: intern(m.Exchange, d.Exchange), RoutingKey: intern(m.RoutingKey, d.RoutingKey),
			Properties: d.Properties, Envelope: d.Envelope, Body: d.Body, Tag: d.Tag, Redelivered: d.Redelivered, Failures: d.Failures, Offset: d.Offset}
		batch = append(batch, m)
	}
	return batch, nil
}

// intern returns b as a string, without an allocation if it equals the previous one.
func intern(previous string, b []byte) string {
	if previous == string(b) {
		return previous
	}
	return string(b)
}

func (e *localEnd) Ack(tags ...uint64) (err error) {
	e.acks.merge(tags, func(tag uint64, multiple bool) { err = cmp.Or(err, e.local.Settle(tag, multiple, queue.Ack)) })
	return err
}

func (e *localEnd) Cancel(context.Context) error {
	defer e.cancel()
	return e.local.Cancel(e.subscription.Tag)
}

func (e *localEnd) Backlog(ctx context.Context) (int, error) {
	return backlog(ctx, e.conn, e.subscription.Queue)
}

func (e *localEnd) Publish(ctx context.Context, messages []Message) error {
	defer context.AfterFunc(ctx, e.local.Close)() // only the connection's end interrupts its waits
	e.batch = e.batch[:0]
	for i := range messages {
		m := &messages[i]
		e.batch = append(e.batch, frontend.Message{Exchange: m.Exchange, RoutingKey: m.RoutingKey, Queue: m.Queue,
			Mandatory: true, Properties: m.Properties, Envelope: m.Envelope, Body: m.Body})
	}
	defer clear(e.batch)
	e.add(messages)
	n, err := e.local.Publish(e.batch...)
	if err == nil || e.local.Cause() != nil {
		return err
	}
	e.withdraw(len(messages) - n)
	return e.refuse(ctx, len(messages)-n, err)
}

func (e *localEnd) Blocked() string { return e.local.BlockedBy() }

// Confirm implements frontend.Confirmer.
func (e *localEnd) Confirm(first, last uint64, refused []uint64, _ bool) {
	for _, seq := range refused {
		e.answer(seq, seq, ErrNacked)
	}
	e.answer(first, last, nil)
}

// Return implements frontend.Confirmer.
func (e *localEnd) Return(seq uint64, _ block.Record) { e.answer(seq, seq, ErrUnroutable) }
