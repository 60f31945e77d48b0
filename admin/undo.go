package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/undo"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// undoService implements adminv1.UndoServiceServer.
type undoService struct {
	adminv1.UnsafeUndoServiceServer
	broker *cluster.Broker
	peers  *peers
}

// open returns the caller's access, and the name under which a queue's messages are kept.
func (svc *undoService) open(ctx context.Context, vhost, queue string) (*cluster.Access, undo.Name, error) {
	access, err := act(ctx, svc.broker, vhost)
	return access, undo.Name{VHost: meta.VHostIdentity{Name: vhost, ID: access.VHostID()}, Queue: queue}, err
}

// keptUnder matches n, or its whole vhost if it names no queue.
func keptUnder(n undo.Name) func(undo.Name) bool {
	return func(other undo.Name) bool { return other == n || n.Queue == "" && other.VHost == n.VHost }
}

func (svc *undoService) ListKept(ctx context.Context, r *adminv1.ListKeptRequest) (*adminv1.ListKeptResponse, error) {
	access, name, err := svc.open(ctx, r.GetVhost(), r.GetName())
	if err != nil {
		return nil, err
	}
	var stored []undo.Entry
	if !r.GetLocalOnly() {
		if stored, err = svc.broker.Undo().Bins().List(ctx, keptUnder(name)); err != nil {
			return nil, recordsStatus(err)
		}
	}
	out := svc.waiting(ctx, name, time.Duration(r.GetMinWaitMs())*time.Millisecond, r.GetLocalOnly())
	for _, e := range stored {
		k := &adminv1.Kept{Queue: text(e.Queue), Reason: e.Reason, Messages: e.Messages, Bytes: e.Bytes}
		if !e.First.IsZero() {
			k.First, k.Last, k.Expires = timestamppb.New(e.First), timestamppb.New(e.Last), timestamppb.New(e.Expires)
		}
		out.Kept = append(out.Kept, k)
	}
	out.Kept = slices.DeleteFunc(sumKept(out.Kept), func(k *adminv1.Kept) bool { return access.CheckRead(k.Queue) != nil })
	out.Gaps = slices.DeleteFunc(out.Gaps, func(g *adminv1.KeptGap) bool { return access.CheckRead(g.Queue) != nil })
	return out, nil
}

// sumKept joins the entries with the same queue and reason.
func sumKept(parts []*adminv1.Kept) (list []*adminv1.Kept) {
	order := func(x, y *adminv1.Kept) int {
		return cmp.Or(cmp.Compare(x.Queue, y.Queue), cmp.Compare(x.Reason, y.Reason))
	}
	slices.SortFunc(parts, func(x, y *adminv1.Kept) int { return cmp.Or(order(x, y), cmp.Compare(y.Bytes, x.Bytes)) })
	for _, k := range parts {
		if n := len(list); n > 0 && order(list[n-1], k) == 0 {
			list[n-1].Messages += k.Messages
			list[n-1].Waiting += k.Waiting
		} else {
			list = append(list, k)
		}
	}
	return list
}

// waiting asks the nodes for their gaps, and for the messages that have waited for a bin since least.
func (svc *undoService) waiting(ctx context.Context, n undo.Name, least time.Duration, localOnly bool) *adminv1.ListKeptResponse {
	out := &adminv1.ListKeptResponse{}
	svc.broker.Undo().Bins().Hurry(n) // a request for a whole vhost matches no queue
	for _, e := range svc.broker.Undo().Bins().Waiting(keptUnder(n), time.Now().Add(-least)) {
		out.Kept = append(out.Kept, &adminv1.Kept{Queue: text(e.Queue), Reason: e.Reason, Messages: e.Messages, Waiting: e.Messages})
	}
	for _, g := range svc.broker.Undo().Bins().Gaps() {
		if keptUnder(n)(g.Name) {
			out.Gaps = append(out.Gaps, &adminv1.KeptGap{Queue: text(g.Queue), Cause: g.Cause, Messages: g.Messages, Last: timestamppb.New(g.Last)})
		}
	}
	if !localOnly && svc.broker.State().Knows(meta.FeatureUndo) {
		var answers []*adminv1.ListKeptResponse
		answers, out.UnreachableNodes = askPeers(ctx, svc.peers, adminv1.NewUndoServiceClient, adminv1.UndoServiceClient.ListKept,
			&adminv1.ListKeptRequest{Vhost: n.VHost.Name, Name: n.Queue, LocalOnly: true, MinWaitMs: least.Milliseconds()})
		for _, a := range answers {
			out.Kept, out.Gaps = append(out.Kept, a.GetKept()...), append(out.Gaps, a.GetGaps()...)
		}
	}
	return out
}

