package management

import (
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// runs makes the site's node pass for one of a release.
func (s *site) runs(r meta.Release) {
	b := s.Nodes[0].Broker()
	n := *b.State().Node(b.NodeID())
	n.CommandVersion = uint32(r)
	s.ok(b.Meta().Propose(s.ctx, meta.PutNode{Node: n}))
}

func TestUpgradeOfAPair(t *testing.T) {
	simulate(t, func(t *testing.T) {
		from := testcluster.UpgradedFrom(t, meta.Release05)
		a, b := startSource(t, 1, from), startSite(t, 1, from)
		state := b.Nodes[0].Broker().State
		a.must(a.Nodes[0].Broker().Admin().SetBehaviour(a.ctx, meta.Release04, "a restore"))
		b.runs(meta.Release05)
		b.follow(a)
		b.equal("the standby's behaviour", state().Behaviour(), meta.Release04)
		b.equal("its way back", state().OldestReader(), meta.Release05)
		a.refused("a finish that leaves the standby behind", codes.FailedPrecondition, a.Nodes[0].FinishUpgrade(false))

		b.runs(meta.NewestRelease)
		b.awaitCopy()
		b.refused("a finish on the standby", codes.FailedPrecondition, b.Nodes[0].FinishUpgrade(false))
		a.must(a.Nodes[0].FinishUpgrade(false))
		b.awaitCopy()
		b.equal("the standby's behaviour", state().Behaviour(), meta.NewestRelease)
		b.must(b.Nodes[0].FinishUpgrade(false))
	})
}

// The last round of a switchover may be over, and the new primary would take the finish back.
func TestFinishIsRefusedDuringASwitchover(t *testing.T) {
	simulate(t, func(t *testing.T) {
		from := testcluster.UpgradedFrom(t, meta.Release07)
		a, b := startSource(t, 1, from), startSite(t, 1, from)
		b.follow(a)
		b.awaitCopy()
		var switching sync.WaitGroup
		switching.Go(func() { b.ok(b.pair.SwitchOver(b.ctx, &adminv1.SwitchOverRequest{})) })
		for a.state().Serves() {
			time.Sleep(100 * time.Microsecond) // on fake time, and shorter than the primary yields
		}
		a.refused("a finish on a primary that yields", codes.FailedPrecondition, a.Nodes[0].FinishUpgrade(true))
		switching.Wait()
		b.must(b.Nodes[0].FinishUpgrade(false))
		b.equal("the new primary's behaviour", b.state().Behaviour(), meta.NewestRelease)
	})
}
