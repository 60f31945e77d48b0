package admin

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

type queueFilter struct {
	*filter
	node         string // id, empty for all
	withMessages bool
	orFailing    bool
	countBytes   bool
	streamsOnly  bool
	details      bool                    // include the offsets and readers of streams
	policies     bool                    // include the policy definition
	sees         func(vhost string) bool // nil: all
	led          func(*meta.Queue) bool  // nil: all
}

type queuePage struct {
	page
	order[*adminv1.Queue]
}

// plain reports whether f matches all queues.
func (f *queueFilter) plain() bool {
	return f.led == nil && f.sees == nil && f.node == "" && !f.withMessages && !f.streamsOnly && f.all()
}

func (a *api) passes(f *queueFilter, q *indexed) bool {
	if f.streamsOnly && !q.IsStream() {
		return false
	}
	if f.led != nil && !f.led(q.Queue) || f.node != "" && a.leaderID(q.Queue) != f.node || !f.match(q.Name) || f.sees != nil && !f.sees(q.VHost) {
		return false
	}
	if f.withMessages {
		g := a.gaugeOf(q)
		if g == nil {
			return f.orFailing
		}
		n := g.Counters()
		return n.Ready+n.Unacked+n.Delayed+n.DeadLetters > 0 || f.orFailing && a.meter.GivesUp(q.ID)
	}
	return true
}

// skip converts an offset to a page key. It needs no other node, because all know the names.
func (a *api) skip(all []indexed, f *queueFilter, p *queuePage) {
	if p.by != nil || p.offset == 0 {
		return
	}
	last := (*indexed)(nil)
	if f.plain() && len(all) > 0 {
		last = &all[min(p.offset, len(all))-1]
	} else {
		left := p.offset
		for i := range all {
			if !a.passes(f, &all[i]) {
				continue
			}
			last = &all[i]
			if left--; left == 0 {
				break
			}
		}
	}
	if last != nil {
		p.after = keyOf(last.VHost, last.Name)
	}
}

// pageOfQueues returns a page in name order, and the number of matches.
func (a *api) pageOfQueues(all []indexed, f *queueFilter, p page) (list []indexed, next string, total uint64) {
	from := behind(all, p.after)
	if f.plain() {
		to := min(from+p.size, len(all))
		list, total = all[from:to], uint64(len(all))
		if to < len(all) {
			next = pageToken(keyOf(all[to-1].VHost, all[to-1].Name))
		}
		return list, next, total
	}
	more := false
	for i := range all {
		if !a.passes(f, &all[i]) {
			continue
		}
		total++
		switch {
		case i < from:
		case len(list) < p.size:
			list = append(list, all[i])
		default:
			more = true
		}
	}
	if more {
		last := list[len(list)-1]
		next = pageToken(keyOf(last.VHost, last.Name))
	}
	return list, next, total
}

// firstQueues returns the ordered queues up to the end of a page, and the number of matches.
func (a *api) firstQueues(all []indexed, f *queueFilter, p queuePage) (list []indexed, total uint64) {
	top := selection[indexed]{most: p.offset + p.size, descending: p.descending}
	sketch, plain := new(adminv1.Queue), f.plain()
	for i := range top.places(len(all)) {
		q := &all[i]
		if !plain && !a.passes(f, q) {
			continue
		}
		total++
		r := ranked[indexed]{place: i, item: *q}
		if p.by.text != nil || p.by.number != nil {
			a.sketchQueue(sketch, q, p.by.needs)
			r.number, r.text = p.by.of(sketch)
		}
		top.offer(r)
	}
	return top.items(), total
}

// none is the gauge of queues that this node does not lead.
var none cluster.Gauge = new(queue.Queue)

