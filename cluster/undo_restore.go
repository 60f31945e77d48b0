package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/cluster/undo"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Revive declares the queue, the stream or the exchange that a shelf was.
func (a *Access) Revive(shelf *meta.Queue) error {
	was := shelf.Shelved
	if was.Exchange != nil {
		return a.reviveExchange(was.Exchange, shelf.Group != 0)
	}
	args, err := wire.ParseTable(shelf.Arguments)
	if err != nil {
		return err
	}
	args = ArgumentsOfType(shelf.StorageType(), args) // it may have been converted
	_, err = a.DeclareQueue(QueueSpec{Name: was.Name, Durable: shelf.Durable, Arguments: args, Classic: true, Unchecked: true})
	if err != nil {
		return err
	}
	if err := a.RestoreFormer(was.Name, false, shelf.Arguments, shelf.Former); err != nil {
		return err
	}
	return a.restoreOwner(&meta.Queue{VHost: a.vhost, Name: was.Name}, shelf.ManagedBy)
}

// restoreOwner gives an object that is declared again the owner that it had, unless it has another.
func (a *Access) restoreOwner(object meta.Entity, owner string) error {
	if owner == "" || meta.ManagedBy(a.State().Namesake(object)) != "" {
		return nil
	}
	_, err := a.propose(meta.SetManagedBy{Object: object, Name: owner})
	return err
}

func (a *Access) reviveExchange(x *meta.Exchange, replicated bool) error {
	args, _ := wire.ParseTable(x.Arguments) // checked when it was declared
	err := a.DeclareExchange(ExchangeSpec{Name: x.Name, Type: x.Type, Durable: x.Durable, Internal: x.Internal, Arguments: args})
	if err != nil {
		return err
	}
	if err := a.RestoreFormer(x.Name, true, x.Arguments, x.Former); err != nil {
		return err
	}
	if err := a.restoreOwner(x, x.ManagedBy); err != nil {
		return err
	}
	if store := a.State().AnyQueue(a.vhost, x.StoreName()); store != nil && store.Group == 0 && replicated {
		return a.ConvertExchange(a.context(), x.Name, typeQuorum)
	}
	return nil
}

// Rebind adds the bindings of a shelf. It counts the new ones, and describes those that fail.
func (a *Access) Rebind(was *meta.Shelved) (bound uint32, failed []string) {
	for _, b := range was.Bindings {
		if a.State().Binding(b) != nil {
			continue
		}
		bind := a.BindQueue
		if b.DestinationKind == meta.ToExchange {
			bind = a.BindExchange
		}
		args, _ := wire.ParseTable(b.Arguments) // checked when it was bound
		if err := bind(BindingSpec{Source: b.Source, Destination: b.Destination, RoutingKey: b.RoutingKey, Arguments: args}); err != nil {
			failed = append(failed, fmt.Sprintf("the binding from exchange '%s' with key '%s' is missing: %v", b.Source, b.RoutingKey, err))
			continue
		}
		bound++
		if err := a.restoreOwner(b, b.ManagedBy); err != nil {
			failed = append(failed, fmt.Sprintf("the binding from exchange '%s' with key '%s' lacks its owner: %v", b.Source, b.RoutingKey, err))
		}
	}
	return bound, failed
}

// PutBackDelayed serves an undo.Deliver for the store of a delaying exchange. The messages fall due at
// their former times. It leaves out those for which the exchange has no route, and counts them.
func (a *Access) PutBackDelayed(store *meta.Queue, list []block.Record) (confirmed []bool, unroutable int, _ error) {
	name, _ := store.StoreOf()
	var routable []block.Record
	var places []int
	for i := range list {
		if a.broker.sender.RoutesWhenDue(a.vhost, name, &list[i]) {
			routable, places = append(routable, list[i]), append(places, i)
		}
	}
	stored, err := a.putBack(store, a.Handle(store), routable, func(r *block.Record, now int64) error {
		due := r.Deadline
		err := republish.Renew(r, now)
		r.Deadline = due
		return err
	})
	confirmed = make([]bool, len(list))
	for i, ok := range stored {
		confirmed[places[i]] = ok
	}
	return confirmed, len(list) - len(routable), err
}

// StreamTarget returns the stream q as the target of a restore, which a's quotas apply to.
func (a *Access) StreamTarget(q *meta.Queue) undo.StreamTarget {
	var client quota.Client
	call := func(r stream.Request) (stream.Response, error) {
		for _, run := range r.Runs {
			if err := a.admitKept(&client, &block.Block{Records: run.Records, Count: run.Count, Bodies: int64(len(run.Records))}); err != nil {
				return stream.Response{}, err
			}
		}
		h := a.broker.leaders.StreamHandle(q)
		if h == nil {
			return stream.Response{}, a.QueueError(queue.ErrGone, q.Name)
		}
		answer, err := h.Call(r)
		return answer, a.QueueError(err, q.Name)
	}
	return undo.StreamTarget{Call: call, Limits: streamSettings(a.broker.SettingsOf(q))}
}

