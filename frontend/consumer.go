package frontend

import (
	"crypto/rand"
	"encoding/base64"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
)

// Consumer is a basic.consume of a channel.
type Consumer struct {
	queue.Consumer
	handle    queue.Handle
	queue     string // its name
	del       *Deliveries
	quorum    bool          // the type of the queue when the consumer began
	timeout   int64         // for acknowledgements in milliseconds, as the client asked; queue.None if it did not
	every     time.Duration // how often its acknowledgements are looked at, at most; guarded by deliveries.mu
	announced bool          // consume-ok is sent, or not wanted; guarded by deliveries.mu
	place     place         // in the channel's limiter; guarded by deliveries.mu
	arguments []byte        // of basic.consume, encoded

	// For status reports, guarded by deliveries.mu: messages delivered, and those of them that are unacknowledged.
	delivered, unacked uint64
}

// Wake implements transport.Waker.
func (c *Consumer) Wake() { c.handle.Wake(&c.Consumer) }

// Reserve, Unreserve, Deliver and Cancelled make a consumer the queue.Receiver of itself.

// Reserve implements queue.Receiver.
func (c *Consumer) Reserve(_ *queue.Consumer, n int) int {
	out := c.del.c.Out
	if out.Broken() || !out.Admit(c) {
		return 0 // what is sent to a broken connection would be lost if it needs no acknowledgement
	}
	c.del.mu.Lock()
	if c.NoAck {
		defer c.del.mu.Unlock()
		return c.del.limiter.pass(c, n)
	}
	granted, again := c.del.limiter.reserve(c, n)
	c.del.mu.Unlock()
	if again {
		c.Wake()
	}
	return granted
}

// Unreserve implements queue.Receiver.
func (c *Consumer) Unreserve(_ *queue.Consumer, n int) {
	if c.NoAck {
		return
	}
	c.del.mu.Lock()
	wake := c.del.limiter.release(n)
	c.del.mu.Unlock()
	wakeAll(wake)
}

// Deliver implements queue.Receiver: it gives the messages their delivery tags, notes them as unacknowledged and queues the
// frames, all under the channel's lock, so that tags are in order on the wire.
func (c *Consumer) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	d := c.del
	if v := d.c.firehose(); v != nil {
		d.trace(v, c.queue, pieces)
	}
	if list := d.c.srv.tracers.Load(); list != nil {
		d.follow(*list, c.handle, c.queue, c.NoAck, pieces)
	}
	out := d.c.Out
	n, again := 0, 0
	d.mu.Lock()
	d.announce(c)
	out.Lock()
	for i := range pieces {
		p := &pieces[i]
		n += p.Count
		if p.Redelivered {
			again += p.Count
		}
		first := d.nextTag
		d.nextTag += uint64(p.Count)
		c.delivered += uint64(p.Count)
		d.tally.Delivered += uint64(p.Count)
		if !c.NoAck {
			d.track(delivery{first: first, n: uint32(p.Count), left: uint32(p.Count), offset: p.First,
				handle: c.handle, consumer: c}, c.every)
		}
		if !out.Stopped() {
			d.ch.owner.Send(c, first, p)
		}
	}
	out.UnlockForFlush()
	d.tally.Redelivered += uint64(again)
	if c.NoAck {
		d.tally.DeliveredNoAck += uint64(n)
	}
	d.mu.Unlock()
	d.c.stats.of(c.quorum).delivered(n, again, c.NoAck)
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

// Deliveries is the consuming side of a channel: its consumers, its unacknowledged deliveries, its prefetch limits.
type Deliveries struct {
	c  *Conn
	ch *Channel
	// shared is limiter.limit for the queues of other nodes.
	shared queue.SharedPrefetch

	mu        sync.Mutex // guards what queue runners touch, too
	nextTag   uint64
	unacked   unacked
	watch     ackWatch
	limiter   limiter
	consumers map[string]*Consumer
	reply     *replyConsumer // nil: none; changed by the channel's owner only
	holding   bool           // a method that may cancel consumers is being answered
	cancels   []*Consumer
	tally     deliverTally
	copies    []tracedCopy // see trace
	copied    atomic.Bool  // there are some

	// The channel's owner:
	prefetch int // of consumers to come; it is changed under mu
	lastGet  queueType
	acks     []ackRun
	settled  []*queue.Settlement // on their way to the queues
	tx       bool
	held     []heldAck // acknowledgements of the open transaction
}

// SetPrefetch sets the prefetch limit: of the whole channel, at once, or of consumers that are started later. 0 means no limit. It answers with qos-ok, ahead of
// the first delivery that the limit allows.
func (d *Deliveries) SetPrefetch(count uint16, global bool, answer func()) {
	if global {
		defer d.shared.Set(uint32(count))
	}
	var wake []*Consumer
	d.mu.Lock()
	if global {
		wake = d.limiter.set(int(count))
	} else {
		d.prefetch = int(count)
	}
	answer()
	d.mu.Unlock()
	wakeAll(wake)
}

// Subscription describes a consumer to start.
type Subscription struct {
	Tag       string     // unique in the channel; empty for a generated one
	NoAck     bool       // deliveries are settled when they are sent
	Exclusive bool       // the queue may have no other consumer
	Arguments wire.Table // as in basic.consume
	Silent    bool       // Sender.Started is not called
	Patient   bool       // the client cannot be told of a cancellation, so wait for an unreachable queue
}

