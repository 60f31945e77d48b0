package perf

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/internal/tasks"
)

// consumeAhead is how many basic.consume are sent before the first is answered.
const consumeAhead = 64

// consumer is a consuming channel. Its consumer tags are indexes into subscriptions.
type consumer struct {
	channel       uint16
	subscriptions []subscription
	consumed      int       // basic.consume sent
	link          *receiver // nil unless it speaks AMQP 1.0

	message      content
	from         *subscription // of the message under way
	redelivered  bool
	tag          uint64 // last delivery tag
	acknowledged uint64 // up to and including

	replyTo string // of the last request of OpRPC
	reply   []byte // the frames that answer it
}

// subscription is a consumer's share in a queue.
type subscription struct {
	queue string
	check *queueVerifier // nil without verification
	last  lastSeen
}

// consuming is a connection with consumers. read owns all of it except counters and stopping.
type consuming struct {
	run       *run
	c         *conn
	consumers []*consumer // channel 1, 2, ...
	counters  counters
	latency   *recorderShard

	pending int           // subscriptions that are not confirmed yet
	ready   chan struct{} // closed when none is
	stop    chan struct{} // closed to end
	closed  chan struct{} // read has returned

	stopping atomic.Bool
	workers  sync.WaitGroup // see startWork

	out                   []byte // acknowledgements of the chunk
	runs                  []sentRun
	received, redelivered int64
	locked                *queueVerifier // held until the chunk ends or the queue changes
}

func openConsuming(ctx context.Context, r *run, first, n int, e endpoint) (*consuming, error) {
	c, err := dial(ctx, e, fmt.Sprintf("connection of consumer %d", first), r.readBuffer, r.frameMax)
	if err != nil {
		return nil, err
	}
	b := &consuming{
		run: r, c: c, latency: r.latency.shard(first),
		ready: make(chan struct{}), stop: make(chan struct{}), closed: make(chan struct{}),
	}
	for i := range n {
		k := &consumer{channel: uint16(i + 1)}
		for _, q := range share(first+i, r.o.Consumers, len(r.topology.queues)) {
			s := subscription{queue: r.topology.queues[q]}
			if r.o.broadcasts() {
				q = max(q, first+i) // see topology.copies
			}
			if r.verifier != nil {
				s.check, s.last = r.verifier.queues[q], make(lastSeen)
			}
			k.subscriptions = append(k.subscriptions, s)
		}
		if err := k.open(c, r.o); err != nil {
			c.socket.Close()
			return nil, err
		}
		b.consumers = append(b.consumers, k)
		b.pending += len(k.subscriptions)
	}
	return b, nil
}

func (k *consumer) open(c *conn, o *Options) error {
	if c.amqp10 {
		return k.attach(c, o)
	}
	if c.stream || c.mqtt {
		return nil
	}
	if err := c.openChannel(k.channel); err != nil {
		return err
	}
	if o.Prefetch == 0 {
		return nil
	}
	_, err := c.call(k.channel, &wire.BasicQos{PrefetchCount: uint16(o.Prefetch)}, wire.KeyBasicQosOk)
	return err
}

// subscribe appends up to n further basic.consume.
func (b *consuming) subscribe(k *consumer, n int) {
	if b.c.mqtt {
		b.subscribeMQTT(k)
		return
	}
	if b.c.amqp10 { // the link is attached already
		close(b.ready)
		return
	}
	if b.c.stream {
		b.subscribeStream(k)
		return
	}
	var args wire.Table
	if from := b.run.o.Offset; from != "" {
		args = args.Set("x-stream-offset", wire.String(from))
	}
	for ; n > 0 && k.consumed < len(k.subscriptions); n-- {
		b.out = wire.AppendMethod(b.out, k.channel, &wire.BasicConsume{
			Queue:       k.subscriptions[k.consumed].queue,
			ConsumerTag: strconv.Itoa(k.consumed),
			NoAck:       b.run.o.AutoAck,
			Arguments:   args,
		})
		k.consumed++
	}
}

