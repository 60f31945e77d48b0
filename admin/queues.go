package admin

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/undo"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// queueService implements adminv1.QueueServiceServer.
type queueService struct {
	adminv1.UnsafeQueueServiceServer
	broker *cluster.Broker
	amqp   *frontend.Server
	meter  *rates.Meter
	index  *queueIndex
	peers  *peers
	lister *queueLister
}

// ListQueues has each node list the queues that it leads. The rest come from the metadata.
func (svc *queueService) ListQueues(ctx context.Context, r *adminv1.ListQueuesRequest) (*adminv1.ListQueuesResponse, error) {
	var p queuePage
	var err error
	f := &queueFilter{withMessages: r.GetWithMessages(), orFailing: r.GetOrFailing(), countBytes: r.GetCountBytes(), policies: r.GetWithPolicyDefinition(),
		streamsOnly: r.GetStreamsOnly(), details: r.GetWithStreamDetails()}
	if c := callerOf(ctx); !c.has(monitoring) {
		f.sees = c.visible(monitoring)
	}
	if p.page, p.order, f.filter, err = readOrderedList(r, queueColumns); err != nil {
		return nil, err
	}
	if r.GetNode() != "" {
		n, err := svc.broker.Cluster().FindNode(r.GetNode())
		if err != nil {
			return nil, toStatus(err)
		}
		f.node = n.Name
	}
	if p.by == nil && p.offset > 0 && f.withMessages {
		return nil, violation("offset", "want none together with with_messages, or else an order")
	}
	s, self := svc.broker.State(), svc.broker.NodeID()
	all, peers := svc.index.in(s, r.GetVhost()), svc.peers.conns()
	svc.lister.skip(all, f, &p)
	// A node of a release without streams would ignore streams_only.
	if r.GetLocalOnly() || len(peers) == 0 || f.streamsOnly && !slices.ContainsFunc(all, indexed.IsStream) {
		if r.GetLocalOnly() {
			f.led = func(q *meta.Queue) bool { return svc.broker.Leaders().LeaderOf(q) == self }
		}
		list, next, total := svc.lister.describePage(all, f, p)
		if p.by != nil {
			list = list[min(p.offset, len(list)):]
		}
		out := &adminv1.ListQueuesResponse{Queues: list, NextPageToken: next, TotalSize: total, Revision: revisionOf(s)}
		if r.GetLocalOnly() {
			out.GroupsLed = svc.groupsLed()
		}
		return out, f.err
	}
	wanted := adminv1.ListQueuesRequest{PageSize: uint32(p.size), PageToken: p.token(), NamePrefix: r.GetNamePrefix(), NameRegex: r.GetNameRegex(),
		Node: r.GetNode(), LocalOnly: true, WithMessages: r.GetWithMessages(), OrFailing: r.GetOrFailing(), CountBytes: r.GetCountBytes(),
		WithPolicyDefinition: r.GetWithPolicyDefinition(), OrderBy: r.GetOrderBy(), Descending: r.GetDescending(),
		StreamsOnly: f.streamsOnly, WithStreamDetails: f.details}
	if p.by != nil { // one node may hold all queues of the earlier pages
		wanted.PageSize += uint32(p.offset)
		wanted.PageToken = r.GetPageToken()
	}
	// Peers check no rights and return only one page, so query each visible vhost separately.
	vhosts := vhostsFor(ctx, svc.broker, r.GetVhost())
	ask := func(ctx context.Context, conn grpc.ClientConnInterface) (pages []*adminv1.ListQueuesResponse, _ error) {
		for _, vhost := range vhosts {
			in := proto.CloneOf(&wanted)
			in.Vhost = vhost
			one, err := adminv1.NewQueueServiceClient(conn).ListQueues(ctx, in, grpc.MaxCallRecvMsgSize(maxAnswer))
			if err != nil {
				return nil, err
			}
			pages = append(pages, one)
		}
		return pages, nil
	}
	answers, down := gatherIDs(ctx, svc.peers, ask)
	out := &adminv1.ListQueuesResponse{UnreachableNodes: svc.broker.Cluster().NodeNames(down), Revision: revisionOf(s)}
	if p.by == nil && !f.withMessages && f.node == "" && !f.streamsOnly { // the metadata alone says which queues match
		out.Queues, out.NextPageToken, out.TotalSize = svc.lister.completePage(all, f, p.page, slices.Concat(answers...))
		return out, f.err
	}
	listed := map[uint64]bool{} // groups whose leaders have listed their queues
	for _, pages := range answers {
		if len(pages) == 0 {
			continue // the caller sees no virtual host
		}
		for _, group := range pages[len(pages)-1].GetGroupsLed() {
			listed[group] = true
		}
	}
	f.led = func(q *meta.Queue) bool {
		if q.Group != 0 {
			return !listed[q.Group]
		}
		leader := svc.broker.Leaders().LeaderOf(q)
		return leader == self || slices.Contains(down, leader) || peers[leader] == nil
	}
	out.Queues, out.NextPageToken, out.TotalSize = svc.lister.describePage(all, f, p)
	key := func(q *adminv1.Queue) string { return keyOf(q.GetVhost(), q.GetName()) }
	if p.by == nil {
		p.offset = 0 // it is in the token
	}
	out.Queues, out.NextPageToken, out.TotalSize = mergeAnswers(p.page, p.order, key,
		(*adminv1.ListQueuesResponse).GetQueues, out, slices.Concat(answers...))
	return out, f.err
}

