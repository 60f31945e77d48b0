package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// NodeStatus is a node of the cluster as this one sees it.
type NodeStatus struct {
	meta.Node
	Self      bool // it is the one that answers
	Member    bool // it takes part in the metadata group
	Voter     bool // its vote counts; from the sixth member on they have none
	Leader    bool // it leads the metadata group
	Reachable bool
	Since     time.Time // since when it is (not) reachable, zero for this node
	Applied   uint64    // index of the metadata that it is known to have applied
	Queues    int       // that it leads
	Alarms    []string  // what it is short of
}

// Nodes returns all nodes of the cluster, by id. It does not wait.
func (c *Cluster) Nodes() []NodeStatus {
	s := c.State()
	members, err := c.meta.Members()
	if err != nil {
		c.log.Debug("members of the metadata group are not known", "error", err)
	}
	byID := make(map[string]meta.Member, len(members))
	for _, m := range members {
		byID[m.ID] = m
	}
	var list []NodeStatus
	n := c.nodes
	n.mu.Lock()
	defer n.mu.Unlock()
	for m := range s.Nodes() {
		member, in := byID[m.Name]
		st := NodeStatus{Node: *m, Member: in, Voter: member.Voter, Leader: member.Leader, Queues: s.QueuesLedBy(m.Name)}
		if m.Name == c.opts.NodeID {
			st.Self, st.Reachable, st.Applied, st.Alarms = true, true, s.Index(), append([]string(nil), n.own...)
		} else if o := n.others[m.Name]; o != nil {
			st.Reachable, st.Since, st.Applied, st.Alarms = o.up, o.since, o.applied, append([]string(nil), o.alarms...)
		}
		list = append(list, st)
	}
	return list
}

// ErrNodeAlive says that a node is to be removed without its help although it can be reached.
var ErrNodeAlive = errors.New("node is running")

// FindNode returns the node with a display name or id. The error is a *meta.NameError.
func (c *Cluster) FindNode(name string) (*meta.Node, error) {
	s := c.State()
	if n := s.Node(name); n != nil {
		return n, nil
	}
	for n := range s.Nodes() {
		if n.DisplayName == name {
			return n, nil
		}
	}
	return nil, &meta.NameError{Err: meta.ErrNoNode, Name: name}
}

// RemoveNode removes a node that will not come back, by display name or id. With force the durable queues that it leads go with it,
// and their messages; without, it is refused while there are any (meta.ErrNodeInUse). Errors: ErrNodeAlive, *meta.NameError, and
// those of meta.
func (c *Cluster) RemoveNode(ctx context.Context, name string, force bool) error {
	n, err := c.FindNode(name)
	if err != nil {
		return err
	}
	if c.Reachable(n.Name) {
		return fmt.Errorf("%w: %s can be reached; let it leave (brokerctl cluster leave), or stop it first", ErrNodeAlive, n.DisplayName)
	}
	err = c.Forget(ctx, n, force)
	if errors.Is(err, meta.ErrNodeInUse) {
		return fmt.Errorf("%w; start the node again to keep them, or force its removal (--force) and lose them with their messages. It has the only copy of %s",
			&neededError{n.DisplayName, c.neededOf(n.Name)}, OnlyCopies(c.State().OnlyCopies(n.Name)))
	}
	return err
}

// neededOf returns what a node leads and nobody could take over.
func (c *Cluster) neededOf(node string) (needed Holdings) {
	s := c.State()
	for q := range s.AllQueues() {
		if q.Durable && q.Owner.Node != node && !q.Sequences() && s.OnlyOn(q, node) {
			needed.Add(q)
		}
	}
	return needed
}

// neededError is meta.ErrNodeInUse with what would be lost.
type neededError struct {
	node   string
	needed Holdings
}

func (e *neededError) Error() string {
	if !e.needed.HasExchanges() {
		return (&meta.NameError{Err: meta.ErrNodeInUse, Name: e.node, Count: e.needed.Queues}).Error()
	}
	return fmt.Sprintf("node is needed: %q leads %s", e.node, e.needed.Text("durable queue"))
}

func (e *neededError) Unwrap() error { return meta.ErrNodeInUse }

// Forget takes n out of the metadata, and then out of the group that keeps them.
func (c *Cluster) Forget(ctx context.Context, n *meta.Node, force bool) error {
	c.keepExchanges(ctx, n.Name)
	if _, err := c.Propose(ctx, meta.RemoveNode{Node: n.Name, Force: force, KeepExchanges: c.renewsStores(n.Name)}); err != nil {
		return err
	}
	if err := c.meta.Leave(ctx, n.Name); err != nil {
		return fmt.Errorf("node %s owns nothing any more, but is still a member of the metadata group until their leader can take it out: %w", n.DisplayName, err)
	}
	return nil
}

// TransferLeader makes another node the leader of the metadata: to, by id, or any if that is empty. It returns when this node knows
// which. It is called on the leader. Errors: meta.ErrNotLeader, meta.ErrNoSuccessor, meta.ErrTimeout.
func (c *Cluster) TransferLeader(ctx context.Context, to string) error {
	return c.meta.TransferLeadership(ctx, to)
}
