package frontend

import (
	"crypto/rand"
	"encoding/base64"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/cost"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Consumer is one subscription of a channel to a queue. Protocols only read its Tag, NoAck,
// CreditSource and Stream; its methods are for the queue and the outbox.
type Consumer struct {
	queue.Consumer
	CreditSource CreditSource // see Subscription
	handle       queue.Handle
	queue        string // the queue's name
	del          *Deliveries
	quorum       bool          // the queue was a quorum queue when the consumer started
	relay        bool          // see Subscription.Relay
	unleased     bool          // see Subscription.Unleased
	lease        int32         // x-ack-lease in milliseconds, 0 for none, or queue.None for that of the queue
	timeout      int64         // x-consumer-timeout in milliseconds, or queue.None
	every        time.Duration // interval of timeout checks; guarded by del.mu
	announced    bool          // Sender.Started was called or is not wanted; guarded by del.mu
	place        place         // in the channel's limiter; guarded by del.mu
	ticket       Ticket        // in the outboxLine; guarded by the outbox's lock
	arguments    []byte        // Subscription.Arguments, encoded
	charged      int           // bytes beside cost.Consumer

	// Forbidden is set before Sender.Cancelled if the user has lost the right to read the queue.
	Forbidden error
	binding   *cluster.BindingSpec // see Subscription
	started   bool                 // the queue has attached it; guarded by del.mu
	departed  bool                 // see depart; guarded by del.mu
	inLine    bool                 // guarded by outputLine.mu
	unlisted  atomic.Bool          // it has left del.consumers

	// Message counts for status reports, guarded by del.mu.
	delivered, unacked uint64
	times              ackTimes
}

// Wake implements transport.Waker.
func (c *Consumer) Wake() { c.handle.Wake(&c.Consumer) }

// Reserve implements queue.Receiver.
func (c *Consumer) Reserve(from *queue.Consumer, n int) int {
	if c.del.c.Out.Broken() || !c.admit(from) {
		return 0 // a NoAck delivery to a broken connection would be lost
	}
	if c.CreditSource != nil {
		n = c.CreditSource.Reserve(n)
	}
	d, allowed := c.del, n
	var granted int
	var wake []*Consumer
	d.mu.Lock()
	if c.NoAck {
		granted, wake = d.limiter.pass(c, n)
	} else {
		if d.leases != nil {
			allowed = d.leases.allow(c, n)
		}
		granted, wake = d.limiter.reserve(c, allowed)
	}
	d.watchClaims()
	d.mu.Unlock()
	if allowed < n && c.CreditSource != nil {
		c.CreditSource.Unreserve(n - allowed)
	}
	wakeAll(wake)
	return granted
}

// Unreserve implements queue.Receiver.
func (c *Consumer) Unreserve(_ *queue.Consumer, n int) {
	if c.CreditSource != nil {
		c.CreditSource.Unreserve(n)
	}
	if c.NoAck {
		return
	}
	c.del.mu.Lock()
	wake := c.del.limiter.release(n)
	c.del.watchClaims()
	c.del.mu.Unlock()
	wakeAll(wake)
}

// Deliver implements queue.Receiver. It assigns delivery tags, tracks the deliveries and encodes
// them under one lock, so that tags are in order on the wire.
func (c *Consumer) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	d := c.del
	packed := c.Stream != nil && c.Stream.Packed // traces cannot show packed records
	if v := d.c.firehose(); v != nil && !packed {
		d.trace(v, c.queue, pieces)
	}
	if list := d.c.srv.tracers.Load(); list != nil && !packed {
		d.follow(*list, c.handle, c.queue, c.NoAck, pieces)
	}
	if d.recorded() && !packed {
		d.recordDelivered(d.holderOf(c.handle, c), c.queue, c.NoAck, pieces...)
	}
	out := d.c.Out
	n, again := 0, 0
	var sent time.Duration
	if !c.NoAck {
		sent = d.age()
	}
	d.mu.Lock()
	d.announce(c)
	out.Lock()
	for i := range pieces {
		p := &pieces[i]
		messages := uint64(p.Count)
		if packed {
			messages = stream.End(p) - p.First
		}
		n += int(messages)
		if p.Redelivered {
			again += p.Count
		}
		first := d.nextTag
		d.nextTag += uint64(p.Count)
		c.delivered += messages
		if !c.NoAck {
			d.track(delivery{first: first, n: uint32(p.Count), left: uint32(p.Count), offset: p.First,
				handle: c.handle, consumer: c, sent: sent}, c.every)
		}
		if !out.Stopped() {
			d.ch.owner.Send(c, first, p)
		}
	}
	out.UnlockForFlush()
	stats := c.stats()
	d.count(c.handle, stats, msgstat.Delivered.NoAckIf(c.NoAck), uint64(n))
	d.count(c.handle, stats, msgstat.Redelivered, uint64(again))
	d.mu.Unlock()
}

