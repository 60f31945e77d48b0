package perf

import (
	"context"
	"fmt"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Operation is an exchange with the broker that a client completes before it begins the next one.
type Operation string

// The operations. Producers run the first four, and consumers the last two.
const (
	OpTx      Operation = "tx"      // publish and commit
	OpConnect Operation = "connect" // connect, declare, publish with a confirm, close
	OpRPC     Operation = "rpc"     // publish a request and receive the reply of a consumer
	OpChurn   Operation = "churn"   // declare, bind, use and delete an exclusive queue
	OpGet     Operation = "get"     // basic.get and acknowledge
	OpWorker  Operation = "worker"  // receive a delivery and acknowledge it
)

const (
	directReplyTo = "amq.rabbitmq.reply-to"
	callerChannel = 1
)

// needsBacklog reports whether op takes messages that were published before the measurement.
func (op Operation) needsBacklog() bool { return op == OpGet || op == OpWorker }

// caller is a client that repeats an operation. One goroutine both writes and reads, so that an
// operation has no hand-over between goroutines.
type caller struct {
	run      *run
	id       int
	name     string
	endpoint endpoint
	queue    string
	c        *conn     // nil for OpConnect, which has a connection for each operation
	producer *producer // nil until the first publish
	counters counters
}

// fillQueues publishes Count messages for each consumer and waits for their confirms.
func (r *run) fillQueues(ctx context.Context) error {
	o := *r.o
	o.Operation, o.Producers, o.Consumers, o.Confirm = "", o.Consumers, 0, 1000
	o.Predeclared, o.Purge, o.Duration, o.Warmup, o.LineDelay = true, false, 0, 0, 0
	o.ReportInterval = 24 * time.Hour // only notices are printed
	want := o.Count * int64(o.Producers)
	r.notice("filling the queues with %d messages", want)
	report, err := Run(ctx, o)
	switch {
	case err != nil:
		return err
	case report.Interrupted:
		return ctx.Err()
	case report.Confirmed.Total < want:
		return fmt.Errorf("the broker confirmed %d of %d messages and refused %d", report.Confirmed.Total, want, report.Nacked)
	}
	return nil
}

func (r *run) connectCallers(ctx context.Context, endpoints []endpoint) error {
	for i := range r.o.callers() {
		r.callers = append(r.callers, &caller{
			run: r, id: i, name: fmt.Sprintf("%s client %d", r.o.Operation, i),
			endpoint: endpoints[i%len(endpoints)],
		})
		if r.o.Queues > 0 {
			r.callers[i].queue = r.topology.queues[i%r.o.Queues]
		}
	}
	if r.o.Operation == OpConnect {
		return nil
	}
	return r.parallel(len(r.callers), func(i int) (err error) {
		k := r.callers[i]
		if k.c, err = dial(ctx, k.endpoint, k.name, r.readBuffer, r.frameMax); err != nil {
			return err
		}
		return k.c.explain(k.prepare(k.c))
	})
}

// prepare opens the channel and sets it up for the operation.
func (k *caller) prepare(c *conn) (err error) {
	call := func(m wire.Method, answer wire.MethodKey) {
		if err == nil {
			_, err = c.call(callerChannel, m, answer)
		}
	}
	call(&wire.ChannelOpen{}, wire.KeyChannelOpenOk)
	switch o := k.run.o; o.Operation {
	case OpTx:
		call(&wire.TxSelect{}, wire.KeyTxSelectOk)
	case OpConnect:
		call(k.run.topology.declaration(k.queue), wire.KeyQueueDeclareOk)
		call(&wire.ConfirmSelect{}, wire.KeyConfirmSelectOk)
	case OpRPC:
		call(&wire.BasicConsume{Queue: directReplyTo, NoAck: true}, wire.KeyBasicConsumeOk)
	case OpWorker:
		call(&wire.BasicQos{PrefetchCount: uint16(o.Prefetch)}, wire.KeyBasicQosOk)
		call(&wire.BasicConsume{Queue: k.queue, NoAck: o.AutoAck}, wire.KeyBasicConsumeOk)
	}
	return err
}

// repeat runs the operation Count times or until stop is closed, and closes the connection.
func (k *caller) repeat(stop <-chan struct{}) {
	r := k.run
	count, latency := k.counters.addReceived, r.latency.shard(k.id)
	if r.o.Operation == OpTx || r.o.Operation == OpConnect {
		count, latency = k.counters.addConfirmed, r.confirms.shard(k.id)
	}
	for n := int64(0); (r.o.Count == 0 || n < r.o.Count) && !tasks.Closed(stop); n++ {
		began := r.clock.now()
		if err := k.operate(); err != nil {
			r.fail(err)
			return
		}
		now := r.clock.now()
		latency.record(now, []sentRun{{sent: began, count: 1}})
		count(1, now)
	}
	if k.c != nil {
		if err := k.c.close(settleLimit); err != nil {
			r.fail(k.c.explain(err))
		}
	}
}

// operate runs one operation. Each method has a write of its own, as in a client library.
func (k *caller) operate() error {
	switch k.run.o.Operation {
	case OpTx:
		return k.c.explain(k.commit())
	case OpRPC:
		return k.c.explain(k.request())
	case OpChurn:
		return k.c.explain(k.churn())
	case OpGet:
		return k.c.explain(k.get())
	case OpWorker:
		return k.c.explain(k.take(wire.KeyBasicDeliver))
	}
	// An interrupt lets the operation finish. Each of its steps has a time limit.
	c, err := dial(context.Background(), k.endpoint, k.name, minReadBuffer*2, minReadBuffer)
	if err != nil {
		return err
	}
	defer c.socket.Close()
	return c.explain(k.publishAndClose(c))
}

func (k *caller) publish(c *conn) error {
	if k.producer == nil {
		k.producer = newProducer(k.run, k.id, callerChannel, c.frameMax)
	}
	now := k.run.clock.now()
	if err := c.send(k.producer.patch(now)); err != nil {
		return err
	}
	k.counters.addPublished(1, now)
	return nil
}

func (k *caller) commit() error {
	if err := k.publish(k.c); err != nil {
		return err
	}
	if err := k.c.send(wire.AppendMethod(nil, callerChannel, &wire.TxCommit{})); err != nil {
		return err
	}
	_, err := k.c.await(callerChannel, wire.KeyTxCommitOk)
	return err
}

func (k *caller) request() error {
	if err := k.publish(k.c); err != nil {
		return err
	}
	_, err := k.c.awaitMessage(callerChannel, wire.KeyBasicDeliver)
	return err
}

func (k *caller) get() error {
	if err := k.c.send(wire.AppendMethod(nil, callerChannel, &wire.BasicGet{Queue: k.queue, NoAck: k.run.o.AutoAck})); err != nil {
		return err
	}
	return k.take(wire.KeyBasicGetOk)
}

// take receives a message that comes with this method and acknowledges it.
func (k *caller) take(method wire.MethodKey) error {
	tag, err := k.c.awaitMessage(callerChannel, method)
	if err != nil || k.run.o.AutoAck {
		return err
	}
	return k.c.send(wire.AppendAck(nil, callerChannel, tag, false))
}

func (k *caller) publishAndClose(c *conn) error {
	if err := c.socket.SetWriteDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return err
	}
	if err := k.prepare(c); err != nil {
		return err
	}
	if err := k.publish(c); err != nil {
		return err
	}
	if _, err := c.expect(callerChannel, wire.KeyBasicAck); err != nil {
		return err
	}
	if _, err := c.call(callerChannel, &wire.ChannelClose{ReplyCode: wire.ReplySuccess}, wire.KeyChannelCloseOk); err != nil {
		return err
	}
	return c.close(settleLimit)
}

// prepareReply encodes the reply to the request that has this content header.
func (b *consuming) prepareReply(k *consumer, header []byte) error {
	_, _, _, raw, err := wire.ParseContentHeader(header)
	if err != nil {
		return err
	}
	request, err := wire.ParseProperties(raw)
	if err != nil || request.ReplyTo == k.replyTo {
		return err
	}
	// All requests of a client have the same correlation id, so its reply can be used again.
	k.replyTo = request.ReplyTo
	k.reply = newTemplate(k.channel, "", k.replyTo, false, &wire.Properties{CorrelationID: request.CorrelationID}, b.run.o.Size, b.c.frameMax).frames
	return nil
}