// sketchQueue fills in the fields that an order needs. It does not allocate for idle queues.
func (a *api) sketchQueue(out *adminv1.Queue, q *indexed, needs statKind) {
	out.Vhost, out.Name, out.Type, out.Leader, out.Id = q.VHost, q.Name, q.Type, a.leaderID(q.Queue), q.ID
	out.Durable, out.AutoDelete, out.Exclusive = q.Durable, q.AutoDelete, q.Exclusive
	if needs == policies {
		e := a.Broker.Policies(q.VHost).ForQueue(q.Name, q.Type)
		out.Policy, out.OperatorPolicy = text(e.Policy), text(e.OperatorPolicy)
		return
	}
	g := a.gaugeOf(q)
	out.State = adminv1.QueueState_QUEUE_STATE_RUNNING
	if g == nil {
		g, out.State = none, adminv1.QueueState_QUEUE_STATE_DOWN
	}
	switch n := g.Counters(); needs {
	case gauges:
		out.MessagesReady, out.MessagesUnacknowledged, out.Consumers, out.MemoryBytes = uint64(n.Ready), uint64(n.Unacked), uint64(n.Consumers),
			uint64(max(n.Resident, 0))
		out.MessagesDelayed = uint64(n.Delayed)
	case holders:
		exclusive, single := g.Holders()
		out.ExclusiveConsumerTag, out.SingleActiveConsumerTag = text(exclusive), text(single)
	case counts:
		out.Rates = nil
		if out.Messages = rates.Show(g.Totals()); out.Messages != nil {
			out.Rates = a.meter.OfQueue(q.ID)
		}
	case trends:
		out.Trend, out.Waits = a.meter.TrendOf(q.ID, n.Consumers), waitsOf(g.Waits(), n)
	case times:
		out.LastActive = timeOf(max(g.UnusedSince(), g.LastActive()))
	case contents:
		if n.Ready+n.Unacked+n.Delayed+n.DeadLetters > 0 {
			a.addBytes(out)
			return
		}
		out.MessageBytesReady, out.MessageBytesUnacknowledged, out.MessagesPersistent, out.MessageBytesPersistent = 0, 0, 0, 0
		out.MessagesInMemory, out.MessageBytesInMemory = 0, 0
		out.MessageBytesDlx, out.MessagesReadyReturned, out.MessagesReadyHigh = 0, 0, 0
	}
}

// queues describes the result of pageOfQueues or firstQueues. Only queues led here have stats.
func (a *api) queues(all []indexed, f *queueFilter, p queuePage) (list []*adminv1.Queue, next string, total uint64) {
	var found []indexed
	if p.by != nil {
		found, total = a.firstQueues(all, f, p)
	} else {
		found, next, total = a.pageOfQueues(all, f, p.page)
	}
	// Dashboards list thousands of queues a second: allocate once, and look up each home once.
	shown, homes := make([]adminv1.Queue, len(found)), make(map[queueHome]*homeNames)
	list = make([]*adminv1.Queue, len(found))
	for i, q := range found {
		home := queueHome{q.Leader, q.Group}
		names, ok := homes[home]
		if !ok {
			names = a.homeOf(q.Queue)
			homes[home] = names
		}
		list[i] = &shown[i]
		a.describeQueue(list[i], q.Queue, names)
		list[i].Stream = a.streamStats(q.Queue, f.details)
		if f.countBytes {
			a.addBytes(list[i])
		}
		if f.policies {
			effective := a.Broker.Policies(q.VHost).ForQueue(q.Name, q.Type)
			list[i].PolicyDefinition = definitionOf(&effective)
		}
	}
	return list, next, total
}

// leaderID returns the id of the node that leads a queue, "" if that is not known.
func (a *api) leaderID(q *meta.Queue) string { return a.Broker.Leaders().LeaderOf(q) }

// queueHome is the cache key of homeNames.
type queueHome struct {
	leader string
	group  uint64
}

// homeNames names the nodes that hold a queue; see adminv1.Queue.
type homeNames struct {
	leader          string
	members, online []string
}

func (a *api) homeOf(q *meta.Queue) *homeNames {
	h := &homeNames{}
	if leader := a.leaderID(q); leader != "" {
		h.leader = a.nodeName(leader)
	}
	if g := a.Broker.State().ReplicaGroup(q.Group); g != nil {
		online := slices.DeleteFunc(slices.Clone(g.Members), func(m string) bool { return !a.Broker.Cluster().Reachable(m) })
		if h.members, h.online = a.names(g.Members), a.names(online); a.replicas().Quorum(g).Stalled() {
			h.leader = "" // the last leader has lost its majority, perhaps without announcing it
		}
	}
	return h
}

