package link

import (
	"cmp"
	"context"
	"io"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/contain"
	"github.com/brokerd/brokerd/internal/tasks"
)

// onDemand is a Source made of one consumer for each period of demand.
type onDemand struct {
	conn         Conn
	subscription Subscription
	demand       *queue.Demand

	// life ends with io.EOF at Cancel, or with the first failure.
	life     context.Context
	end      context.CancelCauseFunc
	watching sync.WaitGroup // the goroutine that cancels current

	unacked atomic.Int64
	acked   chan struct{} // signalled after unacked has decreased

	receiving tasks.Mutex // held by Receive, so that it starts no consumer behind Close
	last      uint64      // the latest tag

	mu      sync.Mutex // Receive holds it to write the fields below, and other methods to read them
	current Source     // nil between periods
	base    uint64     // added to the tags of current
}

// OnDemand returns a Source that consumes only while a local queue wants messages. It takes
// ownership of demand, and fails with queue.ErrGone when that queue's leader changes.
func OnDemand(c Conn, s Subscription, demand *queue.Demand) Source {
	o := &onDemand{conn: c, subscription: s, demand: demand, acked: make(chan struct{}, 1)}
	o.life, o.end = context.WithCancelCause(context.Background())
	go func() { // ends with Close at the latest
		select {
		case <-c.Done():
			o.end(c.Err())
		case <-o.life.Done():
		}
	}()
	return o
}

func (o *onDemand) Receive(ctx context.Context) ([]Message, error) {
	o.receiving.Lock()
	defer o.receiving.Unlock()
	for {
		if o.current == nil {
			if err := o.resume(ctx); err != nil {
				return nil, err
			}
		}
		messages, err := o.current.Receive(ctx)
		if err == io.EOF {
			if err = o.pause(ctx); err == nil {
				continue
			}
		}
		for i := range messages {
			messages[i].Tag += o.base
			o.last = messages[i].Tag
		}
		if !o.subscription.NoAck {
			o.unacked.Add(int64(len(messages)))
		}
		return messages, err
	}
}

// resume waits for demand, and starts a consumer that is cancelled when the demand ends.
func (o *onDemand) resume(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { o.end(ctx.Err()) })()
	if err := cmp.Or(o.demand.Await(o.life, true), context.Cause(o.life)); err != nil {
		return err
	}
	source, err := o.conn.Source(ctx, o.subscription)
	if err != nil {
		return err
	}
	o.replace(source)
	o.watching.Go(func() {
		_ = o.demand.Await(o.life, false) // the next resume meets the same error
		if err := contain.Call(contain.Link, func() error { return source.Cancel(context.Background()) }); err != nil {
			o.end(err)
		}
	})
	return nil
}

// pause closes the cancelled consumer once its messages are acknowledged. An earlier Close would
// requeue messages that are on their way.
func (o *onDemand) pause(ctx context.Context) error {
	for o.unacked.Load() > 0 {
		select {
		case <-o.acked:
		case <-o.life.Done():
			return context.Cause(o.life)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	o.watching.Wait()
	o.replace(nil)
	return nil
}

func (o *onDemand) replace(next Source) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.current != nil {
		o.current.Close()
	}
	o.current, o.base = next, o.last
}

func (o *onDemand) Ack(tags ...uint64) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.current == nil { // there are no tags, or they need no acknowledgement
		return nil
	}
	own := make([]uint64, len(tags))
	for i, tag := range tags {
		own[i] = tag - o.base
	}
	o.unacked.Add(-int64(len(tags)))
	tasks.Signal(o.acked)
	return o.current.Ack(own...)
}

func (o *onDemand) Cancel(context.Context) error {
	o.end(io.EOF)
	return nil
}

func (o *onDemand) Backlog(ctx context.Context) (int, error) {
	return backlog(ctx, o.conn, o.subscription.Queue)
}

// Close waits for a running Receive, whose context the caller must end first.
func (o *onDemand) Close() {
	o.end(errClosed)
	o.receiving.Lock()
	defer o.receiving.Unlock()
	o.replace(nil)
	o.watching.Wait()
	o.demand.Close()
}
