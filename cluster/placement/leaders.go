package placement

import (
	"cmp"
	"slices"
)

// leaders plans the moves of leaders.
type leaders struct {
	*planner
	led         tally
	load        map[string]int
	mean, slack int // of load; a node with more than their sum is overloaded
	// shared has the members of a group that a node leads. Arriving queues join that group.
	shared map[shape][]string
}

type shape struct {
	kind, leader string
	size         int
}

// moveLeaders obeys pins, spreads the load with busy queues, and then the numbers with small ones.
// It decides on all leaders before it plans a move, so that no queue moves twice.
func (p *planner) moveLeaders() {
	l := &leaders{planner: p, led: tally{}, load: map[string]int{}, shared: map[shape][]string{}}
	for _, bundle := range p.bundles() {
		q := bundle[0]
		l.shared[shape{q.Type, q.Leader, len(q.Members)}] = q.Members
	}
	var free, reluctant []*Queue
	was := make([]string, len(p.queues))
	for i, q := range p.queues {
		if was[i] = q.Leader; q.Internal {
			continue
		}
		switch {
		case q.Pinned == "" && q.Reluctant:
			reluctant = append(reluctant, q)
		case q.Pinned == "":
			free = append(free, q)
		case slices.Contains(p.nodes, q.Pinned) && canLead(q, q.Pinned):
			q.Leader = q.Pinned
		}
		l.count(q, 1)
		l.mean += q.Load
	}
	l.mean /= len(p.nodes)
	l.slack = max(l.mean/tolerance, lightLoad)
	l.spread(append(free, reluctant...))
	for i, q := range p.queues {
		if q.Leader != was[i] {
			l.record(q, was[i])
		}
	}
}

// maxRounds bounds the turns that load and numbers take.
const maxRounds = 10

func (l *leaders) spread(queues []*Queue) {
	busiest := slices.Clone(queues)
	slices.SortStableFunc(busiest, func(a, b *Queue) int { return cmp.Compare(b.Load, a.Load) })
	l.pass(queues, func(q *Queue, _ string) bool { return !slices.Contains(l.nodes, q.Leader) })
	for range maxRounds {
		// Nodes above their share give first. Others would have to be paid back.
		if l.pass(busiest, l.relieves)+l.pass(queues, l.sheds)+l.pass(queues, l.levels) == 0 {
			return
		}
	}
}

// relieves reports whether the move takes load off an overloaded node, by more than noise.
func (l *leaders) relieves(q *Queue, to string) bool {
	from := l.load[q.Leader]
	return l.goal == Even && !l.light(q) && from > l.mean+l.slack && l.load[to]+q.Load < from-l.slack
}

// light reports whether q has under a tenth of the average load of a queue.
func (l *leaders) light(q *Queue) bool { return 10*q.Load*l.led.of("", "") <= l.mean*len(l.nodes) }

// levels reports whether the move evens the numbers, and relieves would not undo it.
func (l *leaders) levels(q *Queue, to string) bool {
	return l.evens(l.led, q.Type, q.Leader, to, 1) &&
		(l.light(q) || l.load[to]+q.Load <= max(l.mean, l.load[q.Leader])+l.slack/2)
}

// sheds is levels for a node that leads more than its share, rounded up.
func (l *leaders) sheds(q *Queue, to string) bool {
	return (l.led.of(q.Type, q.Leader)-1)*len(l.nodes) >= l.led.of(q.Type, "") && l.levels(q, to)
}

// pass gives each queue to the emptiest node for which useful is true.
func (l *leaders) pass(queues []*Queue, useful func(q *Queue, to string) bool) (moved int) {
	for _, q := range queues {
		rank := func(n string) []int { return []int{l.led.of(q.Type, n), l.led.of("", n), l.load[n]} }
		to := ""
		for _, n := range l.nodes {
			if canLead(q, n) && useful(q, n) && (to == "" || slices.Compare(rank(n), rank(to)) < 0) {
				to = n
			}
		}
		if to != "" {
			l.count(q, -1)
			q.Leader = to
			l.count(q, 1)
			moved++
		}
	}
	return moved
}

func (l *leaders) count(q *Queue, n int) {
	l.led.add(q.Type, q.Leader, n)
	l.load[q.Leader] += n * q.Load
}

// canLead reports whether node has a copy of q or can get one.
func canLead(q *Queue, node string) bool {
	return q.Members == nil || slices.Contains(q.Members, node) || !q.KeepMembers && len(q.Members) > 1
}

// record adds the move of q, which has its new leader already, and chooses its members.
func (l *leaders) record(q *Queue, from string) {
	path := []Home{{from, q.Members}}
	if q.Members != nil && !q.KeepMembers {
		if !slices.Contains(q.Members, q.Leader) {
			path = append(path, l.admit(path[0], q.Leader))
			q.Members = path[1].Members
		}
		key := shape{q.Type, q.Leader, len(q.Members)}
		if members := l.shared[key]; members != nil && l.zones.Exposure(members) <= l.zones.Exposure(q.Members) {
			q.Members = members
		}
		l.shared[key] = q.Members
	}
	l.moves = append(l.moves, Move{Queues: []uint64{q.ID}, From: from, To: q.Leader, Path: append(path, q.Home)})
}

// admit returns h with node as a follower, in place of the member that the zones can spare best.
func (l *leaders) admit(h Home, node string) Home {
	followers := without(h.Members, h.Leader)
	out := slices.MinFunc(append(followers, h.Leader), func(a, b string) int {
		return cmp.Compare(l.zones.Exposure(swapped(h.Members, a, node)), l.zones.Exposure(swapped(h.Members, b, node)))
	})
	if out == h.Leader {
		h.Leader = followers[0]
	}
	return Home{h.Leader, swapped(h.Members, out, node)}
}
