package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// memberService implements adminv1.MemberServiceServer.
type memberService struct {
	adminv1.UnsafeMemberServiceServer
	broker *cluster.Broker
	peers  *peers
}

// findQuorumQueue fails with NOT_FOUND, or FAILED_PRECONDITION for a queue of another type.
func (svc *memberService) findQuorumQueue(vhost, name string) (*meta.Queue, *meta.ReplicaGroup, error) {
	q, err := svc.findQueueOrStore(vhost, name)
	if err != nil {
		return nil, nil, err
	}
	s := svc.broker.State()
	q = cmp.Or(s.QueueByID(q.ID), q) // it may have left a group that is now deleted
	g := s.ReplicaGroup(q.Group)
	if g == nil {
		return nil, nil, status.Errorf(codes.FailedPrecondition, "queue '%s' in vhost '%s' is a %s queue, which has one copy: only quorum queues and streams have members",
			q.Name, q.VHost, q.StorageType())
	}
	return q, g, nil
}

var memberRoles = map[replica.Role]adminv1.MemberRole{
	replica.Leads: adminv1.MemberRole_MEMBER_ROLE_LEADER, replica.Follows: adminv1.MemberRole_MEMBER_ROLE_FOLLOWER,
	replica.Stands: adminv1.MemberRole_MEMBER_ROLE_CANDIDATE,
}

// membersHere returns this node's view of a group. Only its own member has a role, and is added if
// it is too new to be in its own log.
func (svc *memberService) membersHere(group uint64) (list []*adminv1.Member) {
	self := svc.broker.NodeID()
	members := svc.broker.Leaders().Replicas().Members(group)
	s, opened := svc.broker.Leaders().Replicas().Standing(group)
	if opened && !slices.ContainsFunc(members, func(m groups.Member) bool { return m.Node == self }) {
		members = append(members, groups.Member{Member: replica.Member{Node: self}})
	}
	for _, m := range members {
		out := &adminv1.Member{Node: svc.broker.Cluster().NodeName(m.Node), Voter: m.Voter}
		if m.Known {
			out.LagEntries, out.Lag, out.Level = &m.Lag.Entries, durationpb.New(m.Lag.Time), m.Lag.CaughtUp()
		}
		if opened && m.Node == self {
			out.Role, out.Term, out.LastTerm = memberRoles[s.Role], s.Term, svc.broker.Leaders().Replicas().LastTerm(group)
			out.LastIndex, out.CommitIndex, out.AppliedIndex, out.SnapshotIndex = s.Last, s.Committed, s.Applied, s.Cut
			if s.Fault != nil {
				out.Fault, out.Fenced = text(s.Fault.Error()), s.Fenced
			}
		}
		list = append(list, out)
	}
	return list
}

// ListMembers asks each member for its log position, and the leader for the followers' lag.
func (svc *memberService) ListMembers(ctx context.Context, r *adminv1.ListMembersRequest) (*adminv1.ListMembersResponse, error) {
	g := svc.broker.State().ReplicaGroup(r.GetGroup())
	if r.GetGroup() == 0 {
		var err error
		if _, g, err = svc.findQuorumQueue(r.GetVhost(), r.GetName()); err != nil {
			return nil, err
		}
	} else if g == nil {
		return nil, status.Errorf(codes.NotFound, "there is no group %d", r.GetGroup())
	}
	out := &adminv1.ListMembersResponse{Members: svc.membersHere(g.ID), Size: uint32(g.Size), Group: g.ID,
		Queues: uint64(svc.broker.State().QueuesInGroup(g.ID))}
	if r.GetLocalOnly() {
		return out, nil
	}
	out.Leader = homeOf(svc.broker, &meta.Queue{Group: g.ID}).leader
	answers, _ := askPeers(ctx, svc.peers, adminv1.NewMemberServiceClient, adminv1.MemberServiceClient.ListMembers,
		&adminv1.ListMembersRequest{Vhost: r.GetVhost(), Name: r.GetName(), Group: g.ID, LocalOnly: true})
	views := [][]*adminv1.Member{out.Members}
	for _, one := range answers {
		views = append(views, one.GetMembers())
	}
	out.Members = mergeMembers(views, svc.broker.Cluster().NodeNames(g.Members))
	for _, m := range out.Members {
		if n, err := svc.broker.Cluster().FindNode(m.GetNode()); err == nil {
			m.Online, m.Leaving = svc.broker.Cluster().Reachable(n.Name), !slices.Contains(g.Members, n.Name)
		} else {
			m.Leaving = true // it was removed from the cluster
		}
	}
	return out, nil
}

