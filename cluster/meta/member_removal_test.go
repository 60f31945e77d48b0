package meta

import (
	"context"
	"slices"
	"testing"
	"time"
)

// The leader of four fails during a removal that has reached none of those who stay.
func TestLeaderFailsDuringARemoval(t *testing.T) {
	t.Parallel()
	onFakeTime(t, func(t *testing.T) {
		net := newCluster(t, 4)
		lead := net.leader()
		propose(t, lead, queue("q"))
		net.same()
		others := slices.DeleteFunc(ids(4), func(id string) bool { return id == lead.opts.NodeID })
		goes, stay := others[0], others[1:]
		for _, id := range stay {
			net.stop(id)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := lead.changeMember(ctx, goes, true); err == nil {
			t.Fatal("the removal is committed without a majority")
		}
		net.stop(lead.opts.NodeID)
		for _, id := range stay {
			net.start(id, nil)
		}
		propose(t, net.leader(), queue("r"))
	})
}
