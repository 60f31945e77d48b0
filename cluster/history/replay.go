// Package history gives new bindings of x-recent-history exchanges what the exchange has kept (docs/behaviour.md 3.17).
//
// Such an exchange keeps the latest messages in a queue of its own, its history, which is as durable as the exchange and drops its head.
// Publishers put messages there because the route leads there, too. The node on which a client makes a binding has a [Replayer] put what is
// there into what the binding leads to.
//
// Since the route leads to the history as well, a confirm covers it. A Replayer takes what is there with an exclusive consumer, which keeps others apart
// on whichever node they are, publishes it to where the binding leads, and gives it back. Bindings that a start finds in the metadata bring nothing.
package history

import (
	"context"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/clock"
)

// MaxBytes bounds the bodies that an x-recent-history exchange keeps, beside its length. They need not be in memory.
const MaxBytes = 64 << 20

// Replayer brings histories to new bindings. All fields must be set. It has no state, and is safe for concurrent use.
type Replayer struct {
	// Routes returns the current routes.
	Routes func() *routing.Snapshot
	Sender *republish.Sender
}

// Replay brings the history of the source of a new binding to where the binding leads, and waits until it is safe there, or ctx ends. A
// message that a client publishes meanwhile may come twice.
func (h *Replayer) Replay(ctx context.Context, bind *meta.Binding) error {
	vhost := h.Routes().VHost(bind.VHost)
	if vhost == nil {
		return nil
	}
	x := vhost.Exchange(bind.Source)
	if x == nil || x.History() == nil {
		return nil // deleted since
	}
	pieces, err := read(ctx, x.History().Handle)
	switch {
	case errors.Is(err, queue.ErrGone):
		return nil
	case err != nil:
		return fmt.Errorf("bound, but the history of exchange '%s' cannot be read; unbind and bind again for it: %w", bind.Source, err)
	}
	done := make(chan struct{})
	out := &republish.Outgoing{Batch: &queue.Batch{First: 1, Last: 1, Complete: func(*queue.Batch) { close(done) }}}
	now := clock.Now()
	for _, piece := range pieces {
		for rest := piece.Records; piece.Count > 0; piece.Count-- {
			var r block.Record
			n, err := block.Parse(rest, piece.Tail, &r)
			if err != nil {
				return err
			}
			rest = rest[min(n, len(rest)):]
			m, err := republish.Read(r.Properties)
			if err != nil {
				return err
			}
			m.Renew(&r, now)
			for _, q := range targets(vhost, bind, r.RoutingKey, &m) {
				out.Add(q, &r, 0, false)
			}
		}
	}
	h.Sender.Send(out, &queue.DeadLetterBatch{})
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("bound, but the history of exchange '%s' is not stored yet: %w", bind.Source, ctx.Err())
	}
}

// targets returns where a message of the history goes.
func targets(vhost *routing.VHost, bind *meta.Binding, key []byte, m *republish.Message) []*routing.Queue {
	if bind.DestinationKind == meta.ToQueue {
		if q := vhost.Queue(bind.Destination); q != nil {
			return []*routing.Queue{q}
		}
		return nil
	}
	x := vhost.Exchange(bind.Destination)
	if x == nil {
		return nil
	}
	to, _ := vhost.RouteMessage(nil, x, m.Routing(key))
	return to
}
