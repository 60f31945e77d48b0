package membership

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// A node that returns with an empty data directory has a new id. The cluster removes the old id and
// admits the node as a new member, so no Raft group relies on data that it has lost. The old volume
// may only be unmounted, and is useless after the removal. So the removal is allowed only if it
// loses no data.

// makeWayFor removes the old id of a node that rejoins with the same name and address. The error is
// a gRPC status; after UNAVAILABLE the joining node retries.
func (c *Cluster) makeWayFor(ctx context.Context, node meta.Node) error {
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
	const remedy = ": give this one another name (node.name), or remove the other one if it is gone (brokerctl cluster remove)"
	if old.Address != node.Address { // it may be a second machine that got the name by mistake
		return refuse(codes.AlreadyExists, "another address, "+old.Address+remedy)
	}
	probe, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	switch there, err := c.network.Probe(probe, old.Address); {
	case there.Node == old.Name || old.Name == c.opts.NodeID:
		return refuse(codes.AlreadyExists, "is running"+remedy)
	case err != nil || there.Node != node.Name:
		return refuse(codes.Unavailable, "this one does not answer at its address yet")
	case !old.Ended || c.Reachable(old.Name) || c.State() == nil:
		return refuse(codes.Unavailable, "does not count as down yet, which takes a majority of the cluster without it")
	}
	const mount = ". If the volume of this node is not mounted, mount it and restart the node"
	if needed := c.neededOf(old.Name); !needed.Empty() {
		return refuse(codes.AlreadyExists, "the only copy of "+needed.Text("durable queue")+mount+
			"; if it is lost, give them up: brokerctl cluster remove --force "+old.DisplayName)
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

// awaitCallers returns the addresses of members of a cluster that call this node within wait. They
// look for the member that had its address, so this node must not found a cluster beside theirs.
func (f *formation) awaitCallers(ctx context.Context, wait time.Duration) (join []string, err error) {
	for end := time.Now().Add(wait); ; {
		for _, id := range f.network.Known() {
			if id.Cluster != "" {
				join = append(join, id.Address)
			}
		}
		if join != nil {
			f.log.Warn("this node has no metadata, but a cluster has a member at this address: joining it", "members", join)
		}
		if join != nil || !time.Now().Before(end) {
			return join, nil
		}
		if !tasks.Sleep(ctx, tasks.FirstPause) {
			return nil, context.Cause(ctx)
		}
	}
}
