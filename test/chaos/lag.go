//go:build linux

package chaos

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// A disk lags for between these times before the power fails. A longer lag would make its node give up
// the lead.
const minLag, maxLag = 300 * time.Millisecond, 2500 * time.Millisecond

// aimAtLeader gives f a node that leads a replicated queue. After earlier faults, the planned one may
// lead none.
func (n *nemesis) aimAtLeader(ctx context.Context, f *Fault) error {
	queues := slices.DeleteFunc(slices.Clone(n.stable), func(name string) bool { return !replicated(name) })
	rng := newSource(uint64(f.At), 'l')
	ctx, cancel := context.WithTimeout(ctx, healTime)
	defer cancel()
	return retry(ctx, func() error {
		name := queues[rng.IntN(len(queues))]
		return n.nodes[f.Node].ask(func(conn *grpc.ClientConn) error {
			list, err := adminv1.NewMemberServiceClient(conn).ListMembers(ctx, &adminv1.ListMembersRequest{Vhost: "/", Name: name})
			if err != nil {
				return err
			}
			leader := -1
			for _, m := range list.GetMembers() {
				if m.GetAppliedIndex() == 0 || m.GetFault() != "" { // nothing would commit without the leader's disk
					return fmt.Errorf("%s is not ready for queue %s", m.GetNode(), name)
				}
				if m.GetRole() == adminv1.MemberRole_MEMBER_ROLE_LEADER {
					leader = slices.IndexFunc(n.nodes, func(o *node) bool { return o.name() == m.GetNode() })
				}
			}
			if leader < 0 {
				return fmt.Errorf("queue %s has no leader", name)
			}
			f.Node = leader
			return nil
		})
	})
}

// cutPowerInLag lets no sync of the fault's node end, and then cuts the power of nodes.
func (n *nemesis) cutPowerInLag(f Fault, nodes ...*node) error {
	rng := newSource(uint64(f.At), 'c')
	release, err := n.nodes[f.Node].slowSyncs(time.Minute)
	if err != nil {
		return err
	}
	began := n.history.Now()
	time.Sleep(rng.between(minLag, maxLag))
	err = cutNow(rng, nodes, release)
	confirmed := 0
	for _, op := range n.history.Ops() {
		if op.Kind == Publish && op.Outcome == OK && op.Start > began && op.Node == f.Node && replicated(op.Name) {
			confirmed++
		}
	}
	n.say(fmt.Sprintf("node %d has confirmed %d replicated messages while its disk lagged", f.Node, confirmed))
	return err
}
