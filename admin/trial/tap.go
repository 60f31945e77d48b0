package trial

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
)

const traceExchange = "amq.rabbitmq.trace"

// queueBounds returns the limits of each queue at RabbitMQ. The vhosts share one allowance.
func queueBounds(vhosts int) (messages, bytes int) {
	return max(50_000/vhosts, 1000), max(64/vhosts, 1) << 20
}

// tap reads the firehose of one vhost. One queue gets the copies of all nodes.
type tap struct {
	*run
	vhost    string
	lastCall <-chan struct{} // closed when tracing is put back
	attached atomic.Bool     // it has had a queue
	failures int             // since it last had one
}

// keepReading returns nil after the last copy, and an error if it gives up.
func (t *tap) keepReading(ctx context.Context) error {
	for {
		err := t.read(ctx)
		if err == nil {
			return nil
		}
		if t.attached.Load() {
			t.tally.gap("what was published in vhost '%s' while the trial was not connected", t.vhost)
		}
		if ctx.Err() != nil || tasks.Closed(t.lastCall) {
			return nil
		}
		err = fmt.Errorf("vhost '%s' cannot be replayed: %w", t.vhost, err)
		t.tally.report("vhost "+t.vhost, err)
		t.failures++
		if t.failures == maxFailures {
			return err
		}
		tasks.Sleep(ctx, pause)
	}
}

// subscribe declares the queue. Its arguments take precedence over RabbitMQ's policies. It names a
// dead-letter exchange that does not exist, or a policy for all queues would send dropped copies to
// the applications' dead-letter queues.
func (t *tap) subscribe(ctx context.Context, c link.Conn) (link.Source, error) {
	name := t.source.ID + "." + rand.Text()[:6] // RabbitMQ may still have that of a lost connection
	messages, bytes := queueBounds(len(t.source.VHosts))
	_, err := c.Call(ctx, &wire.QueueDeclare{Queue: name, Exclusive: true, AutoDelete: true, Arguments: wire.Table{
		{Name: "x-queue-type", Value: wire.String(meta.TypeClassic)},
		{Name: "x-max-length", Value: wire.Int64(int64(messages))},
		{Name: "x-max-length-bytes", Value: wire.Int64(int64(bytes))},
		{Name: "x-overflow", Value: wire.String("drop-head")},
		{Name: "x-dead-letter-exchange", Value: wire.String(name)},
	}})
	if err != nil {
		return nil, err
	}
	if _, err := c.Call(ctx, &wire.QueueBind{Queue: name, Exchange: traceExchange, RoutingKey: "publish.#"}); err != nil {
		return nil, err
	}
	// Without acknowledgements, copies would pile up outside the queue's limits.
	return c.Source(ctx, link.Subscription{Queue: name, Tag: t.source.ID, Prefetch: uint16(t.source.Prefetch)})
}

// read replays over one connection to each broker.
func (t *tap) read(ctx context.Context) error {
	if !recordIn(t.broker.State()).owns(t.broker.State().VHost(t.vhost)) {
		return errors.New("it was deleted here")
	}
	here, err := t.source.DialHere(ctx, t.migrations, t.vhost)
	if err != nil {
		return err
	}
	defer here.Close()
	sink, err := here.Sink(ctx)
	if err != nil {
		return err
	}
	there, err := t.source.Dial(ctx, t.migrations, t.vhost)
	if err != nil {
		return err
	}
	defer there.Close()
	source, err := t.subscribe(ctx, there)
	if err != nil {
		return err
	}
	t.failures = 0
	t.attached.Store(true)
	t.tally.report("vhost "+t.vhost, nil)
	return t.pump(ctx, source, sink)
}

func (t *tap) pump(ctx context.Context, source link.Source, sink link.Sink) error {
	var checked time.Time
	for {
		last := tasks.Closed(t.lastCall)
		wait, cancel := context.WithTimeout(ctx, pause)
		batch, err := source.Receive(wait)
		cancel()
		if err != nil && err != context.DeadlineExceeded {
			return err
		}
		if last || (len(batch) > 0 && time.Since(checked) > pause) {
			checked = time.Now()
			backlog, err := t.checkBacklog(ctx, source, batch)
			if err != nil {
				return err
			}
			if last && backlog == 0 { // an operator's own tracing may go on
				return t.finish(ctx, source, sink, batch)
			}
		}
		// Acknowledging first lets the next copies travel while these are replayed.
		tags := make([]uint64, len(batch))
		for i := range batch {
			tags[i] = batch[i].Tag
		}
		if err := errors.Join(source.Ack(tags...), t.replayBatch(ctx, sink, batch)); err != nil {
			return err
		}
	}
}

// finish replays a batch, and the copies that are on their way.
func (t *tap) finish(ctx context.Context, source link.Source, sink link.Sink, batch []link.Message) error {
	err := source.Cancel(ctx)
	for err == nil {
		if err := t.replayBatch(ctx, sink, batch); err != nil {
			return err
		}
		batch, err = source.Receive(ctx)
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// checkBacklog notes a gap if the queue is half full, because RabbitMQ does not say when it drops.
func (t *tap) checkBacklog(ctx context.Context, source link.Source, sample []link.Message) (int, error) {
	backlog, err := source.Backlog(ctx)
	size := 0
	for i := range sample {
		size += len(sample[i].Body)
	}
	size /= max(len(sample), 1)
	if messages, bytes := queueBounds(len(t.source.VHosts)); backlog > messages/2 || backlog*size > bytes/2 {
		t.tally.gap("copies that RabbitMQ may have dropped while the replay of vhost '%s' was behind", t.vhost)
	}
	return backlog, err
}
