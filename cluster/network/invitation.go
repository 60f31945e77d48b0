package network

import (
	"cmp"
	"maps"
	"slices"
	"sync"
)

// A member that has lost its data directory has a new id, and learns of its cluster when that calls
// for the former id. But an address alone proves nothing: it may have passed to an unrelated node
// with the same secret. So a call is an invitation only if it is for a node of the listener's name.
//
// The dialer compares the names, and does not finish the handshake with a stranger. That also
// protects a stranger of an earlier release, which takes any finished handshake for an invitation.

// invitations are the members of clusters that have called for a node while this one was in none.
type invitations struct {
	mu   sync.Mutex
	from map[string]Identity // by node; at most bookNodes
}

// note records a finished handshake on the listener's side. A probe is for any node that answers.
func (v *invitations) note(own Identity, theirs *hello) {
	if own.Cluster != "" || theirs.id.Cluster == "" || theirs.want == "" {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.from == nil {
		v.from = map[string]Identity{}
	}
	if len(v.from) < bookNodes {
		v.from[theirs.id.Node] = theirs.id
	}
}

// Inviters returns the members of clusters that have called this node by its name or id while it was
// in no cluster, ordered by id.
func (n *Network) Inviters() []Identity {
	n.invitations.mu.Lock()
	defer n.invitations.mu.Unlock()
	return slices.SortedFunc(maps.Values(n.invitations.from), func(a, b Identity) int { return cmp.Compare(a.Node, b.Node) })
}

// stranger reports whether a listener that is not the wanted node must get no invitation.
func (p *handshake) stranger(listener Identity) bool {
	return listener.Cluster == "" && listener.Name != p.wantName
}
