package groups

import (
	"slices"
	"time"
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
	asked := map[*group]time.Time{}
	attempts := map[*group]int{}
	terms := map[*group]uint64{} // in which the node has led
	for _, p := range g.ledBy(node) {
		if member := g.memberOf(p); member != nil {
			terms[p] = member.Standing().Term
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
			if time.Since(asked[p]) < min(electTime<<max(attempts[p]-1, 0), mostElectTime) {
				continue
			}
			if m := g.memberOf(p); m != nil && m.Leader() != "" && m.Leader() != node {
				continue // it is about to say that it leads
			}
			next, mine := g.successor(p, node, attempts[p])
			if next == "" {
				continue
			}
			asked[p] = time.Now()
			attempts[p]++
			switch member := g.memberOf(p); {
			case member == nil:
			case next == g.node: // the link to a node that hangs lasts longer than the patience of members
				member.StandAgain(terms[p])
			case mine:
				if err := member.Elect(next); err != nil {
					g.opts.Logger.Debug("a member of a group could not be asked to stand for election", "group", p.id, "node", next, "error", err)
				}
			}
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

// successor returns which member is to stand for election at this attempt, and whether it is for this node to tell it; "" if the leader may
// still lead.
func (g *Groups) successor(p *group, leader string, attempt int) (next string, mine bool) {
	member := g.memberOf(p)
	if member == nil {
		return "", false
	}
	var voters []string
	for _, m := range member.Members() {
		if m.Voter {
			voters = append(voters, m.Node)
		}
	}
	others, gone := g.opts.Cluster.Lost(leader, voters)
	if !gone || len(others) == 0 {
		return "", false
	}
	all := append(slices.Clone(others), g.node)
	slices.Sort(all)
	next = all[attempt%len(all)]
	return next, all[(attempt+1)%len(all)] == g.node
}