func findQueue(broker *cluster.Broker, vhost, name string) (*meta.Queue, error) {
	if q := broker.State().Queue(vhost, name); q != nil {
		return q, nil
	}
	return nil, status.Errorf(codes.NotFound, "NOT_FOUND - no queue '%s' in vhost '%s'", name, vhost)
}

func (svc *queueService) GetQueue(ctx context.Context, r *adminv1.GetQueueRequest) (*adminv1.GetQueueResponse, error) {
	q, err := findQueue(svc.broker, r.GetVhost(), r.GetName())
	if err != nil {
		return nil, err
	}
	if conn, err := svc.peers.leaderOf(q); err == nil && conn != nil {
		ctx, cancel := context.WithTimeout(svc.peers.forPeer(ctx), PeerTimeout)
		defer cancel()
		if out, err := adminv1.NewQueueServiceClient(conn).GetQueue(ctx, r, grpc.MaxCallRecvMsgSize(maxAnswer)); err == nil {
			return out, nil
		}
	}
	settings, effective := svc.broker.EffectiveSettings(q, nil)
	out := &adminv1.GetQueueResponse{Queue: &adminv1.Queue{}, Settings: settingsOf(settings)}
	svc.lister.describeQueue(out.Queue, q, homeOf(svc.broker, q))
	svc.lister.addBytes(out.Queue)
	out.Queue.Stream = streamStats(svc.broker, q, true)
	if r.GetWithHistory() {
		out.History = svc.meter.QueueHistory(q)
	}
	out.Queue.Policy, out.Queue.OperatorPolicy = text(effective.Policy), text(effective.OperatorPolicy)
	for range svc.broker.State().BindingsTo(q.VHost, meta.ToQueue, q.Name) {
		out.Bindings++
	}
	return out, nil
}

// CountPublishers asks every node, because a leader does not know the channels of other nodes.
func (svc *queueService) CountPublishers(ctx context.Context, r *adminv1.CountPublishersRequest) (*adminv1.CountPublishersResponse, error) {
	counts := map[uint64]uint64{}
	count := func(q *meta.Queue) {
		if q == nil || q.Group == 0 {
			return
		}
		if n := svc.broker.Inflow(q).Publishers(); n > 0 {
			counts[q.ID] = n
		}
	}
	if s := svc.broker.State(); r.GetName() != "" {
		count(s.Queue(r.GetVhost(), r.GetName()))
	} else {
		for _, q := range svc.index.in(s, r.GetVhost()) {
			count(q.Queue)
		}
	}
	if !r.GetLocalOnly() {
		in := &adminv1.CountPublishersRequest{Vhost: r.GetVhost(), Name: r.GetName(), LocalOnly: true}
		answers, _ := askPeers(ctx, svc.peers, adminv1.NewQueueServiceClient, adminv1.QueueServiceClient.CountPublishers, in)
		for _, one := range answers {
			for id, n := range one.GetPublishers() {
				counts[id] += n
			}
		}
	}
	return &adminv1.CountPublishersResponse{Publishers: counts}, nil
}

// DeclareQueue runs on the requested leader, if there is one.
func (svc *queueService) DeclareQueue(ctx context.Context, r *adminv1.DeclareQueueRequest) (*adminv1.DeclareQueueResponse, error) {
	q := r.GetQueue()
	switch {
	case q == nil:
		return nil, violation("queue", "want a queue")
	case q.GetName() == "" || len(q.GetName()) > maxShort:
		return nil, violation("queue.name", "got %d bytes, want 1 to %d", len(q.GetName()), maxShort)
	case q.GetExclusive():
		return nil, violation("queue.exclusive", "want false: only a connection can declare an exclusive queue")
	}
	if conn, err := svc.peers.find(q.GetLeader()); err != nil {
		return nil, toStatus(err)
	} else if conn != nil && svc.broker.State().Queue(q.GetVhost(), q.GetName()) == nil {
		if !callerOf(ctx).as().Elevated() {
			return nil, status.Errorf(codes.PermissionDenied, "queue.leader: only administrators choose it")
		}
		return adminv1.NewQueueServiceClient(conn).DeclareQueue(svc.peers.forPeer(ctx), r)
	}
	args, err := tableOf("queue.arguments", q.GetArguments())
	if err != nil {
		return nil, err
	}
	if q.GetType() != "" {
		if v, ok := args.Get("x-queue-type"); ok && v.Str != q.GetType() {
			return nil, violation("queue.type", "got %q, but the argument x-queue-type is %q: leave one of them out", q.GetType(), v.Str)
		}
		if q.GetType() != meta.TypeClassic {
			args = args.Set("x-queue-type", wire.String(q.GetType()))
		}
	}
	access, err := act(ctx, svc.broker, q.GetVhost())
	if err != nil {
		return nil, err
	}
	existed := svc.broker.State().Queue(q.GetVhost(), q.GetName()) != nil
	if !existed && q.GetLeader() != "" && svc.broker.Cluster().Draining(svc.broker.NodeID()) {
		return nil, notHere("node '%s' is being drained, and takes no new queues", q.GetLeader())
	}
	spec := cluster.QueueSpec{Name: q.GetName(), Durable: q.GetDurable() || r.GetUseDefaults(), AutoDelete: q.GetAutoDelete(), Arguments: args,
		Classic: q.GetType() == meta.TypeClassic, Here: q.GetLeader() != ""}
	if _, err := access.DeclareQueue(spec); err != nil {
		return nil, toStatus(err)
	}
	out := &adminv1.DeclareQueueResponse{Created: !existed}
	declared := svc.broker.State().Queue(q.GetVhost(), q.GetName())
	if declared == nil { // it has been deleted meanwhile
		return out, nil
	}
	out.Queue = defineQueue(new(adminv1.Queue), declared)
	_, named := args.Get("x-queue-type")
	usual := svc.broker.QueueTypeIn(q.GetVhost())
	if named || q.GetType() != "" || usual == "" || usual == meta.TypeClassic {
		return out, nil
	}
	switch {
	case declared.AutoDelete:
		out.Warning = fmt.Sprintf("the queue is classic, not %s, because it is auto-delete", usual)
	case !declared.Durable:
		out.Warning = fmt.Sprintf("the queue is transient and classic, not %s, because neither durable nor use_defaults is set", usual)
	}
	return out, nil
}

