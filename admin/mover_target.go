package admin

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// target is what a mover knows of a queue that gets copies. The queue itself refuses a copy that
// does not fit. The mover looks ahead all the same: a message for several queues should reach all or
// none, a dry run publishes nothing, and a leader of an older release would drop its head.
type target struct {
	*routing.Queue
	set    queue.Settings
	source bool  // the originals are here too
	closed error // why it gets no more messages

	measured        bool  // no batch was sent since the following were read
	messages, bytes int64 // that count for its limits, with those in the batch
	consumed        bool  // it has consumers
}

// A full target with consumers has roomPatience to make room, and is asked every roomPause.
const roomPatience, roomPause = time.Second, 20 * time.Millisecond

var errUnroutable = notHere("no queue takes it any more")

// route sets the targets of v, or returns why it cannot be sent.
func (m *mover) route(v *move) error {
	routes, to := m.access.Routes(), &v.copy
	if routes == nil {
		return noVHost(m.from.VHost)
	}
	var queues []*routing.Queue
	if to.Queue != "" {
		if queues = append(queues, routes.Queue(to.Queue)); queues[0] == nil {
			return status.Errorf(codes.NotFound, "its queue '%.255s' no longer exists", text(to.Queue))
		}
	} else if err := m.access.CheckPublish(to.Exchange); err != nil {
		return err
	} else if x := routes.Exchange(to.Exchange); x != nil {
		var view wire.PropertyView
		if err := wire.ScanProperties(to.Properties, &view); err != nil {
			return err
		}
		copies, refusal := exchange.CopiesOf(view.Headers)
		if refusal != nil {
			return refusal
		}
		queues, _ = routes.RouteMessage(nil, x, &exchange.Message{Key: []byte(to.RoutingKey), Extra: copies.Keys, Headers: view.Headers,
			CorrelationID: view.CorrelationID, MessageID: view.MessageID, Timestamp: view.Timestamp, Envelope: to.Envelope})
	}
	if len(queues) == 0 && m.dryRun { // otherwise the publish says why
		return errUnroutable
	}
	for _, q := range queues {
		if q.Inflow == nil || q.Def.IsStream() { // never full
			continue
		}
		if m.targets == nil {
			m.targets = map[uint64]*target{}
		}
		if m.targets[q.Def.ID] == nil {
			args, _ := wire.ParseTable(q.Def.Arguments) // checked at the declaration
			set, _ := policy.QueueSettings(args, m.service.broker.Policies(q.Def.VHost).ForQueue(q.Def.Name, q.Def.Type))
			m.targets[q.Def.ID] = &target{Queue: q, set: set.Settings, source: q.Def.ID == m.from.ID}
		}
		v.targets = append(v.targets, m.targets[q.Def.ID])
	}
	return nil
}

func (t *target) limited() bool { return t.set.MaxLength >= 0 || t.set.MaxBytes >= 0 }

// with returns the size of t after v.
func (t *target) with(v *move) (messages, bytes int64) {
	if t.source {
		return t.messages, t.bytes + int64(len(v.copy.Body)-len(v.original.Record.Body))
	}
	return t.messages + 1, t.bytes + int64(len(v.copy.Body))
}

// refusal returns the limit that v would exceed, or nil.
func (t *target) refusal(v *move) error {
	switch messages, bytes := t.with(v); {
	case t.set.MaxLength >= 0 && messages > t.set.MaxLength:
		return notHere("queue '%s' would exceed its max-length of %d", text(t.Def.Name), t.set.MaxLength)
	case t.set.MaxBytes >= 0 && bytes > t.set.MaxBytes:
		return notHere("queue '%s' would exceed its max-length-bytes of %d", text(t.Def.Name), t.set.MaxBytes)
	}
	return nil
}

// awaitRoom closes t unless it has or soon gets room for v. It may send the batch.
func (m *mover) awaitRoom(ctx context.Context, t *target, v *move) error {
	if t.closed != nil || t.measured && t.refusal(v) == nil {
		return nil
	}
	if t.set.MaxBytes >= 0 && int64(len(v.copy.Body)) > t.set.MaxBytes { // it must not hold up the others for good
		return nil
	}
	for until := time.Now().Add(roomPatience); !m.dryRun || !t.measured; {
		if t.limited() { // its counts must include all earlier moves
			if err := m.finish(ctx); err != nil || t.closed != nil {
				return err
			}
		}
		if t.closed = m.measure(ctx, t); t.closed != nil {
			return nil
		}
		if t.refusal(v) == nil || !t.consumed || time.Now().After(until) {
			break
		}
		if !tasks.SleepUnless(ctx.Done(), roomPause) {
			return ctx.Err()
		}
	}
	if t.closed = t.refusal(v); t.closed != nil && t.BlocksAtLimit() && !m.dryRun {
		m.blocked = fmt.Errorf("%w: queue '%s' is full", frontend.ErrBlocked, text(t.Def.Name))
	}
	return nil
}

// measure asks t for its size.
func (m *mover) measure(ctx context.Context, t *target) error {
	st, err := t.Handle.Status()
	if err != nil {
		return status.Errorf(codes.Unavailable, "queue '%s' is down", text(t.Def.Name))
	}
	t.measured, t.messages, t.consumed = true, int64(st.Ready+st.Delayed), st.Consumers > 0
	if t.set.AtLeastOnce {
		t.messages += int64(st.DeadLetters)
	}
	if t.set.MaxBytes < 0 {
		return nil
	}
	r, err := m.service.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: t.Def.VHost, Name: t.Def.Name})
	t.bytes = int64(r.GetQueue().GetMessageBytesReady())
	return err
}