// mergeMembers merges several nodes' views of a group, and adds missing wanted members. The
// membership comes from the leader, or else from the member with the longest log.
func mergeMembers(views [][]*adminv1.Member, wanted []string) (list []*adminv1.Member) {
	own := map[string]*adminv1.Member{} // what members say of themselves
	best := -1
	var rank [2]uint64
	for i, view := range views {
		for _, m := range view {
			if m.GetRole() == adminv1.MemberRole_MEMBER_ROLE_UNSPECIFIED {
				continue
			}
			own[m.GetNode()] = m
			its := [2]uint64{0, m.GetLastIndex()}
			if m.GetRole() == adminv1.MemberRole_MEMBER_ROLE_LEADER {
				its[0] = m.GetTerm()
			}
			if best < 0 || slices.Compare(its[:], rank[:]) > 0 {
				best, rank = i, its
			}
		}
	}
	if best >= 0 {
		list = views[best]
	}
	for _, m := range list {
		if o := own[m.GetNode()]; o != nil {
			m.Role, m.Term, m.LastTerm = o.GetRole(), o.GetTerm(), o.GetLastTerm()
			m.LastIndex, m.CommitIndex, m.AppliedIndex, m.SnapshotIndex = o.GetLastIndex(), o.GetCommitIndex(), o.GetAppliedIndex(), o.GetSnapshotIndex()
			m.Fault, m.Fenced, m.Level = o.GetFault(), o.GetFenced(), m.GetLevel() && o.GetFault() == ""
		}
	}
	for _, name := range wanted {
		if !slices.ContainsFunc(list, func(m *adminv1.Member) bool { return m.GetNode() == name }) {
			list = append(list, &adminv1.Member{Node: name})
		}
	}
	slices.SortFunc(list, func(x, y *adminv1.Member) int { return strings.Compare(x.GetNode(), y.GetNode()) })
	return list
}

func (svc *memberService) ChangeMembers(ctx context.Context, r *adminv1.ChangeMembersRequest) (*adminv1.ChangeMembersResponse, error) {
	change := svc.changeOnNode
	if r.GetCount() > 0 {
		change = svc.growToCount
	}
	changed, err := change(ctx, r)
	if err != nil {
		return nil, err
	}
	out := &adminv1.ChangeMembersResponse{}
	for _, g := range changed {
		if g.Err != nil && r.GetName() != "" {
			return nil, toStatus(g.Err)
		}
		members, failure := svc.broker.Cluster().NodeNames(g.Members), ""
		if g.Err != nil {
			failure = g.Err.Error()
		}
		for i, q := range slices.Concat(g.Queues, g.Along) {
			out.Queues = append(out.Queues, &adminv1.ChangedMembers{Vhost: text(q.VHost), Name: text(q.Name), Along: i >= len(g.Queues), Members: members,
				Error: text(failure)})
		}
	}
	slices.SortFunc(out.Queues, func(x, y *adminv1.ChangedMembers) int {
		return strings.Compare(keyOf(x.Vhost, x.Name), keyOf(y.Vhost, y.Name))
	})
	return out, nil
}

func (svc *memberService) changeOnNode(ctx context.Context, r *adminv1.ChangeMembersRequest) ([]cluster.ChangedMembers, error) {
	c := cluster.MembersChange{Remove: r.GetChange() == adminv1.MemberChange_MEMBER_CHANGE_REMOVE, Even: r.GetEven(), DryRun: r.GetDryRun()}
	if r.GetChange() == adminv1.MemberChange_MEMBER_CHANGE_UNSPECIFIED {
		return nil, violation("change", "want add or remove")
	}
	n, err := svc.broker.Cluster().FindNode(r.GetNode())
	if err != nil {
		return nil, toStatus(err)
	}
	if c.Node = n.Name; !c.Remove && (!svc.broker.Cluster().Reachable(n.Name) || n.Draining) {
		return nil, status.Errorf(codes.FailedPrecondition, "node '%s' cannot get copies of queues: it is down or being drained",
			svc.broker.Cluster().NodeName(n.Name))
	}
	if c.Wanted, err = svc.wantedQueues(r); err != nil {
		return nil, err
	}
	return svc.broker.ChangeMembers(actor(ctx), c), nil
}

// growToCount offers each available node, the least used first, to the queues that are still short.
// It returns the last change of each queue.
func (svc *memberService) growToCount(ctx context.Context, r *adminv1.ChangeMembersRequest) ([]cluster.ChangedMembers, error) {
	if r.GetChange() != adminv1.MemberChange_MEMBER_CHANGE_ADD || r.GetNode() != "" || r.GetDryRun() {
		return nil, violation("count", "want it only with add, and without node and dry_run")
	}
	wanted, err := svc.wantedQueues(r)
	if err != nil {
		return nil, err
	}
	s, copies, short := svc.broker.State(), map[string]int{}, map[uint64]bool{}
	for q := range s.AllQueues() {
		if g := s.ReplicaGroup(q.Group); g != nil {
			short[q.ID] = wanted(q) && !q.IsStream() && len(g.Members) < int(r.GetCount()) && (!r.GetEven() || len(g.Members)%2 == 0)
			for _, node := range g.Members {
				copies[node]++
			}
		}
	}
	last := map[uint64]cluster.ChangedMembers{}
	for _, n := range slices.SortedStableFunc(s.Nodes(), func(a, b *meta.Node) int { return copies[a.Name] - copies[b.Name] }) {
		if n.Draining || !svc.broker.Cluster().Reachable(n.Name) {
			continue
		}
		for _, g := range svc.broker.ChangeMembers(actor(ctx), cluster.MembersChange{Node: n.Name, Wanted: func(q *meta.Queue) bool { return short[q.ID] }}) {
			for _, q := range g.Queues {
				short[q.ID] = len(g.Members) < int(r.GetCount())
				last[q.ID] = cluster.ChangedMembers{Queues: []*meta.Queue{q}, Members: g.Members, Err: g.Err}
			}
		}
	}
	return slices.Collect(maps.Values(last)), nil
}

