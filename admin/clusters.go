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

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/leadership"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/ports"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// clusterService implements adminv1.ClusterServiceServer.
type clusterService struct {
	adminv1.UnsafeClusterServiceServer
	broker     *cluster.Broker
	peers      *peers
	sampler    *sampler
	departures *departures
	join       func(ctx context.Context, address string) (members []string, err error) // see Options
}

// nodesOf returns the nodes of the cluster, sorted by name.
func nodesOf(broker *cluster.Broker) (list []*adminv1.Node) {
	replicated := make(map[string]int) // quorum queues that nodes lead
	s := broker.State()
	for g := range s.ReplicaGroups() {
		replicated[broker.Leaders().LeaderOf(&meta.Queue{Group: g.ID})] += s.QueuesInGroup(g.ID)
	}
	for _, n := range broker.Cluster().Nodes() {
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
		Unfit: unfitText(n.Unfit), Zone: n.Zone, Slow: n.Slowness.Resource, SlowReason: n.Slowness.Reason,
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

func clusterAlarms(broker *cluster.Broker) (list []*adminv1.Alarm) {
	for id, resources := range broker.Cluster().Alarms() {
		for _, r := range resources {
			list = append(list, &adminv1.Alarm{Node: broker.Cluster().NodeName(id), Resource: r, Text: alarmText(r)})
		}
	}
	slices.SortFunc(list, func(x, y *adminv1.Alarm) int {
		return strings.Compare(keyOf(x.Node, x.Resource), keyOf(y.Node, y.Resource))
	})
	return list
}

func alarmsOf(broker *cluster.Broker, node string) []*adminv1.Alarm {
	return slices.DeleteFunc(clusterAlarms(broker), func(x *adminv1.Alarm) bool { return x.GetNode() != node })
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

func (svc *clusterService) GetClusterStatus(ctx context.Context, _ *adminv1.GetClusterStatusRequest) (*adminv1.GetClusterStatusResponse, error) {
	out := &adminv1.GetClusterStatusResponse{
		ClusterName: text(svc.broker.ClusterName()), ClusterId: svc.broker.Cluster().ID(), Leader: svc.broker.Meta().Leader(),
		MetadataIndex: svc.broker.State().Index(), Nodes: nodesOf(svc.broker), Objects: svc.sampler.objects(),
		Alarms: clusterAlarms(svc.broker), Time: timestamppb.Now(), Quorum: quorumCounts(svc.broker), Upgrade: upgradeStatus(svc.broker.State()),
		ClusterRole: adminv1.StandbyRole(svc.broker.State().Pairing().Role),
	}
	for _, z := range svc.broker.ZoneLosses() {
		zone := &adminv1.Zone{Name: z.Zone, Nodes: z.Nodes, StopsMetadata: z.Metadata, StopsReplicated: uint64(z.Replicated), StopsClassic: uint64(z.Classic)}
		for _, name := range z.Examples() {
			zone.Examples = append(zone.Examples, text(name))
		}
		out.Zones = append(out.Zones, zone)
	}
	answers, unreachable := askPeers(ctx, svc.peers, adminv1.NewNodeServiceClient, adminv1.NodeServiceClient.GetNodeStatus,
		&adminv1.GetNodeStatusRequest{})
	for _, l := range svc.sampler.host.Listeners() {
		addIfTLS(out, ownName(svc.broker), l.Protocol, l.Address)
	}
	for _, one := range answers {
		for _, l := range one.GetListeners() {
			addIfTLS(out, one.GetNode().GetName(), l.GetProtocol(), l.GetAddress())
		}
		out.Objects.Connections += one.GetObjects().GetConnections()
		out.Objects.Channels += one.GetObjects().GetChannels()
		out.Objects.Consumers += one.GetObjects().GetConsumers()
		addQuorumCounts(out.Quorum, one.GetQuorum())
	}
	slices.SortStableFunc(out.TlsListeners, func(x, y *adminv1.TLSListener) int { return strings.Compare(x.Node, y.Node) })
	out.UnreachableNodes = unreachable
	return out, nil
}

func addIfTLS(out *adminv1.GetClusterStatusResponse, node, protocol, address string) {
	forClients := slices.ContainsFunc(ports.All, func(k ports.Kind) bool { return k.TLSName == protocol })
	if forClients || protocol == "https" || protocol == "metrics/ssl" {
		out.TlsListeners = append(out.TlsListeners, &adminv1.TLSListener{Node: node, Protocol: protocol, Address: address})
	}
}

func (svc *clusterService) ListNodes(_ context.Context, r *adminv1.ListNodesRequest) (*adminv1.ListNodesResponse, error) {
	p, f, err := readList(r)
	if err != nil {
		return nil, err
	}
	all := slices.DeleteFunc(nodesOf(svc.broker), func(n *adminv1.Node) bool { return !f.match(n.GetName()) })
	out := &adminv1.ListNodesResponse{}
	out.Nodes, out.NextPageToken, out.TotalSize = take(p, sorted(all, func(n *adminv1.Node) string { return keyOf(n.GetName(), n.GetId()) }))
	return out, f.err
}

func (svc *clusterService) JoinCluster(ctx context.Context, r *adminv1.JoinClusterRequest) (*adminv1.JoinClusterResponse, error) {
	if r.GetAddress() == "" {
		return nil, violation("address", "want the cluster address (host:port) of a member")
	}
	if svc.join == nil {
		return nil, notHere("this node cannot join another cluster while it runs: start it with an empty data directory and --join %s", r.GetAddress())
	}
	members, err := svc.join(ctx, r.GetAddress())
	return &adminv1.JoinClusterResponse{Members: members}, toStatus(err)
}

func (svc *clusterService) LeaveCluster(ctx context.Context, r *adminv1.LeaveClusterRequest) (*adminv1.LeaveClusterResponse, error) {
	moved, err := svc.departures.leave(actor(ctx), r.GetForce())
	return &adminv1.LeaveClusterResponse{QueuesMoved: uint64(moved)}, toStatus(err)
}

func (svc *clusterService) RemoveNode(ctx context.Context, r *adminv1.RemoveNodeRequest) (*adminv1.RemoveNodeResponse, error) {
	n, err := svc.broker.Cluster().FindNode(r.GetNode())
	if err != nil {
		return nil, toStatus(err)
	}
	lost := 0
	s := svc.broker.State()
	for q := range s.Queues() {
		if s.OnlyOn(q, n.Name) {
			lost++
		}
	}
	if err := svc.departures.awaitRemovable(ctx, n.Name, r.GetForce()); err != nil {
		return nil, toStatus(err)
	}
	if err := svc.removeLost(ctx, n.Name, r); err != nil {
		return nil, toStatus(err)
	}
	after := svc.broker.State()
	return &adminv1.RemoveNodeResponse{QueuesLost: uint64(lost), Advice: adviceAfterRemoval(s, after, n.Name),
		Lost: firstOf(ctx, lostWithNode(s, after, n.Name), maxLosses, "losses")}, nil
}

// TransferLeader runs on the metadata leader.
func (svc *clusterService) TransferLeader(ctx context.Context, r *adminv1.TransferLeaderRequest) (*adminv1.TransferLeaderResponse, error) {
	leader, to := svc.broker.Meta().Leader(), ""
	if r.GetNode() != "" {
		n, err := svc.broker.Cluster().FindNode(r.GetNode())
		if err != nil {
			return nil, toStatus(err)
		}
		if to = n.Name; to == leader {
			return svc.leads(leader), nil
		}
	}
	if leader == "" {
		return nil, status.Error(codes.Unavailable, "the metadata group has no leader at the moment")
	}
	if conn := svc.peers.conns()[leader]; conn != nil && !fromPeer(ctx) {
		return adminv1.NewClusterServiceClient(conn).TransferLeader(svc.peers.forPeer(ctx), r)
	}
	if err := svc.broker.Cluster().TransferLeader(actor(ctx), to); err != nil {
		return nil, toStatus(err)
	}
	return svc.leads(svc.broker.Meta().Leader()), nil
}

func (svc *clusterService) leads(id string) *adminv1.TransferLeaderResponse {
	return &adminv1.TransferLeaderResponse{Leader: id, Name: svc.broker.Cluster().NodeName(id)}
}

func (svc *clusterService) RebalanceQueues(r *adminv1.RebalanceQueuesRequest, stream grpc.ServerStreamingServer[adminv1.RebalanceQueuesResponse]) error {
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
	ctx, cancel := context.WithCancel(actor(stream.Context()))
	defer cancel()
	var broken error
	tell := func(s leadership.RebalanceStep) {
		if s.Replica && !r.GetReportReplicas() {
			return
		}
		out := &adminv1.RebalanceQueuesResponse{Vhost: text(s.VHost), Queue: text(s.Queue),
			From: svc.broker.Cluster().NodeName(s.From), To: svc.broker.Cluster().NodeName(s.To),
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
		steps, err = svc.broker.Leaders().PlanRebalance(ctx, f)
		for _, s := range steps {
			tell(s)
		}
	} else {
		err = svc.broker.Leaders().Rebalance(ctx, f, tell)
	}
	return cmp.Or(broken, toStatus(err))
}