// read consumes until the connection ends. It closes ready when all consumers are there.
func (b *consuming) read() {
	defer close(b.closed)
	if err := b.consume(); err != nil {
		b.run.fail(fmt.Errorf("%s: %w", b.c.name, err))
	}
	b.c.socket.Close()
}

// finish makes read acknowledge the rest, close the connection and return. Call it only once.
func (b *consuming) finish() {
	b.stopping.Store(true)
	close(b.stop)
	_ = b.c.socket.SetReadDeadline(time.Unix(1, 0))
}

func (b *consuming) consume() error {
	for _, k := range b.consumers {
		b.subscribe(k, consumeAhead)
	}
	for {
		if err := b.chunk(); err != nil {
			return err
		}
		if err := b.flush(); err != nil {
			return err
		}
		err := b.c.fill()
		switch {
		case err == nil:
		case b.stopping.Load() && errors.Is(err, os.ErrDeadlineExceeded):
			return b.end()
		default:
			return err
		}
	}
}

func (b *consuming) flush() (err error) {
	if len(b.out) > 0 {
		err = b.c.send(b.out)
		b.out = b.out[:0]
	}
	return err
}

func (b *consuming) unlockVerifier() {
	if b.locked != nil {
		b.locked.mu.Unlock()
		b.locked = nil
	}
}

// end acknowledges what was received and not acknowledged yet, and closes.
func (b *consuming) end() error {
	if b.c.mqtt {
		return b.c.send(mq.AppendEmpty(b.out, mq.TypeDisconnect))
	}
	if b.c.stream {
		return b.c.request(ws.Close, ws.OK, "OK")
	}
	b.workers.Wait()
	for _, k := range b.consumers {
		b.acknowledge(k, k.tag)
	}
	if err := b.flush(); err != nil {
		return err
	}
	if b.c.amqp10 {
		if _, err := b.c.call10("", goodbye10(), wire10.CodeClose); err != errClosed10 {
			return err
		}
		return nil
	}
	return b.c.close(settleLimit)
}

// chunk handles all frames in the buffer.
func (b *consuming) chunk() error {
	err := b.frames()
	b.unlockVerifier()
	if !b.run.o.AutoAck && b.run.o.MultiAck == 0 {
		for _, k := range b.consumers {
			b.acknowledge(k, k.tag)
		}
	}
	if b.c.amqp10 {
		b.grant(b.consumers[0])
	}
	b.account()
	return err
}

// account adds what was received since the last call to the counters.
func (b *consuming) account() {
	if b.received == 0 {
		return
	}
	now := b.run.clock.now()
	b.latency.record(now, b.runs)
	b.counters.addReceived(b.received, now)
	b.counters.redelivered.Add(b.redelivered)
	b.runs, b.received, b.redelivered = b.runs[:0], 0, 0
}

func (b *consuming) frames() error {
	if b.c.mqtt {
		return b.packets()
	}
	if b.c.amqp10 {
		return b.frames10()
	}
	if b.c.stream {
		return b.streamFrames()
	}
	for {
		f, ok, err := b.c.next()
		if err != nil || !ok {
			return err
		}
		if f.Channel == 0 || int(f.Channel) > len(b.consumers) {
			if err := b.other(nil, f); err != nil {
				return err
			}
			continue
		}
		k := b.consumers[f.Channel-1]
		var complete bool
		switch f.Type {
		case wire.FrameMethod:
			if key, _ := wire.ParseMethodKey(f.Payload); key == wire.KeyBasicDeliver {
				err = k.deliver(f.Payload[4:])
			} else {
				err = b.other(k, f)
			}
		case wire.FrameHeader:
			complete, err = k.message.header(f.Payload)
			if err == nil && b.run.o.Operation == OpRPC {
				err = b.prepareReply(k, f.Payload)
			}
		case wire.FrameBody:
			complete, err = k.message.body(f.Payload)
		}
		if err != nil {
			return err
		}
		if complete {
			if err := b.receive(k); err != nil {
				return err
			}
		}
	}
}

