package republish

import (
	"context"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
)

// MaxHistoryBytes bounds the total body size that an x-recent-history exchange keeps, in memory or
// on disk.
const MaxHistoryBytes = 64 << 20

// Replay copies the history of a new binding's source exchange to the binding's destination. It
// waits until the targets have answered or ctx ends. A message that is published meanwhile may
// arrive twice.
func (s *Sender) Replay(ctx context.Context, bind *meta.Binding) error {
	vhost := s.opts.Routes().VHost(bind.VHost)
	if vhost == nil {
		return nil
	}
	x := vhost.Exchange(bind.Source)
	if x == nil || x.History() == nil {
		return nil // deleted since
	}
	pieces, err := readHistory(ctx, x.History().Handle)
	switch {
	case errors.Is(err, queue.ErrGone):
		return nil
	case err != nil:
		return fmt.Errorf("bound, but the history of exchange '%s' cannot be read; unbind and bind again for it: %w", bind.Source, err)
	}
	receipt := queue.NewReceipt(1, 1)
	out := &Outgoing{Batch: &receipt.Batch}
	now := s.opts.Clock.Now()
	for _, piece := range pieces {
		for rest := piece.Records; piece.Count > 0; piece.Count-- {
			var r block.Record
			n, err := block.Parse(rest, piece.Tail, &r)
			if err != nil {
				return err
			}
			rest = rest[min(n, len(rest)):]
			m, err := readMessage(r.Properties)
			if err != nil {
				return err
			}
			m.renew(&r, now)
			for _, q := range replayTargets(vhost, bind, &r, &m) {
				out.Add(q, &r, 0, false)
			}
		}
	}
	s.Send(out, &queue.DeadLetterBatch{})
	if receipt.Wait(ctx.Done()) == queue.InDoubt && ctx.Err() != nil {
		return fmt.Errorf("bound, but the history of exchange '%s' is not stored yet: %w", bind.Source, ctx.Err())
	}
	return nil
}

// replayTargets returns where a message of the history goes.
func replayTargets(vhost *routing.VHost, bind *meta.Binding, r *block.Record, m *message) []*routing.Queue {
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
	to, _ := vhost.RouteMessage(nil, x, m.forRouting(r))
	return to
}
