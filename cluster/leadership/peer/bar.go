package peer

import (
	"errors"
	"slices"
)

// bar names the nodes that may open no link. The zero value names none.
type bar struct {
	nodes []string
	holds func() bool
}

func (b bar) covers(node string) bool { return slices.Contains(b.nodes, node) && b.holds() }

var errBarred = errors.New("the cluster switches over without that node")

// Bar refuses new links of some nodes, and gives up their clients, as long as holds returns true. It
// replaces the previous bar, and returns those of the nodes that have a link. holds must not block.
func (v *Service) Bar(nodes []string, holds func() bool) (linked []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.bar = bar{nodes, holds}
	for _, node := range nodes {
		if v.links[node] != nil {
			linked = append(linked, node)
		}
	}
	return linked
}

func (v *Service) bars(node string) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.bar.covers(node)
}