// describeQueue fills in a queue's definition and, if this node leads it, its stats.
func (a *api) describeQueue(out *adminv1.Queue, q *meta.Queue, home *homeNames) {
	out.Vhost, out.Name, out.Type, out.Id = text(q.VHost), text(q.Name), q.Type, q.ID
	out.Leader, out.Members, out.Online = home.leader, home.members, home.online
	out.Durable, out.AutoDelete, out.Exclusive, out.Arguments = q.Durable, q.AutoDelete, q.Exclusive, Fields(q.Arguments)
	out.PinnedLeader, out.PinnedMembers, out.Paused = "", q.PinnedMembers, q.Paused
	if q.PinnedLeader != "" && a.Broker.State().Node(q.PinnedLeader) != nil {
		out.PinnedLeader = a.nodeName(q.PinnedLeader)
	}
	out.State = adminv1.QueueState_QUEUE_STATE_DOWN
	if f, known := a.Broker.QueueStats(q.ID); known {
		out.State = adminv1.QueueState_QUEUE_STATE_RUNNING
		out.MessagesReady, out.MessagesUnacknowledged, out.MessagesDlx = uint64(f.Ready), uint64(f.Unacked), uint64(f.DeadLetters)
		out.MessagesDelayed = uint64(f.Delayed)
		out.Consumers, out.MemoryBytes = uint64(f.Consumers), uint64(max(f.Resident, 0))
		out.ExclusiveConsumerTag, out.SingleActiveConsumerTag = text(f.ExclusiveConsumer), text(f.SingleActiveConsumer)
		out.Policy, out.OperatorPolicy, out.IdleSince = text(f.Policy), text(f.OperatorPolicy), timeOf(f.UnusedSince)
		if out.Messages = rates.Show(f.Totals); out.Messages != nil {
			out.Rates = a.meter.OfQueue(q.ID)
		}
		if f.LastActive != 0 || f.Consumers+f.DeadLetters > 0 {
			out.Trend = a.meter.TrendOf(q.ID, f.Consumers)
		}
		out.LastActive, out.LeaderStartedMs, out.Waits = timeOf(f.LastActive), a.started.UnixMilli(), waitsOf(f.Waits, f.Status)
		if q.IsStream() {
			if out.Waits = nil; out.Trend != nil {
				out.Trend.WaitMs = nil
			}
		}
		if out.MessagesCopied = uint64(f.Copied); f.MovingTo != "" {
			out.MovingTo = a.nodeName(f.MovingTo)
		}
	}
}

// waitsOf returns nil for an empty queue with nothing to tell.
func waitsOf(w queue.Waits, st queue.Status) *adminv1.QueueWaits {
	if w.Total = 0; w == (queue.Waits{}) && st.Ready+st.Unacked+st.Delayed == 0 {
		return nil
	}
	out := &adminv1.QueueWaits{StandingMs: uint64(w.Standing), HeldBack: uint64(w.HeldBack), Blocking: w.Blocking, Refusing: w.Refusing, Delays: w.Delays}
	if w.Oldest != queue.None {
		out.OldestMs = new(uint64(w.Oldest))
	}
	return out
}

// ledQueues describes the queues that this node leads, but for those that are empty and idle.
func (a *api) ledQueues(yield func(*adminv1.Queue) bool) {
	state := a.Broker.State()
	for def, st := range a.Broker.LedQueues() {
		q := state.QueueByID(def.ID)
		if q == nil || st.Ready+st.Unacked+st.DeadLetters == 0 && !q.Paused && !a.meter.GivesUp(q.ID) {
			continue
		}
		out := new(adminv1.Queue)
		if a.describeQueue(out, q, &homeNames{}); !yield(out) {
			return
		}
	}
}

// addBytes adds the bytes of messages to a queue that this node leads, and refreshes its waits.
func (a *api) addBytes(q *adminv1.Queue) {
	c := a.Broker.QueueContents(q.GetId())
	if q.Waits != nil {
		f, _ := a.Broker.QueueStats(q.GetId())
		q.Waits = waitsOf(f.Waits, f.Status)
	}
	q.MessageBytesReady, q.MessageBytesUnacknowledged = uint64(c.ReadyBytes), uint64(c.UnackedBytes)
	q.MessagesPersistent, q.MessageBytesPersistent = uint64(c.Persistent), uint64(c.PersistentBytes)
	q.MessagesInMemory, q.MessageBytesInMemory = uint64(c.Resident), uint64(c.ResidentBytes)
	q.MessageBytesDlx, q.MessagesReadyReturned, q.MessagesReadyHigh = uint64(c.LetterBytes), uint64(c.Returned), uint64(c.High)
}

