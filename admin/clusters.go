package admin

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/cluster/leadership"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// nodes returns the nodes of the cluster, sorted by name.
func (a *api) nodes() (list []*adminv1.Node) {
	replicated := make(map[string]int) // quorum queues that nodes lead
	s := a.Broker.State()
	for g := range s.ReplicaGroups() {
		replicated[a.leaderID(&meta.Queue{Group: g.ID})] += s.QueuesInGroup(g.ID)
	}
	for _, n := range a.Broker.Cluster().Nodes() {
		out := nodeOf(&n)
		out.Queues += uint64(replicated[n.Name])
		out.Replicas = uint64(s.ReplicasOn(n.Name))
		list = append(list, out)
	}
	slices.SortFunc(list, func(x, y *adminv1.Node) int { return strings.Compare(keyOf(x.Name, x.Id), keyOf(y.Name, y.Id)) })
	return list
}

func nodeOf(n *membership.NodeStatus) *adminv1.Node {
	out := &adminv1.Node{
		Id: n.Name, Name: cmp.Or(text(n.DisplayName), n.Name), Asked: n.Self, Voter: n.Voter, Leader: n.Leader, Address: n.Address, AmqpAddresses: n.AMQP,
		AdminAddress: n.Admin, Release: n.Release, Runs: n.Incarnation, Queues: uint64(n.Queues), HttpAddress: n.HTTP,
		Unfit: unfitText(n.Unfit), Zone: n.Zone,
	}
	switch {
	case n.Incarnation == 0:
		out.State = adminv1.NodeState_NODE_STATE_JOINING
	case n.Reachable && n.Draining:
		out.State = adminv1.NodeState_NODE_STATE_DRAINING
	case n.Reachable:
		out.State = adminv1.NodeState_NODE_STATE_RUNNING
	case n.Ended:
		out.State = adminv1.NodeState_NODE_STATE_STOPPED
	default:
		out.State = adminv1.NodeState_NODE_STATE_UNREACHABLE
	}
	return out
}

func (a *api) alarms() (list []*adminv1.Alarm) {
	for id, resources := range a.Broker.Cluster().Alarms() {
		for _, r := range resources {
			list = append(list, &adminv1.Alarm{Node: a.nodeName(id), Resource: r, Text: alarmText(r)})
		}
	}
	slices.SortFunc(list, func(x, y *adminv1.Alarm) int {
		return strings.Compare(keyOf(x.Node, x.Resource), keyOf(y.Node, y.Resource))
	})
	return list
}

func (a *api) alarmsOf(node string) []*adminv1.Alarm {
	return slices.DeleteFunc(a.alarms(), func(x *adminv1.Alarm) bool { return x.GetNode() != node })
}

func alarmText(resource string) string {
	switch resource {
	case "memory":
		return "publishers are blocked on all nodes: consume messages, or raise memory.limit"
	case "disk":
		return "publishers are blocked on all nodes: free disk space, or lower store.min_free"
	}
	return "publishers are blocked on all nodes"
}

// objects counts the cluster's definitions and this node's clients.
func (a *api) objects() *adminv1.ObjectCounts {
	s, st := a.Broker.State(), a.AMQP.Stats()
	out := &adminv1.ObjectCounts{Exchanges: uint64(s.NumExchanges()), Bindings: uint64(s.NumBindings()),
		Connections: uint64(st.Connections), Channels: uint64(st.Channels), Consumers: a.census().consumers}
	for v := range s.VHosts() {
		out.Vhosts++
		out.Queues += uint64(a.Broker.VHostUsage(v.Name).Queues)
	}
	for range s.Users() {
		out.Users++
	}
	return out
}

func (a *api) GetClusterStatus(ctx context.Context, _ *adminv1.GetClusterStatusRequest) (*adminv1.GetClusterStatusResponse, error) {
	out := &adminv1.GetClusterStatusResponse{
		ClusterName: text(a.Broker.ClusterName()), ClusterId: a.Broker.Cluster().ID(), Leader: a.Broker.Meta().Leader(),
		MetadataIndex: a.Broker.State().Index(), Nodes: a.nodes(), Objects: a.objects(), Alarms: a.alarms(), Time: timestamppb.Now(),
		Quorum: a.quorumCounts(), Upgrade: upgradeStatus(a.Broker.State()),
	}
	for _, z := range a.Broker.ZoneLosses() {
		zone := &adminv1.Zone{Name: z.Zone, Nodes: z.Nodes, StopsMetadata: z.Metadata, StopsReplicated: uint64(z.Replicated), StopsClassic: uint64(z.Classic)}
		for _, name := range z.Examples() {
			zone.Examples = append(zone.Examples, text(name))
		}
		out.Zones = append(out.Zones, zone)
	}
	answers, unreachable := askPeers(ctx, a, adminv1.NewNodeServiceClient, adminv1.NodeServiceClient.GetNodeStatus, &adminv1.GetNodeStatusRequest{})
	for _, one := range answers {
		out.Objects.Connections += one.GetObjects().GetConnections()
		out.Objects.Channels += one.GetObjects().GetChannels()
		out.Objects.Consumers += one.GetObjects().GetConsumers()
		addQuorumCounts(out.Quorum, one.GetQuorum())
	}
	out.UnreachableNodes = unreachable
	return out, nil
}

