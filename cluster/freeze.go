package cluster

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/brokerd/brokerd/cluster/meta"
)

// restoreParameter begins the names of the global parameters that hold an UnfinishedRestore.
// Definitions leave out such internal ones.
const restoreParameter = "internal_restore"

// UnfinishedRestore keeps queues frozen (see queue.Settings.Frozen) on whichever node leads them.
// It covers only queues that were declared after it, or found empty once they were frozen. So they
// hold nothing but restored messages, which another attempt may replace.
type UnfinishedRestore struct {
	Source string `json:"source"`          // what is restored
	VHost  string `json:"vhost,omitempty"` // empty for all
	// Node is the id of a node that rejoins. Only Queues are covered then, by vhost and name.
	Node   string                     `json:"node,omitempty"`
	Queues map[string]map[string]bool `json:"queues,omitempty"`
	After  uint64                     `json:"after"` // queues up to this id existed before
	// Configured is the highest id of the empty queues that FreezeAll has covered, or 0.
	Configured uint64 `json:"configured,omitempty"`
}

// Parameter returns the name of the global parameter that holds r.
func (r UnfinishedRestore) Parameter() string {
	switch {
	case r.Node != "":
		return restoreParameter + "@" + r.Node
	case r.VHost != "":
		return restoreParameter + "." + r.VHost
	}
	return restoreParameter
}

func (r UnfinishedRestore) covers(q *meta.Queue) bool {
	return q.ID > r.After && (r.VHost == "" || r.VHost == q.VHost) && (r.Node == "" || r.Queues[q.VHost][q.Name])
}

// lastCovered returns the highest id of a queue that r covers, or r.After.
func (r UnfinishedRestore) lastCovered(s *meta.State) uint64 {
	for q := range s.AllQueues() {
		if r.covers(q) {
			r.After = q.ID
		}
	}
	return r.After
}

// HoldsRestore reports whether p is an UnfinishedRestore, which names vhosts and queues of any tenant.
func HoldsRestore(p *meta.Parameter) bool {
	_, ok := restoreIn(p)
	return ok
}

func restoreIn(p *meta.Parameter) (r UnfinishedRestore, ok bool) {
	ok = p.VHost == "" && p.Component == "" && strings.HasPrefix(p.Name, restoreParameter) && json.Unmarshal(p.Value, &r) == nil
	return r, ok && r.Source != "" && p.Name == r.Parameter()
}

// UnfinishedRestores returns the restores in s, by the names of their parameters.
func UnfinishedRestores(s *meta.State) map[string]UnfinishedRestore {
	all := map[string]UnfinishedRestore{}
	for p := range s.ParametersIn("") {
		if r, ok := restoreIn(p); ok {
			all[p.Name] = r
		}
	}
	return all
}

// Freeze stores r, unless an earlier attempt has. The caller checks that the cluster may store
// meta.FeatureFreezing.
func (ad *Admin) Freeze(ctx context.Context, r UnfinishedRestore) error {
	if UnfinishedRestores(ad.broker.State())[r.Parameter()].Source == r.Source {
		return nil
	}
	// A queue that a client declares during the commit may have taken messages.
	for first := true; first || r.After != r.lastCovered(ad.broker.State()); first = false {
		r.After = r.lastCovered(ad.broker.State())
		if err := ad.putRestore(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// FreezeAll is Freeze for a full restore that also covers the existing queues. The caller checks that
// they are empty before it restores into them.
func (ad *Admin) FreezeAll(ctx context.Context, source string) error {
	return ad.putRestore(ctx, UnfinishedRestore{Source: source, Configured: ad.broker.State().LastID()})
}

func (ad *Admin) putRestore(ctx context.Context, r UnfinishedRestore) error {
	value, err := json.Marshal(r)
	return ad.commit(ctx, meta.PutParameter{Parameter: meta.Parameter{Name: r.Parameter(), Value: value}}, err)
}

// Thaw ends the restore with the VHost and Node of r, if there is one.
func (ad *Admin) Thaw(ctx context.Context, r UnfinishedRestore) error {
	if ad.state().Parameter("", "", r.Parameter()) == nil {
		return nil
	}
	return ad.DeleteParameter(ctx, "", "", r.Parameter())
}

// Frozen reports whether a restore, or Options.Rejoining, freezes q.
func (b *Broker) Frozen(q *meta.Queue) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.policies.freezer.covers(b.State(), q)
}

// Refills reports whether q may lack messages that the rejoin of this node has saved.
func (b *Broker) Refills(q *meta.Queue) bool {
	return b.opts.Rejoining && b.opts.Network != nil && b.State().OnlyOn(q, b.NodeID())
}

// RestoresAll reports whether this node serves a cluster whose full restore is unfinished.
func (b *Broker) RestoresAll() bool {
	_, unfinished := UnfinishedRestores(b.State())[restoreParameter]
	return unfinished && !b.opts.Rejoining
}

// freezer decides which queues are frozen. Broker.mu guards it.
type freezer struct {
	restores map[string]UnfinishedRestore
	node     string // this node's id with Options.Rejoining, or ""
	alone    bool   // that node reaches no other copy of any queue
}

func (f *freezer) covers(s *meta.State, q *meta.Queue) bool {
	if q.HoldsRecords() || q.Role() == meta.RoleMQTTStore || q.Exclusive {
		return false
	}
	for _, r := range f.restores {
		if r.covers(q) {
			return true
		}
	}
	return f.node != "" && (f.alone || s.OnlyOn(q, f.node))
}

// follow notes that p has changed, and returns the vhosts that this may affect.
func (f *freezer) follow(s *meta.State, p *meta.Parameter) (vhosts []string) {
	if p.VHost != "" || !strings.HasPrefix(p.Name, restoreParameter) {
		return nil
	}
	f.restores = UnfinishedRestores(s)
	only, one := strings.CutPrefix(p.Name, restoreParameter+".")
	for v := range s.VHosts() {
		if !one || v.Name == only {
			vhosts = append(vhosts, v.Name)
		}
	}
	return vhosts
}
