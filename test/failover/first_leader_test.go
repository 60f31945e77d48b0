package failover

import (
	"fmt"
	"testing"
	"time"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// The other members open a new group later than its preferred leader, and miss its first vote requests.
func TestNewGroupElectsItsPreferredLeaderAtOnce(t *testing.T) {
	t.Parallel()
	const firstTerm = 2 // Raft begins a group in term 1
	for _, delay := range []time.Duration{20 * time.Millisecond, 50 * time.Millisecond} {
		t.Run(fmt.Sprint("disks of ", delay), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3)
				here := c.Nodes[0]
				ch := channelAt(c, here)
				for _, n := range c.Nodes[1:] {
					n.SlowDisk(delay)
				}
				began := time.Now() // on fake time
				testmust.Succeed(t, declareHere(ch, "first", "quorum", 0))
				took := time.Since(began)
				group := must(here.Admin().ListMembers(t.Context(), &adminv1.ListMembersRequest{Vhost: "/", Name: "first"}))
				if term := group.GetMembers()[0].GetTerm(); term != firstTerm || group.GetLeader() != here.Name {
					t.Errorf("after %v, %s leads in term %d, want %s in term %d", took, group.GetLeader(), term, here.Name, firstTerm)
				}
			})
		})
	}
}
