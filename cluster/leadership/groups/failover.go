package groups

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// failoverPoll is how often a member that has lost its leader checks whether the others have
	// too.
	failoverPoll = 50 * time.Millisecond
	// The first candidate gets 1/turnsPerTimeout of the failure timeout to win before the next one
	// campaigns, since it may lack the last entries or abstain. The time doubles up to maxDoublings
	// times, so that candidates on a busy machine do not keep interrupting each other.
	turnsPerTimeout = 5
	maxDoublings    = 3
	// failoverTimeouts is the number of election timeouts after which Raft's own timers take over.
	failoverTimeouts = 5
)

// startFailover starts elections in the groups that node led, as soon as no member can reach it.
// Raft alone would wait for seconds. It does not block.
func (g *Groups) startFailover(node string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.since, node) // restart its settleTime, however soon it returns
	for _, p := range g.groups {
		if member := p.member; member != nil && p.leader == node && p.replacing != node {
			p.replacing = node
			g.opts.Tasks.Spawn(func() { g.replaceLeader(p, member, node) })
		}
	}
}

// replaceLeader runs this member's part of the elections that replace the leader lost. Once begun,
// they continue even if that node returns, because the first one has made it step down.
func (g *Groups) replaceLeader(p *group, member *replica.Group, lost string) {
	c := g.opts.Cluster
	tick := time.NewTicker(failoverPoll)
	defer tick.Stop()
	e := election{term: member.Standing().Term, turn: c.FailureTimeout() / turnsPerTimeout}
	var others []string
	for end := time.Now().Add(failoverTimeouts * c.ElectionTimeout()); ; {
		if !tasks.Await(tick.C, g.opts.Tasks.Leaving()) {
			return
		}
		leader := member.Leader()
		undecided := e.attempts > 0 && leader == ""
		g.mu.Lock()
		back := p.reached && !c.Silent(lost)
		over := p.member != member || p.leader != lost || back && !undecided || time.Now().After(end)
		if over && p.replacing == lost {
			p.replacing = ""
		}
		g.mu.Unlock()
		if over {
			return
		}
		// Wait if it is too early, or if a new leader is about to announce itself.
		if !e.due(time.Now()) || leader != "" && leader != lost {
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

// votersOf returns the voters in member's Raft configuration.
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

// election is one member's view of a failover. The members campaign in turn, each prompted by the
// next one in sorted order.
type election struct {
	turn     time.Duration // time allowed for the first candidate
	attempts int
	asked    time.Time // when the last attempt was made
	term     uint64    // this member's term then; initially the lost leader's term
}

// due reports whether it is time for another attempt.
func (e *election) due(now time.Time) bool {
	return now.Sub(e.asked) >= e.turn<<min(max(e.attempts-1, 0), maxDoublings)
}

// attempt does node's part in making the next candidate campaign.
func (e *election) attempt(now time.Time, member voter, node string, others []string) error {
	all := append(slices.Clone(others), node)
	slices.Sort(all)
	next, after, term := all[e.attempts%len(all)], all[(e.attempts+1)%len(all)], e.term
	*e = election{turn: e.turn, attempts: e.attempts + 1, asked: now, term: member.Standing().Term}
	switch node {
	case next:
		// A candidate ignores Elect. This member is already one after a split vote, or if its
		// election timer fired before the link to a hung leader was closed.
		member.StandAgain(term)
	case after:
		return member.Elect(next)
	}
	return nil
}
