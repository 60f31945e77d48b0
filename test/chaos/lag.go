//go:build linux

package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// A disk lags for between these times before the power fails. A longer lag would make its node give up
// the lead.
const minLag, maxLag = 300 * time.Millisecond, 4 * time.Second

// aimAtLeader gives f a node that leads a quorum queue, once that confirms messages again. After earlier
// faults, the planned node may lead none.
func (n *nemesis) aimAtLeader(ctx context.Context, f *Fault) error {
	name, began := keptQueue(places(true)[f.Node]), n.history.Now()
	f.Queue = name
	ctx, cancel := context.WithTimeout(ctx, healTime)
	defer cancel()
	var target uint64 // what the group had applied at the first look
	return retry(ctx, func() error {
		if n.confirmedSince(began, name) == 0 {
			return fmt.Errorf("queue %s confirms nothing", name)
		}
		return n.nodes[f.Node].ask(func(conn *grpc.ClientConn) error {
			list, err := adminv1.NewMemberServiceClient(conn).ListMembers(ctx, &adminv1.ListMembersRequest{Vhost: "/", Name: name})
			if err != nil {
				return err
			}
			if target == 0 {
				for _, m := range list.GetMembers() {
					target = max(target, m.GetAppliedIndex())
				}
			}
			leader := -1
			for _, m := range list.GetMembers() {
				if m.GetAppliedIndex() < max(target, 1) || m.GetFault() != "" { // nothing would commit without the leader's disk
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
	time.Sleep(rng.between(minLag, maxLag/2))
	for n.confirmedSince(began, f.Queue) == 0 && time.Duration(n.history.Now()-began) < maxLag { // on a busy machine
		time.Sleep(retryPause)
	}
	n.say(fmt.Sprintf("%s has confirmed %d messages while its leader's disk lagged", f.Queue, n.confirmedSince(began, f.Queue)))
	return cutNow(rng, nodes, release)
}

// confirmedSince counts the confirmed messages of a queue that were published after a time.
func (n *nemesis) confirmedSince(began int64, queue string) (count int) {
	for _, op := range n.history.Ops() {
		if op.Kind == Publish && op.Outcome == OK && op.Start > began && op.Name == queue {
			count++
		}
	}
	return count
}

// startQuorumPublishers starts clients that go on while a disk lags. The usual ones soon wait for a
// queue that needs that disk. Each client has one queue, because its library reports confirms in order.
// Each queue has clients on two nodes, because a node whose metadata lags holds back its own.
func (w *workers) startQuorumPublishers() {
	for _, at := range places(true) {
		queue := keptQueue(at)
		for i := range min(2, len(w.nodes)) {
			n := w.nodes[(at.node()+1+i)%len(w.nodes)]
			p := &publisher{w: w, s: w.session("publisher-"+queue, n), rng: w.rng(uint64(8000 + 2*at.node() + i)),
				next: func(*rand.Rand) Op { return Op{Name: queue} }}
			w.done.Go(p.run)
		}
	}
}
