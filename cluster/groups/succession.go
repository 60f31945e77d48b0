package groups

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/replica"
)

const (
	// succeedEvery is how often those who have lost a leader look whether all have.
	succeedEvery = 50 * time.Millisecond
	// electTime is how long a member has to be elected before the next one stands: the first may lack the last entries. Each further one has twice as
	// long, up to mostElectTime: on a busy machine none would ever be elected if the next one always stood before that.
	electTime     = 300 * time.Millisecond
	mostElectTime = 8 * electTime
	// succeedTime is after how long Raft's own patience is over in any case.
	succeedTime = 10 * time.Second
)

// succeed has the groups that a node led get other leaders as soon as no member has a link with it any more. Raft alone would wait for word from it
// for seconds.
func (g *Groups) succeed(node string) {
	tick := time.NewTicker(succeedEvery)
	defer tick.Stop()
	elections := map[*group]election{}
	for _, p := range g.ledBy(node) {
		if member := g.memberOf(p); member != nil {
			elections[p] = election{term: member.Standing().Term}
		}
	}
	for began := time.Now(); time.Since(began) < succeedTime; {
		select {
		case <-tick.C:
		case <-g.opts.Tasks.Leaving():
			return
		}
		led := g.ledBy(node)
		if len(led) == 0 {
			return
		}
		for _, p := range led {
			e, member := elections[p], g.memberOf(p)
			if member == nil || !e.due(time.Now()) {
				continue
			}
			if leader := member.Leader(); leader != "" && leader != node {
				continue // it is about to say that it leads
			}
			others, gone := g.opts.Cluster.Lost(node, votersOf(member))
			if !gone || len(others) == 0 {
				continue
			}
			if err := e.attempt(time.Now(), member, g.node, others); err != nil {
				g.opts.Logger.Debug("a member of a group could not be asked to stand for election", "group", p.id, "error", err)
			}
			elections[p] = e
		}
	}
}

// ledBy returns the groups of which this node is a member and another one was the last leader, which cannot be reached.
func (g *Groups) ledBy(node string) (list []*group) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range g.groups {
		if p.member != nil && p.leader == node && !p.reached {
			list = append(list, p)
		}
	}
	return list
}

// votersOf returns the nodes that have a vote in the group of a member.
func votersOf(member *replica.Group) (voters []string) {
	for _, m := range member.Members() {
		if m.Voter {
			voters = append(voters, m.Node)
		}
	}
	return voters
}

// voter is what an election needs of this node's member of the group.
type voter interface {
	Standing() replica.Standing
	StandAgain(term uint64)
	Elect(node string) error
}

// election is the search for the next leader of a group, as one member sees it. The members stand in turn, each when the one after it says so.
type election struct {
	attempts int
	asked    time.Time // when the last attempt was made
	term     uint64    // of this node's member then; before the first attempt the one in which the lost node has led
}

// due says whether it is time for another attempt.
func (e *election) due(now time.Time) bool {
	return now.Sub(e.asked) >= min(electTime<<max(e.attempts-1, 0), mostElectTime)
}

// attempt does the part of node in having the next one of it and the other voters stand.
func (e *election) attempt(now time.Time, member voter, node string, others []string) error {
	all := append(slices.Clone(others), node)
	slices.Sort(all)
	next, after, term := all[e.attempts%len(all)], all[(e.attempts+1)%len(all)], e.term
	*e = election{attempts: e.attempts + 1, asked: now, term: member.Standing().Term}
	switch node {
	case next:
		// A candidate does not hear Elect. This member is one if the votes were split, or if the link to a node that hangs has lasted longer than
		// its patience.
		member.StandAgain(term)
	case after:
		return member.Elect(next)
	}
	return nil
}