// ListQueues has each node list the queues that it leads. The rest come from the metadata.
func (a *api) ListQueues(ctx context.Context, r *adminv1.ListQueuesRequest) (*adminv1.ListQueuesResponse, error) {
	var p queuePage
	var err error
	f := &queueFilter{withMessages: r.GetWithMessages(), orFailing: r.GetOrFailing(), countBytes: r.GetCountBytes(), policies: r.GetWithPolicyDefinition(),
		streamsOnly: r.GetStreamsOnly(), details: r.GetWithStreamDetails()}
	if c := a.callerOf(ctx); !c.has(monitoring) {
		f.sees = a.visible(c, monitoring)
	}
	if p.page, p.order, f.filter, err = readOrderedList(r, queueColumns); err != nil {
		return nil, err
	}
	if r.GetNode() != "" {
		n, err := a.Broker.Cluster().FindNode(r.GetNode())
		if err != nil {
			return nil, toStatus(err)
		}
		f.node = n.Name
	}
	if p.by == nil && p.offset > 0 && f.withMessages {
		return nil, violation("offset", "want none together with with_messages, or else an order")
	}
	s, self := a.Broker.State(), a.Broker.NodeID()
	all, peers := a.index.in(s, r.GetVhost()), a.peers()
	a.skip(all, f, &p)
	// A node of a release without streams would ignore streams_only.
	if r.GetLocalOnly() || len(peers) == 0 || f.streamsOnly && !slices.ContainsFunc(all, indexed.IsStream) {
		if r.GetLocalOnly() {
			f.led = func(q *meta.Queue) bool { return a.leaderID(q) == self }
		}
		list, next, total := a.queues(all, f, p)
		if p.by != nil {
			list = list[min(p.offset, len(list)):]
		}
		out := &adminv1.ListQueuesResponse{Queues: list, NextPageToken: next, TotalSize: total}
		if r.GetLocalOnly() {
			out.GroupsLed = a.groupsLed()
		}
		return out, f.err
	}
	wanted := adminv1.ListQueuesRequest{PageSize: uint32(p.size), PageToken: p.token(), NamePrefix: r.GetNamePrefix(), NameRegex: r.GetNameRegex(),
		Node: r.GetNode(), LocalOnly: true, WithMessages: r.GetWithMessages(), OrFailing: r.GetOrFailing(), CountBytes: r.GetCountBytes(),
		WithPolicyDefinition: r.GetWithPolicyDefinition(), OrderBy: r.GetOrderBy(), Descending: r.GetDescending(),
		StreamsOnly: f.streamsOnly, WithStreamDetails: f.details}
	if p.by != nil { // one node may hold all queues of the earlier pages
		wanted.PageSize += uint32(p.offset)
	}
	// Peers check no rights and return only one page, so query each visible vhost separately.
	vhosts := a.vhostsFor(ctx, r.GetVhost())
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
	answers, down := gatherIDs(ctx, a, ask)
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
		leader := a.leaderID(q)
		return leader == self || slices.Contains(down, leader) || peers[leader] == nil
	}
	out := &adminv1.ListQueuesResponse{UnreachableNodes: a.names(down)}
	out.Queues, out.NextPageToken, out.TotalSize = a.queues(all, f, p)
	key := func(q *adminv1.Queue) string { return keyOf(q.GetVhost(), q.GetName()) }
	if p.by == nil {
		p.offset = 0 // it is in the token
	}
	out.Queues, out.NextPageToken, out.TotalSize = mergeAnswers(p.page, p.order, key,
		(*adminv1.ListQueuesResponse).GetQueues, out, slices.Concat(answers...))
	return out, f.err
}

// vhostsFor returns the virtual hosts to query for the caller. The empty name stands for all.
func (a *api) vhostsFor(ctx context.Context, vhost string) (list []string) {
	c := a.callerOf(ctx)
	if vhost != "" || c.has(monitoring) {
		return []string{vhost}
	}
	for v := range a.Broker.State().VHosts() {
		if a.sees(c, v.Name, monitoring) {
			list = append(list, v.Name)
		}
	}
	return list
}

