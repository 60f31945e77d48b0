package preview

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// A change is one entry of the metadata's log, but each queue learns of it on its own node. So dead
// letters can meet a queue that still has its old limits. A conversion follows its policy with a
// delay, so the old type meets the new policies too.

// steps is a bit set of what has happened to a queue.
type steps uint8

const (
	applied   steps = 1 << iota // it has its new policies and arguments
	converted                   // it has another type
	reverted                    // a policy has undone the conversion
)

// leadsTo reports whether t is s, or can come after it.
func (s steps) leadsTo(t steps) bool { return s&t == s }

// stage holds the limits of a queue at one moment of a change.
type stage struct {
	taken steps
	limits
}

// stagesOf returns all limits that can be in force for b, from first to last.
func (c *comparison) stagesOf(b *backlog) (stages []stage) {
	add := func(taken steps, kind string) {
		q, set, s := b.Queue, c.before, b.was
		if taken&applied != 0 {
			q, set, s = b.next, c.after, b.will
		}
		if kind != q.Type {
			s = resolveQueue(ofType(q, kind), set, *cmp.Or(c.Rules, &c.rules))
		}
		stages = append(stages, stage{taken, limitsOf(&s.set)})
	}
	other := ""
	under := func(taken steps, set *policy.Set) {
		add(taken, b.Type)
		if kind := cluster.TypeByPolicy(set, b.Queue); kind != b.Type {
			other = kind
		}
		if other != "" {
			add(taken|converted, other)
		}
	}
	if c.created[b.Name] == nil {
		under(0, c.before)
	}
	if !b.deleted {
		under(applied, c.after)
		add(applied|converted, b.next.Type)
		if back := cluster.TypeByPolicy(c.after, b.next); back != b.next.Type {
			add(applied|converted|reverted, back)
		}
	}
	if !slices.ContainsFunc(stages, func(s stage) bool { return s.limits != stages[0].limits }) {
		return stages[:1]
	}
	return stages
}

// betweenSteps warns of what a Stepwise change may do that its end does not show, or returns "". New
// objects come first, and lose nothing. But a limit can act while only some policies have changed, or
// while a route still exists that is deleted later.
func (c *comparison) betweenSteps() string {
	settings := c.policySteps() + len(c.Alters.Queues) + len(c.Alters.Exchanges)
	if !c.Stepwise || settings == 0 || (settings == 1 && c.Deletes.empty()) {
		return ""
	}
	dropped := policy.Compile(slices.Values(c.Drop), false)
	concerned := func(q *meta.Queue) bool {
		return c.offered.Matches(q.Name) || dropped.Matches(q.Name) || c.backlog(q.Name).varies()
	}
	for q := range c.state.QueuesIn(c.VHost) {
		if concerned(q) {
			return fmt.Sprintf("vhost '%s' changes in several steps, and the figures are those of one: between the steps, "+
				"a queue can have limits or a dead-letter route that discard more", c.VHost)
		}
	}
	return ""
}