func (k *consumer) deliver(args []byte) error {
	d, err := wire.ParseDeliver(args)
	if err != nil {
		return err
	}
	if d.DeliveryTag != k.tag+1 {
		return fmt.Errorf("the broker delivered tag %d after %d", d.DeliveryTag, k.tag)
	}
	i := 0
	for _, digit := range d.ConsumerTag {
		i = i*10 + int(digit-'0')
	}
	if uint(i) >= uint(len(k.subscriptions)) {
		return fmt.Errorf("the broker delivered to the unknown consumer tag %q", d.ConsumerTag)
	}
	k.tag, k.redelivered, k.from = d.DeliveryTag, d.Redelivered, &k.subscriptions[i]
	k.message.begin()
	return nil
}

// receive handles a complete message.
func (b *consuming) receive(k *consumer) error {
	if b.run.o.Operation == OpRPC { // the client counts the reply
		b.out = append(b.out, k.reply...)
		return nil
	}
	b.received++
	if k.redelivered {
		b.redelivered++
	}
	id, stamped := k.message.id()
	// What an earlier run left in the queue tells nothing about this one's latency.
	if sent, ok := k.message.sent(); ok && (!stamped || b.run.o.Producers == 0 || id.run() == b.run.tag) {
		b.runs = addRun(b.runs, sent)
	}
	if q := k.from.check; q != nil {
		if b.locked != q {
			b.unlockVerifier()
			q.mu.Lock()
			b.locked = q
		}
		q.receive(id, stamped, k.redelivered, k.from.last)
	}
	delay := b.run.o.ConsumerDelay
	if b.run.o.ConsumerLag > 0 {
		sent, _ := k.message.sent()
		delay = max(delay, b.run.o.ConsumerLag-time.Duration(max(b.run.clock.now()-sent, 0)))
	}
	if delay > 0 {
		if err := b.work(delay); err != nil {
			return err
		}
	}
	if o := b.run.o; o.Work > 0 {
		b.startWork(k)
	} else if !o.AutoAck && o.MultiAck > 0 && k.tag-k.acknowledged >= uint64(o.MultiAck) {
		if b.acknowledge(k, k.tag); o.Services {
			return b.flush()
		}
	}
	return nil
}

// work publishes the stats and acknowledgements so far, and then waits.
func (b *consuming) work(delay time.Duration) error {
	b.account()
	b.unlockVerifier()
	if err := b.flush(); err != nil {
		return err
	}
	tasks.SleepUnless(b.stop, delay)
	return nil
}

// acknowledge appends the acknowledgement of all complete messages up to tag.
func (b *consuming) acknowledge(k *consumer, tag uint64) {
	if k.message.expect != 0 {
		tag--
	}
	if b.run.o.AutoAck || tag <= k.acknowledged {
		return
	}
	if k.link != nil {
		b.out = k.link.appendAccept(b.out, k.acknowledged, tag)
	} else {
		b.out = wire.AppendAck(b.out, k.channel, tag, tag-k.acknowledged > 1)
	}
	k.acknowledged = tag
}

// other handles what is not part of a delivery. k is nil for channel 0.
func (b *consuming) other(k *consumer, f wire.Frame) error {
	if f.Type == wire.FrameHeartbeat {
		return nil
	}
	if f.Type != wire.FrameMethod {
		return errUnexpectedFrame
	}
	m, err := wire.ParseMethod(f.Payload)
	if err != nil {
		return err
	}
	switch m := m.(type) {
	case *wire.BasicConsumeOk:
		if k == nil {
			return errUnexpectedFrame
		}
		b.subscribe(k, 1)
		if b.pending--; b.pending == 0 {
			close(b.ready)
		}
	case *wire.BasicCancel:
		return fmt.Errorf("the broker cancelled consumer %q: its queue is gone", m.ConsumerTag)
	case *wire.ChannelClose, *wire.ConnectionClose:
		b.c.acceptClose(f.Channel, m)
		return closeError(m)
	}
	return nil
}
