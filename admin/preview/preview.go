// Package preview works out what a change of policies, definitions or a queue's type does to the
// existing queues and exchanges. It resolves their settings before and after by the broker's own
// rules, and changes nothing. The admin services call it.
package preview

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// maxItems bounds the effects that are listed.
const maxItems = 1000

// Change is a change within one virtual host.
type Change struct {
	VHost     string
	Put, Drop []*meta.Policy
	Merge     *bool             // whether all matching policies will apply; nil keeps that
	Types     map[string]string // for a conversion, which changes nothing else: the new type by queue
	Deleted   map[string]bool   // queues
	Adds      bool              // it creates queues or bindings, which dead letters may then reach
}

// Policies returns the policies of the vhost after the change.
func (c *Change) Policies(s *meta.State, rules policy.Rules) *policy.Set {
	type id struct {
		name     string
		operator bool
	}
	all := map[id]*meta.Policy{}
	for _, p := range append(slices.Collect(s.PoliciesIn(c.VHost)), c.Put...) {
		all[id{p.Name, p.Operator}] = p
	}
	for _, p := range c.Drop {
		delete(all, id{p.Name, p.Operator})
	}
	v := s.VHost(c.VHost)
	return policy.Compile(maps.Values(all), *cmp.Or(c.Merge, new(v != nil && v.MergesPolicies()))).Under(rules)
}

// Cluster is what a preview sees.
type Cluster struct {
	State *meta.State
	Rules policy.Rules
	// Queues returns the figures of a vhost's queues by id. It is called only if messages are at stake.
	Queues func(vhost string) map[uint64]*adminv1.Queue
}

// Effects returns what the changes do. It fails only if ctx ends.
func (c Cluster) Effects(ctx context.Context, changes ...*Change) (*adminv1.Effects, error) {
	out, unknown := &adminv1.Effects{}, 0
	add := func(e *effect) {
		if e.changed {
			out.Changed++
		}
		if e.unknown {
			unknown++
		}
		if out.Discarded += e.Discarded; len(e.says) > 0 {
			e.Text = strings.Join(e.says, "; ")
			for _, s := range []*string{&e.Vhost, &e.Name, &e.Text} {
				*s = strings.ToValidUTF8(*s, "\uFFFD")
			}
			if out.Items = append(out.Items, e.Effect); len(out.Items) == 4*maxItems {
				out.Items = worst(out.Items)
			}
		}
	}
	for _, change := range changes {
		v := c.compare(change)
		for q := range c.State.QueuesIn(v.VHost) {
			if ctx.Err() == nil && (v.Types == nil || v.Types[q.Name] != "") {
				add(v.queue(q))
			}
		}
		for x := range c.State.ExchangesIn(v.VHost) {
			if ctx.Err() == nil && v.Types == nil {
				add(v.exchange(x))
			}
		}
	}
	out.Items = worst(out.Items)
	out.Summary = fmt.Sprintf("queues and exchanges that change: %d; messages discarded: %d", out.Changed, out.Discarded)
	if unknown > 0 {
		out.Summary += fmt.Sprintf("; queues that are down and may discard more: %d", unknown)
	}
	return out, ctx.Err()
}

func worst(list []*adminv1.Effect) []*adminv1.Effect {
	weight := func(e *adminv1.Effect) int {
		if !e.Warning {
			return -1
		}
		return len(e.LostKeys)
	}
	slices.SortStableFunc(list, func(a, b *adminv1.Effect) int {
		return cmp.Or(cmp.Compare(b.Discarded, a.Discarded), cmp.Compare(b.DeadLettered, a.DeadLettered), weight(b)-weight(a))
	})
	return list[:min(len(list), maxItems)]
}

// comparison is a virtual host before and after a change.
type comparison struct {
	*Change
	state         *meta.State
	before, after *policy.Set
	offered       *policy.Set // only the policies that are put
	figures       func() map[uint64]*adminv1.Queue
	arrives       map[cluster.LetterRoute]bool // caches keepsLetters
}

func (c Cluster) compare(change *Change) *comparison {
	return &comparison{Change: change, state: c.State, arrives: map[cluster.LetterRoute]bool{},
		before: policy.Of(c.State, change.VHost).Under(c.Rules), after: change.Policies(c.State, c.Rules),
		offered: policy.Compile(slices.Values(change.Put), false).Under(c.Rules),
		figures: sync.OnceValue(func() map[uint64]*adminv1.Queue { return c.Queues(change.VHost) })}
}
