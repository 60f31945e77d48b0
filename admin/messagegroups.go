package admin

import (
	"context"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// GetMessageGroups runs on the queue's leader. Keys are parts of messages, so the caller needs the
// same permission as for PeekMessages.
func (a *api) GetMessageGroups(ctx context.Context, r *adminv1.GetMessageGroupsRequest) (*adminv1.GetMessageGroupsResponse, error) {
	count, _, err := bounds(r.GetCount(), defaultCount, queue.MaxGroupsShown, 0, 0)
	if err != nil {
		return nil, err
	}
	access, err := a.act(ctx, r.GetVhost())
	if err != nil {
		return nil, err
	}
	q, found, leader, err := a.inspectAnywhere(ctx, access, r.GetName())
	if err != nil {
		return nil, err
	}
	if leader != nil {
		return leader.GetMessageGroups(a.forPeer(ctx), r)
	}
	engine, ok := found.(*queue.Queue)
	if !ok { // a stream
		return &adminv1.GetMessageGroupsResponse{}, nil
	}
	report, err := engine.Groups(count)
	if errors.Is(err, queue.ErrGone) {
		return nil, errMoving(q)
	} else if err != nil {
		return nil, toStatus(err)
	}
	return &adminv1.GetMessageGroupsResponse{
		GroupBy: report.By, MaxInFlight: uint32(report.MaxInFlight), Largest: messageGroupsOf(report.Largest), Oldest: messageGroupsOf(report.Oldest),
		Groups: uint64(report.Groups), Examined: uint64(report.Examined), Ungrouped: uint64(report.Ungrouped),
		Partial: report.Partial, IndexFull: report.IndexFull,
	}, nil
}

func messageGroupsOf(list []queue.GroupStatus) (out []*adminv1.MessageGroup) {
	for _, g := range list {
		out = append(out, &adminv1.MessageGroup{Key: text(g.Key), MessagesReady: uint64(g.Ready), MessagesUnacknowledged: uint64(g.Unacked),
			MessagesDelayed: uint64(g.Delayed), AgeMs: uint64(g.Age), ConsumerTag: text(g.Holder)})
	}
	return out
}

// hashedQueues finds consistent-hash exchanges that feed several queues with a single active
// consumer, which is how RabbitMQ's users get an order for each key.
func (d *diagnosis) hashedQueues() {
	state := d.api.Broker.State()
	for x := range state.Exchanges() {
		if x.Type != exchange.ConsistentHash {
			continue
		}
		single := map[string]bool{}
		for b := range state.BindingsFrom(x.VHost, x.Name) {
			if q := state.Queue(x.VHost, b.Destination); q != nil && b.DestinationKind == meta.ToQueue {
				args, _ := wire.ParseTable(q.Arguments) // the declaration has checked them
				if v, _ := args.Get("x-single-active-consumer"); v.Int != 0 {
					single[q.Name] = true
				}
			}
		}
		if len(single) > 1 {
			d.found("hashed_queues", info, &adminv1.Finding{Vhost: text(x.VHost), Object: text(x.Name),
				Finding:  fmt.Sprintf("behind exchange '%s', one slow key delays all keys that share its queue", text(x.Name)),
				Evidence: fmt.Sprintf("it hashes to %d queues with a single active consumer", len(single)),
				Remedy:   "one queue with x-group-by keeps each key in order with any number of consumers (docs/message-groups.md)"})
		}
	}
}

// blockedGroups finds queues that have stopped looking for message groups that could be delivered.
func (d *diagnosis) blockedGroups() {
	for q, st := range d.backlogs {
		if st.Consumers == 0 || st.Ready == 0 || st.Resident < queue.MinIndexLimit {
			continue
		}
		if c := d.api.Broker.QueueContents(q.ID); c.IndexFull {
			d.found("blocked_groups", warning, &adminv1.Finding{Vhost: text(q.VHost), Object: text(q.Name),
				Finding:  fmt.Sprintf("so many messages of queue '%s' are blocked that other groups wait too", text(q.Name)),
				Evidence: fmt.Sprintf("%d groups hold back %d messages; %d unacknowledged, %d delayed", c.ActiveGroups, c.HeldBack, st.Unacked, st.Delayed),
				Remedy:   "find what holds them (brokerctl queues groups), limit the prefetch, or raise queue.resident_bytes"})
		}
	}
}
