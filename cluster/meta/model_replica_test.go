package meta

import (
	"cmp"
	"maps"
	"slices"
)

// applyGroup does what apply does for the commands about replica groups.
func (m *model) applyGroup(c Command) (created bool, err error) {
	members := func(names []string) ([]string, error) {
		set := map[string]bool{}
		for _, n := range names {
			if set[n] = true; missing(m.nodes, n, ErrNoNode) != nil {
				err = ErrNoNode
			}
		}
		if len(names) == 0 || len(set) < len(names) {
			err = ErrInvalidArgument
		}
		return slices.Sorted(maps.Keys(set)), err
	}
	switch c := c.(type) {
	case DeclareReplicaGroup:
		g := ReplicaGroup{Preferred: c.Preferred, Size: c.Size}
		if g.Members, err = members(c.Members); err != nil {
			return false, err
		}
		if !slices.Contains(c.Members, c.Preferred) || c.Size == 0 {
			return false, ErrInvalidArgument
		}
		for _, old := range m.groups {
			if old.Preferred == c.Preferred && old.Size == c.Size {
				return false, nil
			}
		}
		m.lastGroup++
		g.ID, g.Founders = m.lastGroup, g.Members
		created = set(m.groups, id(g.ID), g)
	case ChangeReplicaGroup:
		g, ok := m.groups[id(c.ID)]
		if !ok {
			return false, ErrNoReplicaGroup
		}
		if slices.Sort(c.From); !slices.Equal(c.From, g.Members) {
			return false, ErrReplicaGroupChanged
		}
		if g.Members, err = members(c.Members); err != nil {
			return false, err
		}
		if c.Preferred != "" {
			if g.Preferred = c.Preferred; !slices.Contains(g.Members, c.Preferred) {
				return false, ErrInvalidArgument
			}
		}
		if c.Size > 0 {
			g.Size = c.Size
		}
		m.groups[id(c.ID)] = g.led()
	}
	return created, nil
}

// led returns the group with the next member preferred if the preferred one is none any more, and
// without founders if one of them is none.
func (g ReplicaGroup) led() ReplicaGroup {
	for _, f := range g.Founders {
		if !slices.Contains(g.Members, f) {
			g.Founders = nil
			break
		}
	}
	if slices.Contains(g.Members, g.Preferred) {
		return g
	}
	for _, n := range g.Members {
		if n > g.Preferred {
			g.Preferred = n
			return g
		}
	}
	g.Preferred = g.Members[0]
	return g
}

// leaveGroups replaces a node that was removed.
func (m *model) leaveGroups(node string) {
	for k, g := range m.groups {
		if !slices.Contains(g.Members, node) {
			continue
		}
		used := false
		for _, q := range m.queues {
			used = used || q.Group == g.ID
		}
		if len(g.Members) == 1 || !used && g.Preferred == node {
			delete(m.groups, k)
			continue
		}
		g.Members = slices.DeleteFunc(slices.Clone(g.Members), func(n string) bool { return n == node })
		// Running nodes come before stopped ones, each in ring order from the removed node.
		rank := func(n Node) int {
			r := 0
			if n.Ended {
				r += 2
			}
			if n.Name < node {
				r++
			}
			return r
		}
		others := slices.SortedFunc(maps.Values(m.nodes), func(a, b Node) int {
			return cmp.Or(rank(a)-rank(b), cmp.Compare(a.Name, b.Name))
		})
		for _, n := range others {
			if len(g.Members) < g.Size && !n.Draining && n.Incarnation > 0 && !slices.Contains(g.Members, n.Name) {
				g.Members = append(g.Members, n.Name)
			}
		}
		slices.Sort(g.Members)
		m.groups[k] = g.led()
	}
}
