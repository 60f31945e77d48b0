package placement

import (
	"cmp"
	"slices"
)

// Home is where a queue lives.
type Home struct {
	Leader  string
	Members []string // sorted, with the leader; nil for a classic queue
}

// Equal reports whether both have the same leader and members.
func (h Home) Equal(o Home) bool { return h.Leader == o.Leader && slices.Equal(h.Members, o.Members) }

// Queue is a queue of any type, as Plan sees it.
type Queue struct {
	ID   uint64
	Type string // each type is spread by itself
	Home
	Load  int   // messages a second
	Bytes int64 // smaller queues move first
	// Pinned is the node that must lead the queue, or "". If it cannot, the leader stays.
	Pinned      string
	Reluctant   bool // other leaders move first, whatever their size
	KeepMembers bool
	Internal    bool // its leader neither counts nor moves
}

// Move takes the leader of one queue, or a follower of queues with the same home, to another node.
type Move struct {
	Queues   []uint64
	From, To string
	Replica  bool // a follower moves
	// Path begins with the present home and ends with the new one. The leader of each home is a member
	// of the one before, from which it copies the messages.
	Path []Home
}

// Goal says how much a plan does. Each goal includes those before it.
type Goal int

// The goals.
const (
	SpreadZones Goal = iota // no zone has a majority of a queue's members
	NearlyEven              // the numbers of leaders and replicas differ by a fifth at most
	Even                    // they are as even as possible, and no node has much more load than others
)

const (
	// Differences of up to 1/tolerance of the mean are no reason to move.
	tolerance = 5
	// lightLoad is the difference in messages a second that never matters.
	lightLoad = 100
)

// Plan returns the moves that reach goal, in order. nodes are those that may receive something.
func Plan(queues []Queue, nodes []string, zones Zones, goal Goal) []Move {
	if len(nodes) == 0 {
		return nil
	}
	p := &planner{nodes: nodes, zones: zones, goal: goal}
	for _, q := range queues {
		p.queues = append(p.queues, &q)
	}
	slices.SortFunc(p.queues, func(a, b *Queue) int { return cmp.Or(cmp.Compare(a.Bytes, b.Bytes), cmp.Compare(a.ID, b.ID)) })
	p.moveReplicas(false)
	if goal > SpreadZones {
		p.moveLeaders()
		p.moveReplicas(true)
	}
	return p.moves
}

type planner struct {
	queues []*Queue // smallest first, as they are after moves
	nodes  []string
	zones  Zones
	goal   Goal
	moves  []Move
}

// tally counts leaders or replicas. An empty type or node stands for the sum over all.
type tally map[[2]string]int

func (t tally) of(kind, node string) int { return t[[2]string{kind, node}] }

func (t tally) add(kind, node string, n int) {
	for _, key := range [][2]string{{kind, node}, {kind, ""}, {"", node}, {"", ""}} {
		t[key] += n
	}
}

// evens reports whether moving n queues makes their type more even, or leaves that as it is and
// makes the sum of all types more even. No series of such moves returns to where it began.
func (p *planner) evens(t tally, kind, from, to string, n int) bool {
	gap := func(kind string) int { return t.of(kind, from) - t.of(kind, to) }
	wide := func(kind string) bool {
		return gap(kind) > n && (p.goal == Even || gap(kind)*tolerance*len(p.nodes) > t.of(kind, ""))
	}
	return wide(kind) || gap(kind) >= n && wide("")
}
