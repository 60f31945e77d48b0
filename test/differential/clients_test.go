//go:build e2e && linux

package differential

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// connect opens a connection that ends with ctx. Like most clients it accepts the heartbeat that
// the broker proposes, and does not reconnect.
func (b *broker) connect(ctx context.Context, vhost string) *amqp.Connection {
	return must(amqp.DialConfig(b.uri(vhost), amqp.Config{Heartbeat: time.Nanosecond, Dial: func(network, address string) (net.Conn, error) {
		nc, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			context.AfterFunc(ctx, func() { _ = nc.Close() })
		}
		return nc, err
	}}))
}

// clients run one plan on one site. Only the goroutines of consumers run beside their caller.
type clients struct {
	*plan
	site       *site
	ctx        context.Context // ends all connections
	publishing []*amqp.Channel
	confirms   map[string]*amqp.DeferredConfirmation // by body
	inboxes    []*inbox                              // one for each queue
	observers  [3]*amqp.Connection                   // opened after the fault
}

// inbox is the client of one queue.
type inbox struct {
	plannedQueue
	conn *amqp.Connection // nil until the queue is declared
	ch   *amqp.Channel

	mu       sync.Mutex
	got      map[string]bool // by body; true if the planned consumer has got it
	reading  bool            // a consumer is running
	held     []amqp.Delivery
	released bool
}

// last is the message that tests the binding and the consumer of each queue after the fault.
const last = "last"

func (c *clients) connect(node int) *amqp.Connection {
	return c.site.nodes[node].connect(c.ctx, c.vhost)
}

// setUp returns when the messages before the fault have reached their queues and consumers.
func (c *clients) setUp() {
	admin := &side{broker: c.site.nodes[0].broker, vhost: c.vhost}
	admin.put("vhosts/~", object{})
	admin.put("permissions/~/guest", permissions(".*", ".*", ".*"))
	for node := range c.site.nodes {
		until("vhost on each node", func() bool { return admin.try(func(*side) { check(c.connect(node).Close()) }) == nil })
	}
	ch := must(c.connect(0).Channel())
	check(ch.ExchangeDeclare(planExchange, "topic", c.durable, false, false, false, nil))
	for _, q := range c.queues {
		in := &inbox{plannedQueue: q, got: map[string]bool{}}
		if c.inboxes = append(c.inboxes, in); q.late {
			continue
		}
		// On a busy machine RabbitMQ may fail to start a quorum queue, and then removes it.
		var err error
		until("queue "+q.name, func() bool {
			err = admin.try(func(*side) { c.declare(in) })
			return !strings.Contains(fmt.Sprint(err), "cluster_not_formed")
		})
		check(err)
	}
	c.confirms = map[string]*amqp.DeferredConfirmation{}
	for _, p := range c.publishers {
		ch := must(c.connect(p.node).Channel())
		if c.publishing = append(c.publishing, ch); p.confirms {
			check(ch.Confirm(false))
		}
	}
	c.publish("before", 0)
	for _, in := range c.inboxes {
		want := 0
		for _, m := range c.messages {
			if m.stage == "before" && m.reaches(in.plannedQueue) {
				want++
			}
		}
		until("messages in "+in.name, func() bool {
			if in.late || in.acks != "" {
				return len(in.received()) == want
			}
			return must(in.ch.QueueDeclarePassive(in.name, false, false, false, false, nil)).Messages == want
		})
	}
	// A confirm shows that the queues have stored the earlier messages, too.
	check(ch.Confirm(false))
	confirmed(must(ch.PublishWithDeferredConfirm(planExchange, "all", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent})))
}

// declare creates and binds a queue, and starts its consumer.
func (c *clients) declare(in *inbox) {
	conn, arguments := c.connect(in.home), amqp.Table{}
	if in.kind == "quorum" {
		arguments["x-queue-type"] = in.kind
	}
	ch := must(conn.Channel())
	must(ch.QueueDeclare(in.name, in.kind == "classic" || in.kind == "quorum", in.kind == "auto-delete", in.kind == "exclusive", false, arguments))
	check(ch.QueueBind(in.name, in.name, planExchange, false, nil))
	if !in.late {
		check(ch.QueueBind(in.name, "all", planExchange, false, nil))
	}
	if in.node != in.home {
		check(conn.Close())
		conn = c.connect(in.node)
		ch = must(conn.Channel())
	}
	if in.conn, in.ch = conn, ch; in.acks != "" {
		check(in.consume(ch, true))
	}
}

// declareLate declares the queues that are due during the fault. Either broker may refuse.
func (c *clients) declareLate() (refusals error) {
	for _, in := range c.inboxes {
		if in.late {
			refusals = errors.Join(refusals, new(side).try(func(*side) { c.declare(in) }))
		}
	}
	return refusals
}