func (a *api) findQueue(vhost, name string) (*meta.Queue, error) {
	if q := a.Broker.State().Queue(vhost, name); q != nil {
		return q, nil
	}
	return nil, status.Errorf(codes.NotFound, "NOT_FOUND - no queue '%s' in vhost '%s'", name, vhost)
}

// electionTime is how long a request waits while a quorum queue elects a leader.
const electionTime = 5 * time.Second

// awaitLeader is leaderOf for a request that can wait.
func (a *api) awaitLeader(ctx context.Context, q *meta.Queue) (grpc.ClientConnInterface, error) {
	for end := time.Now().Add(electionTime); a.leaderID(q) == "" && time.Now().Before(end); {
		if !tasks.Sleep(ctx, electionTime/100) {
			return nil, status.FromContextError(ctx.Err()).Err()
		}
	}
	return a.leaderOf(q)
}

// leaderOf returns a connection to q's leader, nil for this node. The error is UNAVAILABLE.
func (a *api) leaderOf(q *meta.Queue) (grpc.ClientConnInterface, error) {
	leader := a.leaderID(q)
	if leader == a.Broker.NodeID() {
		return nil, nil
	}
	if leader == "" {
		return nil, status.Errorf(codes.Unavailable, "INTERNAL_ERROR - %s queue '%s' in vhost '%s' has no leader at the moment", q.StorageType(), q.Name, q.VHost)
	}
	if conn := a.peers()[leader]; conn != nil && a.Broker.Cluster().Reachable(leader) {
		return conn, nil
	}
	return nil, status.Errorf(codes.Unavailable, "NOT_FOUND - home node '%s' of queue '%s' in vhost '%s' is down or inaccessible",
		a.nodeName(leader), q.Name, q.VHost)
}

func (a *api) GetQueue(ctx context.Context, r *adminv1.GetQueueRequest) (*adminv1.GetQueueResponse, error) {
	q, err := a.findQueue(r.GetVhost(), r.GetName())
	if err != nil {
		return nil, err
	}
	if conn, err := a.leaderOf(q); err == nil && conn != nil {
		ctx, cancel := context.WithTimeout(a.forPeer(ctx), PeerTimeout)
		defer cancel()
		if out, err := adminv1.NewQueueServiceClient(conn).GetQueue(ctx, r, grpc.MaxCallRecvMsgSize(maxAnswer)); err == nil {
			return out, nil
		}
	}
	settings, effective := a.Broker.EffectiveSettings(q, nil)
	out := &adminv1.GetQueueResponse{Queue: &adminv1.Queue{}, Settings: settingsOf(settings)}
	a.describeQueue(out.Queue, q, a.homeOf(q))
	a.addBytes(out.Queue)
	out.Queue.Stream = a.streamStats(q, true)
	if r.GetWithHistory() {
		out.History = a.meter.QueueHistory(q)
	}
	out.Queue.Policy, out.Queue.OperatorPolicy = text(effective.Policy), text(effective.OperatorPolicy)
	for range a.Broker.State().BindingsTo(q.VHost, meta.ToQueue, q.Name) {
		out.Bindings++
	}
	return out, nil
}

// CountPublishers asks every node, because a leader does not know the channels of other nodes.
func (a *api) CountPublishers(ctx context.Context, r *adminv1.CountPublishersRequest) (*adminv1.CountPublishersResponse, error) {
	counts := map[uint64]uint64{}
	count := func(q *meta.Queue) {
		if q == nil || q.Group == 0 {
			return
		}
		if n := a.Broker.Inflow(q).Publishers(); n > 0 {
			counts[q.ID] = n
		}
	}
	if s := a.Broker.State(); r.GetName() != "" {
		count(s.Queue(r.GetVhost(), r.GetName()))
	} else {
		for _, q := range a.index.in(s, r.GetVhost()) {
			count(q.Queue)
		}
	}
	if !r.GetLocalOnly() {
		in := &adminv1.CountPublishersRequest{Vhost: r.GetVhost(), Name: r.GetName(), LocalOnly: true}
		answers, _ := askPeers(ctx, a, adminv1.NewQueueServiceClient, adminv1.QueueServiceClient.CountPublishers, in)
		for _, one := range answers {
			for id, n := range one.GetPublishers() {
				counts[id] += n
			}
		}
	}
	return &adminv1.CountPublishersResponse{Publishers: counts}, nil
}

