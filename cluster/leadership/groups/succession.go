package groups

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/replica"
)

const (
	// succeedEvery is how often those who have lost a leader look whether all have.
	succeedEvery = 50 * time.Millisecond
	// turnsPerTimeout divides the failure timeout into the time that a member has to be elected before
	// the next one stands: the first may lack the last entries, or abstain. Each further one has twice
	// as long, maxDoublings times: on a busy machine the next one must not always stand too early.
	turnsPerTimeout = 5
	maxDoublings    = 3
	// succeedTimeouts is after how many election timeouts Raft's own timers have taken over.
	succeedTimeouts = 5
)

// succeed has the groups that a node led elect other leaders as soon as no member reaches it. Raft
// alone would wait for seconds. It does not block.
func (g *Groups) succeed(node string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.since, node) // however soon it is back, it waits for settleTime before it leads again
	for _, p := range g.groups {
		if member := p.member; member != nil && p.leader == node && p.succeeding != node {
			p.succeeding = node
			g.opts.Tasks.Spawn(func() { g.replaceLeader(p, member, node) })
		}
	}
}

// replaceLeader does this member's part in the elections that replace the leader lost. Elections
// that have begun go on if that returns, because the first of them has deposed it.
func (g *Groups) replaceLeader(p *group, member *replica.Group, lost string) {
	c := g.opts.Cluster
	tick := time.NewTicker(succeedEvery)
	defer tick.Stop()
	e := election{term: member.Standing().Term, turn: c.FailureTimeout() / turnsPerTimeout}
	var others []string
	for end := time.Now().Add(succeedTimeouts * c.ElectionTimeout()); ; {
		select {
		case <-tick.C:
		case <-g.opts.Tasks.Leaving():
			return
		}
		leader := member.Leader()
		undecided := e.attempts > 0 && leader == ""
		g.mu.Lock()
		back := p.reached && !c.Silent(lost)
		over := p.member != member || p.leader != lost || back && !undecided || time.Now().After(end)
		if over && p.succeeding == lost {
			p.succeeding = ""
		}
		g.mu.Unlock()
		if over {
			return
		}
		if !e.due(time.Now()) || leader != "" && leader != lost { // that is about to say that it leads
			continue
		}
		if agreeing, gone := c.Lost(lost, votersOf(member)); gone && len(agreeing) > 0 {
			others = agreeing
		} else if !back {
			continue
		} else if !slices.Contains(others, lost) {
			others = append(others, lost) // it may be the only one that can win
		}
		if err := e.attempt(time.Now(), member, g.node, others); err != nil {
			g.opts.Logger.Debug("a member of a group could not be asked to stand for election", "group", p.id, "error", err)
		}
	}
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
	turn     time.Duration // that the first candidate has
	attempts int
	asked    time.Time // when the last attempt was made
	term     uint64    // of this node's member then; before the first attempt the one in which the lost node has led
}

// due says whether it is time for another attempt.
func (e *election) due(now time.Time) bool {
	return now.Sub(e.asked) >= e.turn<<min(max(e.attempts-1, 0), maxDoublings)
}

// attempt does the part of node in having the next one of it and the other voters stand.
func (e *election) attempt(now time.Time, member voter, node string, others []string) error {
	all := append(slices.Clone(others), node)
	slices.Sort(all)
	next, after, term := all[e.attempts%len(all)], all[(e.attempts+1)%len(all)], e.term
	*e = election{turn: e.turn, attempts: e.attempts + 1, asked: now, term: member.Standing().Term}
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