// Flush implements queue.Receiver.
func (c *Consumer) Flush(_ *queue.Consumer, inline bool) {
	c.del.publishTraced()
	c.del.c.Out.Flush(inline)
}

// Cancelled implements queue.Receiver.
func (c *Consumer) Cancelled(*queue.Consumer) { c.del.cancelled(c) }

func wakeAll(list []*Consumer) {
	for _, c := range list {
		c.Wake()
	}
}

// Deliveries is the consuming side of a Channel: consumers, delivery tags, unacknowledged
// deliveries and prefetch limits. Tags count up from 1.
type Deliveries struct {
	c  *Conn
	ch *Channel
	// clock is that of c, or see RunBy.
	clock *AckClock
	// shared passes limiter.limit to queues on other nodes.
	shared queue.SharedPrefetch
	// cancelling orders cancelForbidden with the channel's own cancellations. It is taken before mu.
	cancelling tasks.Mutex

	mu        sync.Mutex // guards this group, which queues use too; taken before the outbox's lock
	nextTag   uint64
	unacked   unacked
	watch     ackWatch
	leases    *leases // nil until a lease is extended or expires
	limiter   limiter
	consumers map[string]*Consumer
	reply     *replyConsumer // nil if none; changed only by the channel's goroutine
	cancels   []*Consumer
	tally     deliverTally
	copies    []tracedCopy // firehose copies that wait for publishTraced
	copied    atomic.Bool  // copies is not empty
	holding   bool         // see HoldCancels

	// Only the goroutine that uses the channel changes the rest.
	prefetch int // limit of future consumers; changed under mu
	lastGet  queueType
	hint     *sizeHint // may be nil
	acks     []ackRun
	settled  []*queue.Settlement // not pushed to the queues yet
	consumed bool                // the channel has had a consumer
	tx       bool
	held     []heldAck // acknowledgements of the open transaction
}

// SetPrefetch sets the prefetch limit of each future consumer, or with global that of the whole
// channel at once. 0 means no limit. It calls answer, which must not block, before any delivery
// that the new limit allows.
func (d *Deliveries) SetPrefetch(count uint16, global bool, answer func()) {
	if global {
		defer d.shared.Set(uint32(count))
	}
	var wake []*Consumer
	d.mu.Lock()
	if global {
		wake = d.limiter.set(int(count))
		d.watchClaims()
	} else {
		d.prefetch = int(count)
	}
	answer()
	d.mu.Unlock()
	wakeAll(wake)
}

// RelayArgument is the consumer argument with which another broker's shovel or federation link sets
// Subscription.Relay. A link ends for its own reasons, and never because of a message.
const RelayArgument = "x-relay"

// Subscription describes a consumer to start.
type Subscription struct {
	Tag       string     // unique in the channel; empty for a generated one
	NoAck     bool       // deliveries are settled when they are sent
	Exclusive bool       // the queue may have no other consumer
	Arguments wire.Table // as in basic.consume
	Silent    bool       // Sender.Started is not called
	Patient   bool       // the client cannot be told of a cancellation, so wait for an unreachable queue
	Unleased  bool       // the queue's lease does not apply, because the protocol must not repeat a delivery
	Relay     bool       // what the consumer holds when it ends is no failed delivery; see RelayArgument

	Unthrottled bool // see queue.Consumer

	// Reading, if set, requires a stream. Arguments are then only shown, not interpreted.
	Reading *queue.Reading
	// Chunks, if set, is the credit of a Packed Reading: each piece takes 1. After adding to it the
	// protocol calls Deliveries.Wake.
	Chunks *atomic.Int64
	// Binding, if set, is how the protocol feeds the queue for a client that has subscribed to an
	// exchange. The consumer ends when the user may no longer read that way.
	Binding *cluster.BindingSpec
	// CreditSource, if set, paces the consumer. Its channel must have no prefetch limit.
	CreditSource CreditSource
}

func (s *Subscription) tag() string {
	if s.Tag == "" {
		return "amq.ctag-" + randomName()
	}
	return s.Tag
}

