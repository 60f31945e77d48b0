package groups

import (
	"testing"

	"github.com/brokerd/brokerd/cluster/membership"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// A starting node gets notices before it has metadata, and those of two leaders may come in any order.
func TestFormerLeaderAnnouncesItselfToAStartingNode(t *testing.T) {
	known := &group{id: 1, leader: "current", epoch: 5}
	g := &Groups{opts: Options{Cluster: new(membership.Cluster)}, groups: map[uint64]*group{1: known}}
	g.Noticed("former", &peerv1.Notice{Leads: &peerv1.Leads{Group: 1, Reign: 3}})
	if known.leader != "current" || known.epoch != 5 {
		t.Errorf("the leader is %s with epoch %d, want the current one", known.leader, known.epoch)
	}
}
