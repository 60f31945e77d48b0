package placement

import (
	"cmp"
	"slices"
)

// Zones maps node ids to zones. A node without an entry shares its zone with no other node.
type Zones map[string]string

// neighbours counts the members in the zone of node. It is 0 if node has no zone.
func (z Zones) neighbours(node string, members []string) (n int) {
	for _, m := range members {
		if z[m] != "" && z[m] == z[node] {
			n++
		}
	}
	return n
}

// Exposure is 0 if no zone has several members that a majority needs. Otherwise it grows with their
// number.
func (z Zones) Exposure(members []string) (sum int) {
	for _, m := range members {
		if n := z.neighbours(m, members); n > 1 && 2*n >= len(members) {
			sum += n
		}
	}
	return sum
}

// Extend appends candidates to members until there are size, or none is left. Each is the first
// candidate from the zones with the fewest members. The metadata's state machine calls Extend, so a
// change of its results needs a new command version.
func (z Zones) Extend(members, candidates []string, size int) []string {
	for len(members) < size {
		if candidates = without(candidates, members...); len(candidates) == 0 {
			break
		}
		members = append(members, slices.MinFunc(candidates, func(a, b string) int {
			return cmp.Compare(z.neighbours(a, members), z.neighbours(b, members))
		}))
	}
	return members
}

// fewestVoters is the smallest group that survives a failure.
const fewestVoters = 3

// Voters chooses up to most voters among the current ones and others. It prefers earlier nodes, and
// always keeps the first. It chooses only three if those survive the loss of a zone and more do not.
func (z Zones) Voters(current, others []string, most int) []string {
	all := slices.Concat(current, others)
	if first := all[:min(most, len(all))]; z.Exposure(first) == 0 {
		return first
	}
	spread := z.Extend(nil, all, most)
	if few := spread[:min(fewestVoters, len(spread))]; z.Exposure(spread) > 0 && z.Exposure(few) == 0 {
		return few
	}
	return spread
}

func without(nodes []string, gone ...string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return slices.Contains(gone, n) })
}

// swapped returns members with to in place of from, sorted.
func swapped(members []string, from, to string) []string {
	next := append(without(members, from), to)
	slices.Sort(next)
	return next
}