// putBackTime bounds the wait of PutBack for its confirms. The caller's leaving does not end it,
// because the messages would then be restored twice.
const putBackTime = time.Minute

// PutBack serves an undo.Deliver for q. The messages are unchanged, but marked as redelivered, and their
// TTLs start anew. An expiration of their own that is below least has no effect in q. Deduplication lets
// them pass, and a full queue refuses them.
func (a *Access) PutBack(q *meta.Queue, list []block.Record, least time.Duration) (confirmed []bool, err error) {
	return a.putBack(q, a.Handle(q), list, func(r *block.Record, now int64) error {
		err := republish.Renew(r, now)
		if r.Deadline-now < least.Milliseconds() {
			r.Deadline = 0
		}
		r.Flags |= block.Resent | block.Redelivered
		return err
	})
}

// renewal makes a kept record one that enters a queue at a time in Unix milliseconds.
type renewal func(r *block.Record, now int64) error

// restoreTarget is what putBack needs of a queue.
type restoreTarget interface {
	queue.Target
	Touch()
}

func (a *Access) putBack(q *meta.Queue, h restoreTarget, list []block.Record, renew renewal) (confirmed []bool, err error) {
	receipt := queue.NewReceipt(0, uint64(len(list)))
	h.Touch()
	var client quota.Client
	for err == nil && len(confirmed) < len(list) && receipt.Result() == queue.Stored {
		p := &queue.Publication{}
		if err = a.packKept(p, list, len(confirmed), a.Quotas().Slice(), renew); err == nil {
			err = a.admitKept(&client, &p.Block)
		}
		if err == nil {
			confirmed = append(confirmed, slices.Repeat([]bool{true}, p.Block.Count)...)
			h.Publish(receipt.Track(p))
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), putBackTime)
	defer cancel()
	switch receipt.WaitAndVerify(ctx.Done(), h) {
	case queue.InDoubt:
		return nil, a.QueueError(queue.ErrUnavailable, q.Name)
	case queue.Deleted:
		return nil, a.QueueError(queue.ErrGone, q.Name)
	case queue.Unavailable:
		err = a.QueueError(queue.ErrUnavailable, q.Name)
	case queue.Refused:
		err = errPrecondition("queue '%s' has refused messages, which stay kept: "+
			"if it is full, raise its limit or let it drain, and restore again", q.Name)
	}
	for _, i := range receipt.Refused() {
		if i < uint64(len(confirmed)) {
			confirmed[i] = false
		}
	}
	return confirmed, err
}

// packKept gives p the records of list from an index on, as far as they fit.
func (a *Access) packKept(p *queue.Publication, list []block.Record, from int, most quota.Slice, renew renewal) error {
	b, now := &p.Block, a.Clock().Now()
	if len(list[from].Body) < block.LargeBody {
		b.Records = block.GetArena(block.TargetLen)
	}
	for i := from; i < len(list) && b.Fits(&list[i]) && (most.Bytes == 0 || b.Count < int(most.Messages) && b.Size() < int(most.Bytes)); i++ {
		r := &list[i]
		if err := renew(r, now); err != nil {
			return err
		}
		if len(r.Body) >= block.LargeBody {
			r.Body = slices.Clone(r.Body) // or the queue would hold on to all that was read with it
		}
		b.Append(r)
		p.Seqs = append(p.Seqs, uint64(i))
	}
	return nil
}

// admitKept waits for the rates of a's quotas. It fails where a publisher would be blocked.
func (a *Access) admitKept(client *quota.Client, b *block.Block) error {
	var load quota.Load
	defer load.Withdraw()
	load.Cost[quota.Messages], load.Cost[quota.Bytes], load.Cost[quota.Stored] = uint64(b.Count), uint64(b.Bodies), uint64(b.Size())
	for a.context().Err() == nil {
		w := client.Admit(a.Quotas(), &load, func() bool { return false })
		if w.Blocked || len(a.broker.cluster.Alarms()) > 0 {
			return errPrecondition("publishers are blocked (%s), so the other messages stay kept", cmp.Or(w.Reason, "resource alarm"))
		} else if w.Over == nil {
			break
		}
		tasks.Await(w.Over, time.After(quota.Interval))
	}
	return a.context().Err()
}
