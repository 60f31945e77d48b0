package api

import (
	"context"
	"errors"
	"fmt"
	nethttp "net/http"
	"regexp"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// checkElected fails if a quorum queue that matches the path has no leader.
func checkElected(c *call) (any, error) {
	vhost, one := c.params["vhost"]
	if err := c.checkPattern("pattern", c.params["pattern"]); err != nil {
		return nil, err
	}
	pattern, err := regexp.Compile(c.params["pattern"])
	if err != nil {
		return nil, bad("Invalid pattern: %v", err)
	}
	n, named, led := 0, []*object{}, map[uint64]bool{}
	for g := range c.state().ReplicaGroups() {
		replicas := c.api.Broker.Leaders().Replicas()
		led[g.ID] = !replicas.Quorum(g).Stalled() && replicas.Leader(g.ID) != ""
	}
	for q := range c.state().AllQueues() {
		if q.Group == 0 || led[q.Group] || one && q.VHost != vhost || !pattern.MatchString(q.Name) {
			continue
		}
		n++
		if c.sees(q.VHost) {
			named = append(named, nameQuorumQueue(q))
		}
	}
	if n > 0 {
		return failed("There are quorum queues without an elected leader", "queues", named)
	}
	return healthy(), nil
}

// nameQuorumQueue names a queue in the answer of a health check.
func nameQuorumQueue(q *meta.Queue) *object {
	kind := "rabbit_quorum_queue"
	if q.IsStream() {
		kind = "rabbit_stream_queue"
	}
	return obj("readable_name", fmt.Sprintf("queue '%s' in vhost '%s'", q.Name, q.VHost), "name", q.Name,
		"virtual_host", q.VHost, "type", kind)
}

var raftStates = map[adminv1.MemberRole]string{
	adminv1.MemberRole_MEMBER_ROLE_UNSPECIFIED: "noproc",
	adminv1.MemberRole_MEMBER_ROLE_LEADER:      "leader",
	adminv1.MemberRole_MEMBER_ROLE_FOLLOWER:    "follower",
	adminv1.MemberRole_MEMBER_ROLE_CANDIDATE:   "candidate",
}

func getQuorumStatus(c *call) (any, error) {
	vhost, name := c.params["vhost"], c.params["name"]
	if q := c.state().Queue(vhost, name); q != nil && q.Group == 0 {
		return failed("classic_queue_not_supported")
	}
	r, err := adminv1.NewMemberServiceClient(c.admin).ListMembers(c.ctx(), &adminv1.ListMembersRequest{Vhost: vhost, Name: name})
	list := []*object{}
	for _, m := range r.GetMembers() {
		membership := "promotable"
		if m.GetVoter() {
			membership = "voter"
		}
		list = append(list, obj("Node Name", m.GetNode(), "Raft State", raftStates[m.GetRole()], "Membership", membership,
			"Last Log Index", m.GetLastIndex(), "Last Written", m.GetLastIndex(), "Last Applied", m.GetAppliedIndex(),
			"Commit Index", m.GetCommitIndex(), "Snapshot Index", m.GetSnapshotIndex(), "Term", m.GetTerm()))
	}
	return list, err
}

// changeMember adds or removes the node of the body as a member of one queue.
func changeMember(c *call) (any, error) {
	r := &adminv1.ChangeMembersRequest{Vhost: c.params["vhost"], Name: c.params["name"]}
	if r.Name == "" { // the admin API would take that for all queues
		return nil, errNotFound
	}
	f := c.fields("node")
	r.Node = f.text("node")
	if f.err != nil {
		return nil, f.err
	}
	if _, err := c.api.Broker.Cluster().FindNode(r.Node); err != nil {
		return nil, bad("Node is not a cluster member: %s", r.Node)
	}
	answer, err := c.changeMembers(r, f)
	if status.Code(err) == codes.FailedPrecondition && c.likeRabbitMQ() {
		err = status.Error(codes.Unavailable, status.Convert(err).Message())
	}
	return answer, err
}

// growQueues gives the matching queues a member on the node of the path.
func growQueues(c *call) (any, error) {
	f := c.fields("vhost_pattern", "queue_pattern", "strategy")
	r := &adminv1.ChangeMembersRequest{Node: c.params["node"], Even: f.values["strategy"] == "even"}
	if !r.Even && f.values["strategy"] != "all" {
		f.refuse("strategy: got %s, want all or even", f.raw("strategy"))
	}
	r.VhostRegex = f.text("vhost_pattern")
	r.NameRegex = f.text("queue_pattern")
	if f.err != nil {
		return nil, f.err
	}
	answer, err := c.changeMembers(r, f)
	if errors.Is(err, errSomeUnchanged) && c.likeRabbitMQ() {
		c.warn([]string{c.problemOf(err).reason})
		return answer, nil
	}
	return answer, err
}

// shrinkQueues removes the node of the path from all queues. Unlike RabbitMQ it always reports a
// failure, because the caller would go on to discard a node that may have the only copy.
func shrinkQueues(c *call) (any, error) {
	return c.changeMembers(&adminv1.ChangeMembersRequest{Node: c.params["node"]}, &fields{})
}

var errSomeUnchanged = errors.New("some queues keep their members")

// changeMembers adds members on POST and removes them on DELETE. If one of several queues cannot be
// changed the others are, and the answer names it.
func (c *call) changeMembers(r *adminv1.ChangeMembersRequest, body *fields) (answer any, err error) {
	if m := body.values["membership"]; m != nil && m != "promotable" && m != "voter" {
		return nil, bad("membership: got %s, want promotable or voter: a member votes once it has caught up", body.raw("membership"))
	}
	r.Change = adminv1.MemberChange_MEMBER_CHANGE_ADD
	if c.r.Method == nethttp.MethodDelete {
		r.Change, answer = adminv1.MemberChange_MEMBER_CHANGE_REMOVE, accepted{}
	}
	_, err = c.copies(func(ctx context.Context) error {
		done, err := adminv1.NewMemberServiceClient(c.admin).ChangeMembers(ctx, r)
		for _, q := range done.GetQueues() {
			if q.GetError() != "" {
				err = bad("queue '%s' in vhost '%s' keeps its members: %s", q.GetName(), q.GetVhost(), q.GetError())
				c.api.log.Warn("changing members failed", "error", err) // the client may be gone
				return errors.Join(errSomeUnchanged, err)
			}
		}
		return err
	})
	return answer, err
}