func (svc *queueService) DeleteQueue(ctx context.Context, r *adminv1.DeleteQueueRequest) (*adminv1.DeleteQueueResponse, error) {
	since := keptSince(svc.broker, r.GetVhost(), r.GetName())
	if r.GetForever() {
		ctx, since = cluster.Forever(ctx), nil
	}
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	q, err := findQueue(svc.broker, r.GetVhost(), r.GetName())
	if err == nil && q.IsStream() && r.GetIfEmpty() {
		err = svc.checkEmptyStream(ctx, q)
	}
	if err != nil {
		return nil, err
	}
	n, err := access.DeleteQueue(r.GetName(), r.GetIfUnused(), r.GetIfEmpty())
	if err == nil && since != nil && warnIfShort(ctx, svc.broker) {
		since = nil
	}
	return &adminv1.DeleteQueueResponse{Messages: uint64(n), KeptSince: since, KeptKind: undo.NameOf(access.State(), q).Kind()}, toStatus(err)
}

func (svc *queueService) PurgeQueue(ctx context.Context, r *adminv1.PurgeQueueRequest) (*adminv1.PurgeQueueResponse, error) {
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	since := keptSince(svc.broker, r.GetVhost(), r.GetName())
	if q := access.State().Queue(r.GetVhost(), r.GetName()); since != nil && r.GetForever() && q != nil && !q.IsStream() {
		return svc.purgeForever(ctx, access, r)
	}
	n, err := access.PurgeQueue(r.GetName())
	if n == 0 || (since != nil && warnIfShort(ctx, svc.broker)) {
		since = nil
	}
	return &adminv1.PurgeQueueResponse{Messages: uint64(n), KeptSince: since}, toStatus(err)
}

func (svc *queueService) ConvertQueue(ctx context.Context, r *adminv1.ConvertQueueRequest) (*adminv1.ConvertQueueResponse, error) {
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	return &adminv1.ConvertQueueResponse{}, toStatus(access.ConvertQueue(actor(ctx), r.GetName(), r.GetType()))
}

func (svc *queueService) MoveQueue(ctx context.Context, r *adminv1.MoveQueueRequest) (*adminv1.MoveQueueResponse, error) {
	q, err := findQueue(svc.broker, r.GetVhost(), r.GetName())
	if err != nil {
		return nil, err
	}
	n, err := svc.broker.Cluster().FindNode(r.GetNode())
	if err != nil {
		return nil, toStatus(err)
	}
	switch {
	case svc.broker.Leaders().LeaderOf(q) == n.Name:
	case q.Group != 0:
		return nil, status.Errorf(codes.FailedPrecondition, "'%s' is a %s queue: to let another of its members lead it, run %s", q.Name, q.Type,
			shell.Offer(svc.broker.ClusterID(), "queues transfer-leadership", q.Name, n.DisplayName).In(q.VHost))
	default:
		if err := svc.broker.Leaders().MoveQueue(actor(ctx), q.VHost, q.Name, n.Name); err != nil {
			return nil, toStatus(err)
		}
	}
	svc.broker.Leaders().Pin(ctx, meta.PinQueues{IDs: []uint64{q.ID}, Leader: &n.Name})
	return &adminv1.MoveQueueResponse{}, nil
}

func (svc *queueService) groupsLed() (ids []uint64) {
	for g := range svc.broker.State().ReplicaGroups() {
		if svc.broker.Leaders().Replicas().Leader(g.ID) == svc.broker.NodeID() {
			ids = append(ids, g.ID)
		}
	}
	return ids
}
