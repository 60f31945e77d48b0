package membership

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// A node that returns with an empty data directory has a new id. The cluster removes the old id and
// admits the node as a new member, so no Raft group relies on data that it has lost. The old volume
// may only be unmounted, and is useless after the removal. So the removal is allowed only if it
// loses no data.

// makeWayFor removes the old id of a node that rejoins with the same name and address. The error is
// a gRPC status; after UNAVAILABLE the joining node retries. second is JoinRequest.Second.
func (c *Cluster) makeWayFor(ctx context.Context, node meta.Node, second bool) error {
	var old *meta.Node
	for n := range c.meta.State().Nodes() {
		if n.DisplayName == node.DisplayName && n.Name != node.Name && n.Incarnation > 0 {
			old = n
		}
	}
	if old == nil {
		return nil
	}
	refuse := func(code codes.Code, why string) error {
		return status.Errorf(code, "another node of the cluster has the name %q, and %s", node.DisplayName, why)
	}
	remedy := fmt.Sprintf(": give this one another name (node.name), or remove the other one if it is gone (%s)",
		shell.Offer(c.ID(), "cluster remove", old.DisplayName))
	if old.Name == c.opts.NodeID || c.network.Runs(old.Name) {
		return withNamesake(refuse(codes.AlreadyExists, "is running"+remedy), old)
	}
	if second {
		return withNamesake(refuse(codes.AlreadyExists, "has run beside this one"+remedy), old)
	}
	if old.Address != node.Address { // it may be a second machine that got the name by mistake
		return refuse(codes.AlreadyExists, "another address, "+old.Address+remedy)
	}
	probe, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	switch there, err := c.network.Probe(probe, old.Address); {
	case there.Node == old.Name:
		return withNamesake(refuse(codes.AlreadyExists, "is running"+remedy), old)
	case err != nil || there.Node != node.Name:
		return refuse(codes.Unavailable, "this one does not answer at its address yet")
	case !old.Ended || c.Reachable(old.Name) || c.State() == nil:
		return refuse(codes.Unavailable, "does not count as down yet, which takes a majority of the cluster without it")
	}
	const mount = ". If the volume of this node is not mounted, mount it and restart the node"
	if needed := c.neededOf(old.Name); !needed.Empty() {
		return refuse(codes.AlreadyExists, "the only copy of "+needed.Text("durable queue")+mount+
			"; if it is lost, give them up: "+shell.Offer(c.ID(), "cluster remove", old.DisplayName).Switch("force").String())
	}
	if c.opts.Needed != nil {
		if why := c.opts.Needed(ctx, old.Name); why != "" {
			return refuse(codes.Unavailable, "cannot be removed yet: "+why+mount)
		}
	}
	// A proposal without a majority would stay in the log, and take effect when the old volume is
	// back.
	err := c.meta.ReadIndex(ctx)
	if err == nil {
		err = c.Forget(ctx, old, false)
	}
	if err != nil {
		return refuse(codes.Unavailable, "cannot be removed yet: "+err.Error()+mount)
	}
	c.log.Warn("a node has returned with an empty data directory, and replaces its former self",
		"node", node.DisplayName, "former_id", old.Name, "id", node.Name)
	return nil
}

// withNamesake adds to the refusal of a join that the caller is a second process of member.
func withNamesake(refusal error, member *meta.Node) error {
	detailed, err := status.Convert(refusal).WithDetails(&peerv1.Peer{Node: member.Name, Name: member.DisplayName, Address: member.Address})
	if err != nil {
		return refusal
	}
	return detailed.Err()
}

// refusedFor returns the member that withNamesake has added to err, or nil.
func refusedFor(err error) *peerv1.Peer {
	for _, detail := range status.Convert(err).Details() {
		if member, ok := detail.(*peerv1.Peer); ok {
			return member
		}
	}
	return nil
}

// namesakeError is the failure of a join that was refused in that way.
type namesakeError struct {
	error
	member *peerv1.Peer
}

func (e *namesakeError) Unwrap() error { return e.error }

// awaitCallers returns the addresses of members of a cluster that call this node within wait. They
// look for the member that had its name, so this node must not found a cluster beside theirs.
func (f *formation) awaitCallers(ctx context.Context, wait time.Duration) (join []string, err error) {
	for end := time.Now().Add(wait); ; {
		for _, id := range f.network.Inviters() {
			join = append(join, id.Address)
		}
		if join != nil {
			f.log.Warn("this node has no metadata, but a cluster has a member of its name at this address: joining it", "members", join)
		}
		if join != nil || !time.Now().Before(end) {
			return join, nil
		}
		if !tasks.Sleep(ctx, tasks.FirstPause) {
			return nil, context.Cause(ctx)
		}
	}
}