// Consume checks access to the named queue and starts a consumer. It waits for the queue.
func (d *Deliveries) Consume(name string, m Subscription) (err error) {
	defer func() { d.c.noteRefusal(name, err) }()
	defer d.c.ReviewSince(d.c.Reviews())
	h, err := d.c.Access.QueueForRead(name)
	if err != nil {
		return err
	}
	args, err := d.consumeArguments(name, h, &m)
	if err != nil {
		return err
	}
	tag := m.tag()
	c := &Consumer{handle: h, queue: name, del: d, quorum: d.c.Access.IsQuorum(h.ID()), timeout: args.Timeout, arguments: m.Arguments.Encode()}
	if m.Relay && args.Reading != nil { // a link may pass the messages on over AMQP 1.0
		args.Reading.Enveloped = true
	}
	if !m.Unleased && !m.NoAck && args.Reading == nil {
		c.lease = args.Lease
	}
	c.binding, c.unleased = m.Binding, m.Unleased
	relay, _ := m.Arguments.Get(RelayArgument)
	c.relay = (m.Relay || relay.Equal(wire.Bool(true))) && args.Reading == nil
	c.every = d.limitOf(ackTimeoutKey{h, c}).interval()
	c.Consumer = queue.Consumer{Tag: tag, NoAck: m.NoAck, Exclusive: m.Exclusive, Priority: args.Priority, Prefetch: d.prefetch, Receiver: c,
		Shared: &d.shared, Patient: m.Patient, FailsOver: m.Relay, Unthrottled: m.Unthrottled, Stream: args.Reading}
	if c.CreditSource = m.CreditSource; c.CreditSource != nil {
		c.Metered, c.Credit = true, c.CreditSource.Credit
	}
	if c.Stream != nil {
		c.handle = newStreamReader(c, m.Chunks)
	}
	d.mu.Lock()
	if old := d.consumers[tag]; old != nil && d.c.Access.Exists(old.handle.ID()) || d.reply != nil && d.reply.consumer.Tag == tag {
		d.mu.Unlock()
		return errTagInUse(tag)
	}
	if err := d.c.Cluster.CountConsumers(1); err != nil {
		d.mu.Unlock()
		return err
	}
	c.charged = c.extraBytes()
	d.c.Cluster.Charge(c.charged)
	c.announced = m.Silent
	d.unlist(tag)
	d.consumers[tag], d.consumed = c, true
	d.mu.Unlock()
	if err := c.handle.Consume(&c.Consumer); err != nil {
		d.forget(c)
		return d.c.Cluster.QueueError(err, name)
	}
	d.mu.Lock()
	d.announce(c)
	if c.started = true; d.consumers[tag] == c {
		c.report("consumer.created")
	}
	d.mu.Unlock()
	return nil
}

// extraBytes estimates what c takes beside cost.Consumer.
func (c *Consumer) extraBytes() int {
	n := len(c.Tag) + len(c.queue) + cap(c.arguments)
	if c.Stream == nil {
		return n
	}
	for _, v := range c.Stream.Filter.Values {
		n += cost.Value + len(v)
	}
	return n + cost.StreamReader + cap(c.Stream.Filter.Expression)
}

func errTagInUse(tag string) error {
	return wire.Errorf(wire.NotAllowed, "attempt to reuse consumer tag '%s'", tag)
}

// announce calls Sender.Started at most once. mu is held.
func (d *Deliveries) announce(c *Consumer) {
	if !c.announced {
		c.announced = true
		d.ch.owner.Started(c)
	}
}

// randomName returns 22 random characters of URL-safe base64.
func randomName() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// Cancel ends a consumer and returns after its last delivery. It ignores unknown tags.
func (d *Deliveries) Cancel(tag string) {
	d.cancelling.Lock()
	defer d.cancelling.Unlock()
	if d.reply != nil && d.reply.consumer.Tag == tag {
		d.endReplies()
	}
	d.mu.Lock()
	c := d.consumers[tag]
	full := c != nil && c.Prefetch > 0 && c.unacked >= uint64(c.Prefetch)
	if c != nil {
		c.depart(LeftCancelled, nil)
	}
	d.unlist(tag)
	d.mu.Unlock()
	if c == nil {
		return
	}
	if !full {
		// As in RabbitMQ, earlier acknowledgements release further deliveries before the
		// cancellation. Status makes the queue serve its consumers first.
		_, _ = c.handle.Status()
	}
	c.handle.Cancel(&c.Consumer)
}

// cancelled ends a consumer whose queue is deleted or unreachable.
func (d *Deliveries) cancelled(c *Consumer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.consumers[c.Tag] != c {
		return
	}
	d.announce(c) // the queue may be gone before Consume returns
	c.depart(c.whyCancelled())
	d.unlist(c.Tag)
	if d.holding {
		d.cancels = append(d.cancels, c)
		return
	}
	d.ch.owner.Cancelled(c)
}