func (a *api) ListNodes(_ context.Context, r *adminv1.ListNodesRequest) (*adminv1.ListNodesResponse, error) {
	p, f, err := readList(r)
	if err != nil {
		return nil, err
	}
	all := slices.DeleteFunc(a.nodes(), func(n *adminv1.Node) bool { return !f.match(n.GetName()) })
	out := &adminv1.ListNodesResponse{}
	out.Nodes, out.NextPageToken, out.TotalSize = take(p, sorted(all, func(n *adminv1.Node) string { return keyOf(n.GetName(), n.GetId()) }))
	return out, f.err
}

func (a *api) JoinCluster(ctx context.Context, r *adminv1.JoinClusterRequest) (*adminv1.JoinClusterResponse, error) {
	if r.GetAddress() == "" {
		return nil, violation("address", "want the cluster address (host:port) of a member")
	}
	if a.Join == nil {
		return nil, notHere("this node cannot join another cluster while it runs: start it with an empty data directory and --join %s", r.GetAddress())
	}
	members, err := a.Join(ctx, r.GetAddress())
	return &adminv1.JoinClusterResponse{Members: members}, toStatus(err)
}

func (a *api) LeaveCluster(ctx context.Context, r *adminv1.LeaveClusterRequest) (*adminv1.LeaveClusterResponse, error) {
	moved, err := a.leave(a.actor(ctx), r.GetForce())
	return &adminv1.LeaveClusterResponse{QueuesMoved: uint64(moved)}, toStatus(err)
}

func (a *api) RemoveNode(ctx context.Context, r *adminv1.RemoveNodeRequest) (*adminv1.RemoveNodeResponse, error) {
	n, err := a.Broker.Cluster().FindNode(r.GetNode())
	if err != nil {
		return nil, toStatus(err)
	}
	lost := 0
	s := a.Broker.State()
	for q := range s.Queues() {
		if s.OnlyOn(q, n.Name) {
			lost++
		}
	}
	if err := a.awaitRemovable(ctx, n.Name, r.GetForce()); err != nil {
		return nil, toStatus(err)
	}
	if err := a.Broker.Cluster().RemoveNode(a.actor(ctx), n.Name, r.GetForce()); err != nil {
		return nil, toStatus(err)
	}
	return &adminv1.RemoveNodeResponse{QueuesLost: uint64(lost), Lost: losses(s, a.Broker.State(), n.Name)}, nil
}

// TransferLeader runs on the metadata leader.
func (a *api) TransferLeader(ctx context.Context, r *adminv1.TransferLeaderRequest) (*adminv1.TransferLeaderResponse, error) {
	leader, to := a.Broker.Meta().Leader(), ""
	if r.GetNode() != "" {
		n, err := a.Broker.Cluster().FindNode(r.GetNode())
		if err != nil {
			return nil, toStatus(err)
		}
		if to = n.Name; to == leader {
			return a.leads(leader), nil
		}
	}
	if leader == "" {
		return nil, status.Error(codes.Unavailable, "the metadata group has no leader at the moment")
	}
	if conn := a.peers()[leader]; conn != nil && !a.trusted {
		return adminv1.NewClusterServiceClient(conn).TransferLeader(a.forPeer(ctx), r)
	}
	if err := a.Broker.Cluster().TransferLeader(a.actor(ctx), to); err != nil {
		return nil, toStatus(err)
	}
	return a.leads(a.Broker.Meta().Leader()), nil
}

func (a *api) leads(id string) *adminv1.TransferLeaderResponse {
	return &adminv1.TransferLeaderResponse{Leader: id, Name: a.nodeName(id)}
}

func (a *api) RebalanceQueues(r *adminv1.RebalanceQueuesRequest, stream grpc.ServerStreamingServer[adminv1.RebalanceQueuesResponse]) error {
	if _, err := newRegex("name_regex", r.GetNameRegex()); err != nil {
		return err
	}
	if _, err := newRegex("vhost_regex", r.GetVhostRegex()); err != nil {
		return err
	}
	f := leadership.RebalanceFilter{QueuePattern: r.GetNameRegex(), VHostPattern: r.GetVhostRegex(), Type: r.GetType(), Unpin: r.GetUnpin()}
	if !slices.Contains([]string{"", meta.TypeClassic, meta.TypeQuorum, meta.TypeStream}, f.Type) {
		return violation("type", "want classic, quorum or stream")
	}
	if r.GetVhost() != "" {
		if r.GetVhostRegex() != "" {
			return violation("vhost_regex", "want nothing beside vhost")
		}
		f.VHostPattern = "^" + regexp.QuoteMeta(r.GetVhost()) + "$"
	}
	ctx, cancel := context.WithCancel(a.actor(stream.Context()))
	defer cancel()
	var broken error
	tell := func(s leadership.RebalanceStep) {
		if s.Replica && !r.GetReportReplicas() {
			return
		}
		out := &adminv1.RebalanceQueuesResponse{Vhost: text(s.VHost), Queue: text(s.Queue), From: a.nodeName(s.From), To: a.nodeName(s.To),
			Done: uint64(s.Done), Total: uint64(s.Planned), Replica: s.Replica}
		if s.Err != nil {
			out.Error = text(s.Err.Error())
		}
		if err := stream.Send(out); err != nil && broken == nil {
			broken = err
			cancel() // the client is gone
		}
	}
	var err error
	if r.GetDryRun() {
		var steps []leadership.RebalanceStep
		steps, err = a.Broker.Leaders().PlanRebalance(ctx, f)
		for _, s := range steps {
			tell(s)
		}
	} else {
		err = a.Broker.Leaders().Rebalance(ctx, f, tell)
	}
	return cmp.Or(broken, toStatus(err))
}