// consume starts the planned consumer, or one that collects what is left.
func (in *inbox) consume(ch *amqp.Channel, planned bool) error {
	automatic := planned && in.acks == "automatic"
	deliveries, err := ch.Consume(in.name, "", automatic, false, false, false, nil)
	if err != nil {
		return err
	}
	in.setReading(true)
	go func() {
		defer in.setReading(false)
		for d := range deliveries {
			in.mu.Lock()
			in.got[string(d.Body)] = planned
			if in.acks == "late" && !in.released {
				in.held = append(in.held, d)
			} else if !automatic {
				_ = d.Ack(false) // the fault may have closed the channel
			}
			in.mu.Unlock()
		}
	}()
	return nil
}

func (in *inbox) setReading(on bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.reading = on
}

func (in *inbox) isReading() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.reading
}

func (in *inbox) received() map[string]bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return maps.Clone(in.got)
}

// release acknowledges what a late consumer holds.
func (in *inbox) release() {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, d := range in.held {
		_ = d.Ack(false) // the fault may have closed the channel
	}
	in.held, in.released = nil, true
}

// publish spreads the messages of a stage over some time. It waits for no confirm, and the messages
// are too small to fill the socket of a blocked connection.
func (c *clients) publish(stage string, over time.Duration) {
	due := slices.DeleteFunc(slices.Clone(c.messages), func(m plannedMessage) bool { return m.stage != stage })
	begin := time.Now()
	for i, m := range due {
		time.Sleep(time.Until(begin.Add(over * time.Duration(i) / time.Duration(len(due)))))
		message := amqp.Publishing{Body: []byte(m.body), DeliveryMode: either(m.persistent, amqp.Persistent, amqp.Transient)}
		// An error means that the connection is lost, which kept reports.
		c.confirms[m.body], _ = c.publishing[m.publisher].PublishWithDeferredConfirm(m.exchange, m.key, false, false, message)
	}
}

// channelFor returns a new channel that may use the queue, or nil if its owner has gone.
func (c *clients) channelFor(in *inbox, node int) *amqp.Channel {
	if in.conn == nil {
		return nil
	}
	if in.kind == "exclusive" {
		ch, _ := in.conn.Channel()
		return ch
	}
	if c.observers[node] == nil || c.observers[node].IsClosed() {
		c.observers[node] = c.connect(node)
	}
	return must(c.observers[node].Channel())
}

func (c *clients) exists(in *inbox, node int) bool {
	ch := c.channelFor(in, node)
	if ch == nil {
		return false
	}
	defer ch.Close()
	_, err := ch.QueueDeclarePassive(in.name, false, false, false, false, nil)
	return err == nil
}

// carryOn sends the messages after the fault, once each node has reached each queue again.
func (c *clients) carryOn() {
	for _, in := range c.inboxes {
		for node := range c.site.nodes {
			c.exists(in, node)
		}
		in.release()
	}
	c.publish("after", 0)
	ch := must(c.connect(c.victim).Channel())
	for _, in := range c.inboxes {
		check(ch.Publish(planExchange, in.name, false, false, amqp.Publishing{Body: []byte(last)}))
	}
}

// kept returns what the site has shown to have kept so far. It is complete once each queue has
// delivered the last message of each publisher that is still connected.
func (c *clients) kept() (kept assets, complete bool) {
	kept, complete = assets{}, true
	for _, in := range c.inboxes {
		of := func(what, name string) asset { return asset{what, name, in.name, in.kind} }
		got, exists := in.received(), c.exists(in, in.home)
		for _, m := range c.messages {
			if _, ok := got[m.body]; ok {
				kept[of("message", m.body)] = nil
			} else if exists && m.stage == "after" && m.target == (target{"", in.name}) && !c.publishing[m.publisher].IsClosed() {
				complete = false
			}
		}
		if in.conn != nil && !in.ch.IsClosed() {
			kept[of("connection", "of its client")] = nil
		}
		if !exists {
			continue
		}
		kept[of("queue", in.name)] = nil
		planned, bound := got[last]
		if complete = complete && bound; bound {
			kept[of("binding", planExchange)] = nil
		}
		if planned && in.isReading() {
			kept[of("consumer", in.acks)] = nil
		}
		if !in.isReading() {
			if ch := c.channelFor(in, in.home); ch != nil {
				_ = in.consume(ch, false) // the queue may just have gone, and the next call shows that
			}
		}
	}
	for i, ch := range c.publishing {
		if !ch.IsClosed() {
			kept[asset{what: "connection", name: fmt.Sprint("of the publisher on node ", c.publishers[i].node)}] = nil
		}
	}
	return kept, complete
}

// describe adds the traits to what another site has kept. The confirms are those of this one.
func (c *clients) describe(kept assets) {
	for _, q := range c.queues {
		for a := range kept {
			if a.queue == q.name {
				kept[a] = c.traits(q)
			}
		}
		for _, m := range c.messages {
			if a := (asset{"message", m.body, q.name, q.kind}); has(kept, a) {
				kept[a] = c.messageTraits(m, q, c.confirms[m.body] != nil && c.confirms[m.body].Acked())
			}
		}
	}
}

func has(kept assets, a asset) bool {
	_, ok := kept[a]
	return ok
}