// binPatience is how long awaitBins goes on without progress.
const binPatience = 30 * time.Second

// errNotHandedOver means that a queue runs, but cannot store what it keeps. Commands go on without that.
var errNotHandedOver = status.Error(codes.Unavailable,
	"the latest messages that left the queue are left out, because they cannot be stored: repeat this when all nodes are up and have disk space")

// awaitBins waits until the bins have all that has left the queues of a name so far. It returns the
// gaps. tell gets the number of messages that remain.
func (svc *undoService) awaitBins(ctx context.Context, access *cluster.Access, n undo.Name, tell func(uint64) error) ([]*adminv1.KeptGap, error) {
	q := access.State().Queue(n.VHost.Name, n.Queue)
	if q != nil {
		if _, err := access.Handle(q).Status(); err != nil { // its engine runs, and has found what it keeps
			return nil, access.QueueError(err, q.Name)
		}
	}
	began, backoff := time.Now(), tasks.Backoff{Last: 250 * time.Millisecond}
	var unheard bool
	for before, progress := uint64(0), began; time.Since(progress) < binPatience; {
		found, left := svc.waiting(ctx, n, time.Since(began), false), uint64(0)
		for _, k := range found.Kept {
			left += k.Waiting
		}
		unheard = q != nil && slices.Contains(found.UnreachableNodes, svc.broker.Cluster().NodeName(svc.broker.Leaders().LeaderOf(q)))
		if left == 0 && !unheard && len(n.Shelves(access.State())) == 0 {
			return found.Gaps, nil
		}
		if left != before {
			before, progress = left, time.Now()
		}
		if err := tell(left); err != nil || !backoff.Wait(ctx) {
			return nil, cmp.Or(err, ctx.Err())
		}
	}
	if !unheard {
		return nil, errNotHandedOver
	}
	return nil, status.Errorf(codes.Unavailable, "queue '%s' has not handed over all messages that left it: try again when its nodes are up", text(n.Queue))
}

func (svc *undoService) EraseKept(ctx context.Context, r *adminv1.EraseKeptRequest) (*adminv1.EraseKeptResponse, error) {
	access, name, err := svc.open(ctx, r.GetVhost(), r.GetName())
	if err != nil {
		return nil, err
	} else if name.Queue == "" {
		return nil, violation("name", "want the name of a queue")
	}
	if err = access.CheckQueue(auth.Configure, name.Queue); err == nil {
		_, err = svc.awaitBins(ctx, access, name, func(uint64) error { return nil })
	}
	if err != nil && !errors.Is(err, errNotHandedOver) {
		return nil, toStatus(err)
	}
	named := cmp.Or(access.State().Queue(name.VHost.Name, name.Queue), &meta.Queue{VHost: name.VHost.Name, Name: name.Queue})
	if err := svc.broker.Cluster().NotifyStandby(ctx, meta.UndoErased, named); err != nil {
		return nil, toStatus(err)
	}
	list, _ := svc.broker.Undo().Bins().List(ctx, keptUnder(name)) // what cannot be counted can still be erased
	out := &adminv1.EraseKeptResponse{}
	for _, e := range list {
		out.Messages += e.Messages
	}
	return out, cmp.Or(toStatus(svc.broker.Undo().Bins().Erase(ctx, name)), err)
}

// keptSince returns the time from which a restore finds what leaves a queue now, or nil if nothing
// is kept. Bins store with a delay, which makes up for clocks that differ a little.
func keptSince(b *cluster.Broker, vhost, name string) *timestamppb.Timestamp {
	if q := b.State().Queue(vhost, name); q != nil && b.SettingsOf(q).Undo {
		return timestamppb.New(b.Cluster().Clock().Time())
	}
	return nil
}

// purgeForever runs on the queue's leader.
func (svc *queueService) purgeForever(ctx context.Context, access *cluster.Access, r *adminv1.PurgeQueueRequest) (*adminv1.PurgeQueueResponse, error) {
	if err := access.CheckQueue(auth.Configure, r.GetName()); err != nil {
		return nil, toStatus(err)
	}
	q, _, leader, err := svc.inspectAnywhere(ctx, access, r.GetName())
	if err != nil {
		return nil, err
	} else if leader != nil {
		return leader.PurgeQueue(svc.peers.forPeer(ctx), r)
	}
	engine := svc.broker.QueueEngine(q.ID)
	if engine == nil {
		return nil, errMoving(q)
	}
	n, err := engine.PurgeForever()
	return &adminv1.PurgeQueueResponse{Messages: uint64(n)}, toStatus(access.QueueError(err, q.Name))
}