func (s *Subscription) tag() string {
	if s.Tag == "" {
		return "amq.ctag-" + randomName()
	}
	return s.Tag
}

// Consume checks access to the named queue and starts a consumer. It waits for the queue.
func (d *Deliveries) Consume(name string, m Subscription) error {
	h, err := d.c.Access.QueueForRead(name)
	if err != nil {
		return err
	}
	args, err := cluster.CheckConsumeArguments(name, d.c.VHost, m.Arguments)
	if err != nil {
		return err
	}
	tag := m.tag()
	c := &Consumer{handle: h, queue: name, del: d, quorum: d.c.Access.IsQuorum(h.ID()), timeout: args.Timeout, arguments: m.Arguments.Encode()}
	c.every = ackCheckInterval(d.timeoutOf(ackTimeoutKey{h, c}))
	c.Consumer = queue.Consumer{Tag: tag, NoAck: m.NoAck, Exclusive: m.Exclusive, Priority: args.Priority, Prefetch: d.prefetch, Receiver: c,
		Shared: &d.shared, Patient: m.Patient}
	d.mu.Lock()
	if old := d.consumers[tag]; old != nil && d.c.Access.Exists(old.handle.ID()) || d.reply != nil && d.reply.consumer.Tag == tag {
		d.mu.Unlock()
		return errTagInUse(tag)
	}
	c.announced = m.Silent
	d.consumers[tag] = c
	d.mu.Unlock()
	if err := h.Consume(&c.Consumer); err != nil {
		d.forget(c)
		return d.c.Access.QueueError(err, name)
	}
	d.mu.Lock()
	d.announce(c)
	d.mu.Unlock()
	return nil
}

func errTagInUse(tag string) error {
	return wire.Errorf(wire.NotAllowed, "attempt to reuse consumer tag '%s'", tag)
}

// announce sends consume-ok unless it was sent. mu is held.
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

// Cancel ends a consumer and answers with cancel-ok, after its last delivery. Unknown tags are fine. It waits for the queue.
func (d *Deliveries) Cancel(tag string) {
	if d.reply != nil && d.reply.consumer.Tag == tag {
		d.endReplies()
	}
	d.mu.Lock()
	c := d.consumers[tag]
	delete(d.consumers, tag)
	d.mu.Unlock()
	if c != nil {
		// What the client has acknowledged before makes room for messages that come before cancel-ok, as in RabbitMQ. Counting them has
		// the queue look after its consumers.
		_, _ = c.handle.Status()
		c.handle.Cancel(&c.Consumer)
	}
}

// cancelled handles the end of a consumer whose queue is deleted, or cannot be reached: clients that understand it are told.
func (d *Deliveries) cancelled(c *Consumer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.consumers[c.Tag] != c {
		return
	}
	d.announce(c) // the queue may be gone before consume has come to that
	delete(d.consumers, c.Tag)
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
		delete(d.consumers, c.Tag)
	}
	d.mu.Unlock()
}

// HoldCancels keeps back basic.cancel until resume, so that it follows the answer to the method that caused it (queue.delete).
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
	p, remaining, ok, err := h.Get(noAck)
	if err != nil {
		return false, d.c.Access.QueueError(err, name)
	}
	if !ok {
		d.statsOfGet(h).getEmpty.Add(1)
		d.mu.Lock()
		d.tally.GotNothing++
		d.mu.Unlock()
		return false, nil
	}
	var r block.Record
	if _, err := block.Parse(p.Records, p.Tail, &r); err != nil {
		return false, err
	}
	d.statsOfGet(h).got(noAck, p.Redelivered)
	if v := d.c.firehose(); v != nil {
		d.trace(v, name, []queue.Piece{p})
		d.publishTraced()
	}
	if list := d.c.srv.tracers.Load(); list != nil {
		d.follow(*list, h, name, noAck, []queue.Piece{p})
	}
	every := ackCheckInterval(d.timeoutOf(ackTimeoutKey{handle: h}))
	defer d.c.Out.Flush(true) // after d.mu is released
	d.mu.Lock()
	defer d.mu.Unlock()
	tag := d.nextTag
	d.nextTag++
	d.tally.Got++
	if p.Redelivered {
		d.tally.Redelivered++
	}
	if noAck {
		d.tally.GotNoAck++
	} else {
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
	if d.tx {
		d.rollback()
		d.tx = false
	}
	d.endReplies()
	d.mu.Lock()
	d.stopWatch()
	list := make([]*Consumer, 0, len(d.consumers))
	for _, c := range d.consumers {
		list = append(list, c)
	}
	clear(d.consumers)
	d.mu.Unlock()
	for _, c := range list {
		c.handle.Cancel(&c.Consumer)
	}
	d.acks = d.acks[:0]
	d.mu.Lock()
	rejected := d.tally.Rejected
	d.mu.Unlock()
	d.Recover(queue.Abandon)
	d.mu.Lock()
	d.tally.Rejected = rejected // the client did not ask for that
	d.mu.Unlock()
}