// forget frees the tag of c.
func (d *Deliveries) forget(c *Consumer) {
	d.mu.Lock()
	if d.consumers[c.Tag] == c {
		d.unlist(c.Tag)
	}
	d.mu.Unlock()
}

// HoldCancels delays Sender.Cancelled until ResumeCancels, so that a protocol can first answer the
// request that deletes the queue.
func (d *Deliveries) HoldCancels() {
	d.mu.Lock()
	d.holding = true
	d.mu.Unlock()
}

// ResumeCancels reports the cancellations that HoldCancels has delayed.
func (d *Deliveries) ResumeCancels() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.holding = false
	for _, c := range d.cancels {
		d.ch.owner.Cancelled(c)
	}
	d.cancels = nil
}

// Delivery is a single delivered message.
type Delivery struct {
	block.Record
	Tag         uint64
	Redelivered bool
	Failures    uint32 // x-delivery-count; 0 if the queue does not count
	Offset      uint64 // in a stream; set only by Local.Receive
	// Buffer backs a large body, or is nil. Calling its Done lets the memory be reused early.
	Buffer *block.Buffer
}

// Get takes one message from the named queue and passes it to send, which is called like
// Sender.Send. It returns false if the queue is empty. It waits for the queue.
func (d *Deliveries) Get(name string, noAck bool, send func(m Delivery, remaining int)) (bool, error) {
	h, err := d.c.Access.QueueForRead(name)
	if err != nil {
		return false, err
	}
	if d.c.Access.IsStream(h.ID()) {
		return false, wire.Errorf(wire.NotImplemented, "basic.get not supported by stream queues queue '%s' in vhost '%s'", name, d.c.VHost)
	}
	if noAck {
		if reserved, err := d.reserveGet(h, name); err != nil {
			return false, err
		} else if reserved {
			defer d.c.srv.output.endGet(d.c.VHost)
		}
	}
	p, remaining, ok, err := d.c.get(h, name, noAck)
	if err != nil {
		return false, err
	}
	stats := d.statsOfGet(h)
	if !ok {
		d.mu.Lock()
		d.count(h, stats, msgstat.GotNothing, 1)
		d.mu.Unlock()
		return false, nil
	}
	var r block.Record
	if _, err := block.Parse(p.Records, p.Tail, &r); err != nil {
		return false, err
	}
	if v := d.c.firehose(); v != nil {
		d.trace(v, name, []queue.Piece{p})
		d.publishTraced()
	}
	if list := d.c.srv.tracers.Load(); list != nil {
		d.follow(*list, h, name, noAck, []queue.Piece{p})
	}
	if d.recorded() {
		d.recordDelivered(d.holderOf(h, nil), name, noAck, p)
	}
	every := d.limitOf(ackTimeoutKey{handle: h}).interval()
	defer d.c.Out.Flush(true) // after d.mu is released
	d.mu.Lock()
	defer d.mu.Unlock()
	tag := d.nextTag
	d.nextTag++
	d.count(h, stats, msgstat.Got.NoAckIf(noAck), 1)
	if p.Redelivered {
		d.count(h, stats, msgstat.Redelivered, 1)
	}
	if !noAck {
		d.track(delivery{first: tag, n: 1, left: 1, offset: p.First, handle: h}, every)
	}
	out := d.c.Out
	out.Lock()
	if !out.Stopped() {
		send(Delivery{Record: r, Tag: tag, Redelivered: p.Redelivered, Failures: p.Failures, Buffer: p.Buffer}, remaining)
	}
	out.UnlockForFlush()
	return true, nil
}

// close cancels all consumers and requeues what is not settled. It waits for the queues.
func (d *Deliveries) close() {
	d.cancelling.Lock()
	defer d.cancelling.Unlock()
	if d.tx {
		d.rollback()
		d.tx = false
	}
	d.endReplies()
	reason, cause := d.ch.whyStopped()
	d.mu.Lock()
	d.stopWatch()
	list := make([]*Consumer, 0, len(d.consumers))
	for _, c := range d.consumers {
		list = append(list, c)
		c.depart(reason, cause)
		d.unlist(c.Tag)
	}
	d.ch.cancelled += len(list)
	d.mu.Unlock()
	for _, c := range list {
		c.handle.Cancel(&c.Consumer)
	}
	d.acks = d.acks[:0]
	d.mu.Lock()
	rejected := d.tally.counts[msgstat.Rejected]
	d.unlockAndFree(d.abandon(func(c *Consumer) bool { return c.relay }))
	d.Recover(queue.Abandon)
	d.mu.Lock()
	d.tally.counts[msgstat.Rejected] = rejected // these requeues are not the client's
	d.mu.Unlock()
}
