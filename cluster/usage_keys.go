package cluster

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/tasks"
)

// keyShortage knows the vhosts that are short of memory for deduplication keys on any node. Only
// their publishers pay a round trip to ask for room. usage.mu guards changes.
type keyShortage struct {
	byNode map[string][][]byte             // this node has the empty name; no list is empty
	all    atomic.Pointer[map[string]bool] // the union; immutable
}

// set replaces the vhosts of a node, and reports whether they have changed.
func (k *keyShortage) set(node string, vhosts [][]byte) bool {
	if slices.EqualFunc(k.byNode[node], vhosts, bytes.Equal) {
		return false
	}
	if k.byNode == nil {
		k.byNode = make(map[string][][]byte)
	}
	if k.byNode[node] = vhosts; len(vhosts) == 0 {
		delete(k.byNode, node)
	}
	all := make(map[string]bool)
	for _, list := range k.byNode {
		for _, vhost := range list {
			all[string(vhost)] = true
		}
	}
	k.all.Store(&all)
	return true
}

// has takes no lock.
func (k *keyShortage) has(vhost string) bool {
	all := k.all.Load()
	return all != nil && (*all)[vhost]
}

// WatchKeys tells all nodes the result of queue.Memory.ShortOfKeys. Call it a few times a second.
func (b *Broker) WatchKeys() {
	var vhosts [][]byte
	for _, name := range b.opts.Memory.ShortOfKeys() {
		if b.Adopted(upgrade.MemoryShares) {
			vhosts = append(vhosts, []byte(name))
		}
	}
	slices.SortFunc(vhosts, bytes.Compare)
	b.usage.mu.Lock()
	defer b.usage.mu.Unlock()
	if b.usage.keys.set("", vhosts) {
		tasks.Signal(b.usage.changed)
	}
}