func (svc *memberService) wantedQueues(r *adminv1.ChangeMembersRequest) (func(*meta.Queue) bool, error) {
	if r.GetName() != "" {
		q, _, err := svc.findQuorumQueue(r.GetVhost(), r.GetName())
		return func(one *meta.Queue) bool { return one.ID == q.ID }, err
	}
	vhosts, err := newRegex("vhost_regex", r.GetVhostRegex())
	if err != nil {
		return nil, err
	}
	names, err := newRegex("name_regex", r.GetNameRegex())
	return func(q *meta.Queue) bool {
		return (vhosts == nil || vhosts.MatchString(q.VHost)) && (names == nil || names.MatchString(q.Name))
	}, err
}

// TransferLeadership runs on the group's leader.
func (svc *memberService) TransferLeadership(ctx context.Context, r *adminv1.TransferLeadershipRequest) (*adminv1.TransferLeadershipResponse, error) {
	q, g, err := svc.findQuorumQueue(r.GetVhost(), r.GetName())
	if err != nil {
		return nil, err
	}
	n, err := svc.broker.Cluster().FindNode(r.GetNode())
	if err != nil {
		return nil, toStatus(err)
	}
	gone, err := svc.broker.PreferLeader(actor(ctx), q, g, n.Name)
	if err != nil {
		return nil, toStatus(err)
	}
	if q, g, err = svc.findQuorumQueue(r.GetVhost(), r.GetName()); err != nil {
		return nil, err
	}
	out := &adminv1.TransferLeadershipResponse{Leader: svc.broker.Cluster().NodeName(n.Name), Queues: 1}
	if !gone && svc.broker.Leaders().Replicas().Leader(g.ID) != n.Name { // the group's other queues move too
		out.Queues = uint64(svc.broker.State().QueuesInGroup(g.ID))
	}
	conn, err := svc.peers.awaitLeader(ctx, q)
	if err != nil {
		return nil, leaderLost(err)
	}
	if conn != nil && !fromPeer(ctx) {
		_, err = adminv1.NewMemberServiceClient(conn).TransferLeadership(svc.peers.forPeer(ctx), r)
		return out, leaderLost(err)
	}
	if err := svc.broker.Leaders().Replicas().HandOver(actor(ctx), g.ID, n.Name); err != nil {
		return nil, toStatus(err)
	}
	svc.broker.Leaders().Pin(ctx, meta.PinQueues{IDs: []uint64{q.ID}, Leader: &n.Name})
	return out, nil
}

// leaderLost turns an unavailable leader into a refusal that the client may retry.
func leaderLost(err error) error {
	if status.Code(err) != codes.Unavailable {
		return err
	}
	return toStatus(&groups.Refusal{What: groups.ErrCannotHandOver, Reason: status.Convert(err).Message(), Later: true})
}

func quorumCounts(broker *cluster.Broker) *adminv1.QuorumCounts {
	f := broker.Leaders().Replicas().Stats()
	return &adminv1.QuorumCounts{GroupsLed: uint64(f.Led), QueuesWithoutMajority: uint64(broker.WithoutMajority()),
		LagEntries: f.Lag.Entries, Lag: durationpb.New(f.Lag.Time)}
}

// addQuorumCounts skips QueuesWithoutMajority, which every node counts for the whole cluster.
func addQuorumCounts(sum, one *adminv1.QuorumCounts) {
	sum.GroupsLed += one.GetGroupsLed()
	sum.LagEntries = max(sum.LagEntries, one.GetLagEntries())
	if one.GetLag().AsDuration() > sum.GetLag().AsDuration() {
		sum.Lag = one.GetLag()
	}
}

// findQueueOrStore is findQueue, but finds the stores of exchanges too.
func (svc *memberService) findQueueOrStore(vhost, name string) (*meta.Queue, error) {
	if q := svc.broker.State().AnyQueue(vhost, name); q != nil {
		return q, nil
	}
	return findQueue(svc.broker, vhost, name)
}
