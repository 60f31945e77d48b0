package placement

import (
	"slices"
	"strings"
)

// bundles returns the queues whose members may change, by type and home. Such queues share a Raft
// group. They change members together, so that the number of groups does not grow.
func (p *planner) bundles() (list [][]*Queue) {
	index := map[[3]string]int{}
	for _, q := range p.queues {
		if q.KeepMembers || len(q.Members) < 2 {
			continue
		}
		key := [3]string{q.Type, q.Leader, strings.Join(q.Members, " ")}
		if _, known := index[key]; !known {
			index[key], list = len(list), append(list, nil)
		}
		list[index[key]] = append(list[index[key]], q)
	}
	return list
}

// moveReplicas moves followers out of crowded zones and, if even is set, to nodes that have fewer.
func (p *planner) moveReplicas(even bool) {
	held := tally{}
	for _, q := range p.queues {
		for _, m := range q.Members {
			held.add(q.Type, m, 1)
		}
	}
	for {
		bundle, from, to := p.bestSwap(held, even)
		if bundle == nil {
			return
		}
		was := bundle[0].Home
		m := Move{From: from, To: to, Replica: true, Path: []Home{was, {was.Leader, swapped(was.Members, from, to)}}}
		for _, q := range bundle {
			m.Queues, q.Home = append(m.Queues, q.ID), m.Path[1]
			held.add(q.Type, from, -1)
			held.add(q.Type, to, 1)
		}
		p.moves = append(p.moves, m)
	}
}

// bestSwap returns the exchange of a follower that gains most, or nil. Zones come before numbers.
func (p *planner) bestSwap(held tally, even bool) (best []*Queue, from, to string) {
	var most []int
	for _, bundle := range p.bundles() {
		q := bundle[0]
		for _, a := range without(q.Members, q.Leader) {
			for _, b := range without(p.nodes, q.Members...) {
				safer := p.zones.Exposure(q.Members) - p.zones.Exposure(swapped(q.Members, a, b))
				useful := safer > 0 || safer == 0 && even && p.evens(held, q.Type, a, b, len(bundle))
				gain := []int{safer, held.of(q.Type, a) - held.of(q.Type, b), held.of("", a) - held.of("", b)}
				if useful && slices.Compare(gain, most) > 0 {
					best, from, to, most = bundle, a, b, gain
				}
			}
		}
	}
	return best, from, to
}
