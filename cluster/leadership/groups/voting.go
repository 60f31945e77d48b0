package groups

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// voting is a leader's last count of its group's voters. Groups.mu guards it.
type voting struct {
	voters int
	at     time.Time
}

// VoterCount returns the number of a group's voters, whose majority confirms a message. New members
// are not among them until they have caught up. It asks no other node. Without a log or a report it
// counts the founders, and so returns 0 for a group that has lost one.
func (g *Groups) VoterCount(def *meta.ReplicaGroup) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.groups[def.ID]; p != nil {
		if own := g.ownVoters(p); own != nil {
			return len(own)
		}
		if time.Since(p.voting.at) < reportTTL {
			return p.voting.voters
		}
	}
	return len(def.Founders)
}

// reportVoters sends their count to the other nodes, if the founders would mislead those.
func (g *Groups) reportVoters(def *meta.ReplicaGroup, voters []string) {
	if len(voters)/2 == len(def.Founders)/2 {
		return
	}
	for _, node := range g.opts.Cluster.Reached() {
		if !slices.Contains(voters, node) {
			g.opts.Cluster.Notify(node, &peerv1.Notice{Voting: &peerv1.Voting{Group: def.ID, Voters: uint32(len(voters))}})
		}
	}
}

func (g *Groups) noteVoters(v *peerv1.Voting) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.groups[v.GetGroup()]; p != nil {
		p.voting = voting{voters: int(v.GetVoters()), at: time.Now()}
	}
}