// DeclareQueue runs on the requested leader, if there is one.
func (a *api) DeclareQueue(ctx context.Context, r *adminv1.DeclareQueueRequest) (*adminv1.DeclareQueueResponse, error) {
	q := r.GetQueue()
	switch {
	case q == nil:
		return nil, violation("queue", "want a queue")
	case q.GetName() == "" || len(q.GetName()) > maxShort:
		return nil, violation("queue.name", "got %d bytes, want 1 to %d", len(q.GetName()), maxShort)
	case q.GetExclusive():
		return nil, violation("queue.exclusive", "want false: only a connection can declare an exclusive queue")
	}
	if conn, err := a.peer(q.GetLeader()); err != nil {
		return nil, toStatus(err)
	} else if conn != nil && a.Broker.State().Queue(q.GetVhost(), q.GetName()) == nil {
		if !a.callerOf(ctx).as().Elevated() {
			return nil, status.Errorf(codes.PermissionDenied, "queue.leader: only administrators choose it")
		}
		return adminv1.NewQueueServiceClient(conn).DeclareQueue(a.forPeer(ctx), r)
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
	access, err := a.act(ctx, q.GetVhost())
	if err != nil {
		return nil, err
	}
	existed := a.Broker.State().Queue(q.GetVhost(), q.GetName()) != nil
	spec := cluster.QueueSpec{Name: q.GetName(), Durable: q.GetDurable(), AutoDelete: q.GetAutoDelete(), Arguments: args,
		Classic: q.GetType() == meta.TypeClassic, Here: q.GetLeader() != ""}
	if _, err := access.DeclareQueue(spec); err != nil {
		return nil, toStatus(err)
	}
	return &adminv1.DeclareQueueResponse{Created: !existed}, nil
}

func (a *api) DeleteQueue(ctx context.Context, r *adminv1.DeleteQueueRequest) (*adminv1.DeleteQueueResponse, error) {
	access, err := a.act(ctx, r.GetVhost())
	if err != nil {
		return nil, err
	}
	q, err := a.findQueue(r.GetVhost(), r.GetName())
	if err == nil && q.IsStream() && r.GetIfEmpty() {
		err = a.checkEmptyStream(ctx, q)
	}
	if err != nil {
		return nil, err
	}
	n, err := access.DeleteQueue(r.GetName(), r.GetIfUnused(), r.GetIfEmpty())
	return &adminv1.DeleteQueueResponse{Messages: uint64(n)}, toStatus(err)
}

func (a *api) PurgeQueue(ctx context.Context, r *adminv1.PurgeQueueRequest) (*adminv1.PurgeQueueResponse, error) {
	access, err := a.act(ctx, r.GetVhost())
	if err != nil {
		return nil, err
	}
	n, err := access.PurgeQueue(r.GetName())
	return &adminv1.PurgeQueueResponse{Messages: uint64(n)}, toStatus(err)
}

func (a *api) ConvertQueue(ctx context.Context, r *adminv1.ConvertQueueRequest) (*adminv1.ConvertQueueResponse, error) {
	access, err := a.act(ctx, r.GetVhost())
	if err != nil {
		return nil, err
	}
	return &adminv1.ConvertQueueResponse{}, toStatus(access.ConvertQueue(a.actor(ctx), r.GetName(), r.GetType()))
}

func (a *api) MoveQueue(ctx context.Context, r *adminv1.MoveQueueRequest) (*adminv1.MoveQueueResponse, error) {
	q, err := a.findQueue(r.GetVhost(), r.GetName())
	if err != nil {
		return nil, err
	}
	n, err := a.Broker.Cluster().FindNode(r.GetNode())
	if err != nil {
		return nil, toStatus(err)
	}
	switch {
	case a.leaderID(q) == n.Name:
	case q.Group != 0:
		return nil, status.Errorf(codes.FailedPrecondition, "'%s' is a %s queue: brokerctl queues transfer-leadership has another of its members lead it", q.Name, q.Type)
	default:
		if err := a.Broker.Leaders().MoveQueue(a.actor(ctx), q.VHost, q.Name, n.Name); err != nil {
			return nil, toStatus(err)
		}
	}
	a.Broker.Leaders().Pin(ctx, meta.PinQueues{IDs: []uint64{q.ID}, Leader: &n.Name})
	return &adminv1.MoveQueueResponse{}, nil
}
