package cluster

import (
	"cmp"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// A draft that cannot be one change is taken in steps. Their order keeps every message on a complete
// route: what is new is built from its far end before anything leads to it, limits come once their
// dead-letter routes are there, and what is old is taken down last, from its near end. Between the steps,
// a message may take both an old and a new route.

// phase is a class of commands. The phases are in the order of the steps.
type phase uint8

const (
	dropReplaced phase = iota // exchanges that the draft declares anew
	addVHosts
	addUsers
	addRights // also the defaults of new vhosts
	addRoutes
	setParameters
	setLimits // arguments and policies
	setOwners
	addLinks
	dropParameters
	dropRoutes
	dropRights
	dropUsers
	dropVHosts
)

// Within setLimits, a policy with a higher priority keeps lower ones away from its queues. So policies
// come from the highest to the lowest, and go the other way. Operator policies only add limits, so they
// come after the others and go before them.
const (
	setArguments = iota
	addPolicies
	addOperatorPolicies
	dropOperatorPolicies
	dropPolicies
	changeVHosts
)

// rank places a command among the steps. Commands of one rank do not depend on each other.
type rank struct {
	phase        phase
	order, level int
}

func (r rank) compare(o rank) int {
	return cmp.Or(cmp.Compare(r.phase, o.phase), cmp.Compare(r.order, o.order), cmp.Compare(r.level, o.level))
}

// steps divides the commands into the parts that are committed one after the other.
func (d *Draft) steps() (parts [][]drafted) {
	type ranked struct {
		drafted
		rank rank
	}
	heights := &routeHeights{d: d, known: map[resource]int{}}
	list := make([]ranked, len(d.commands))
	for i, c := range d.commands {
		list[i] = ranked{c, d.rankOf(c, heights)}
	}
	slices.SortStableFunc(list, func(a, b ranked) int { return a.rank.compare(b.rank) })

	// A transaction keeps the order of its commands, so only single proposals need a step for each rank.
	transacts, short := d.transacts(), d.vhostWithoutRoom() != ""
	together := func(last, next ranked, size int) bool {
		switch a, b := last.rank, next.rank; {
		case short && isSetting(last.command): // the share is checked before each step
			return false
		case !transacts:
			return a == b && size < sideBySide
		case a.phase == setLimits || b.phase == setLimits:
			return a.phase == b.phase
		}
		return size < sideBySide
	}
	var part []drafted
	for i, c := range list {
		part = append(part, c.drafted)
		if i+1 == len(list) || !together(c, list[i+1], len(part)) {
			parts, part = append(parts, fitting(part)...), nil
		}
	}
	return parts
}

// fitting halves a part until each piece fits a transaction, or is a single command.
func fitting(part []drafted) [][]drafted {
	if len(part) == 1 || transactionOf(part).Fits() {
		return [][]drafted{part}
	}
	return append(fitting(part[:len(part)/2]), fitting(part[len(part)/2:])...)
}

func (d *Draft) rankOf(c drafted, heights *routeHeights) rank {
	if c.seed {
		return rank{phase: addRights}
	}
	first := c.changes[0]
	switch command := c.command.(type) {
	case meta.PutVHost:
		if first.Created() {
			return rank{phase: addVHosts}
		}
		return rank{phase: setLimits, order: changeVHosts} // it may begin to merge policies
	case meta.PutUser:
		return rank{phase: addUsers, order: 1}
	case meta.SetPermission, meta.SetTopicPermission:
		return rank{phase: addRights}
	case meta.DeclareExchange:
		return rank{phase: addRoutes, order: heights.of(resource{kindExchange, command.Exchange.Name, command.Exchange.VHost})}
	case meta.DeclareQueue:
		return rank{phase: addRoutes, order: heights.of(resource{kindQueue, command.Queue.Name, command.Queue.VHost})}
	case meta.Bind:
		return rank{phase: addRoutes, order: heights.ofBinding(&command.Binding), level: 1}
	case meta.PutParameter:
		if command.Parameter.Hidden() {
			return rank{phase: dropRights} // the note of a prune follows its unbinding
		}
		if d.broker.authors.Authored(command.Parameter.Component) {
			if !command.Parameter.Enabled() {
				return rank{phase: addLinks, order: 1} // it may replace one that a later check has refused
			}
			return rank{phase: addLinks} // they would declare the queues in their own way
		}
		return rank{phase: setParameters}
	case meta.PutPolicy:
		if old, ok := first.Before.(*meta.Policy); ok && d.uncovers(old, &command.Policy) {
			return rankOfDropped(old)
		}
		if command.Policy.Operator {
			return rank{setLimits, addOperatorPolicies, -int(command.Policy.Priority)}
		}
		return rank{setLimits, addPolicies, -int(command.Policy.Priority)}
	case meta.DeletePolicy:
		return rankOfDropped(first.Before.(*meta.Policy))
	case meta.SetManagedBy:
		return rank{phase: setOwners}
	case meta.DeleteParameter:
		if command.Component == UserLimitsComponent && d.State().User(command.Name) != nil {
			return rank{phase: addUsers} // the user may get others
		}
		if command.VHost == "" && command.Component != UserLimitsComponent {
			return rank{phase: dropVHosts, order: 1} // it may freeze a vhost that is being restored
		}
		return rank{phase: dropParameters}
	case meta.Unbind:
		return rank{phase: dropRoutes, order: -heights.ofBinding(&command.Binding)}
	case meta.DeleteExchange:
		if d.State().Exchange(command.VHost, command.Name) != nil {
			return rank{phase: dropReplaced}
		}
		return rank{phase: dropRoutes, order: -heights.of(resource{kindExchange, command.Name, command.VHost}), level: 1}
	case meta.DeleteQueue:
		return d.rankOfDeletedQueue(c, heights.of(resource{kindQueue, command.Name, command.VHost}), heights)
	case meta.ClearPermission, meta.ClearTopicPermission:
		return rank{phase: dropRights}
	case meta.DeleteUser:
		return rank{phase: dropUsers}
	case meta.DeleteVHost:
		return rank{phase: dropVHosts}
	}
	return rank{phase: setLimits, order: setArguments}
}

// rankOfDeletedQueue puts the deletion of a queue before the unbindings of the remaining exchanges that
// lead to it. Otherwise the queue could be left as the only route of a message, which it would keep from
// the alternate exchange and then take along.
func (d *Draft) rankOfDeletedQueue(c drafted, height int, heights *routeHeights) rank {
	r := rank{dropRoutes, -height, 1}
	for _, change := range c.changes {
		b, ok := change.Before.(*meta.Binding)
		if ok && d.State().Exchange(b.VHost, b.Source) != nil && -heights.ofBinding(b) < r.order {
			r = rank{dropRoutes, -heights.ofBinding(b), -1}
		}
	}
	return r
}

func rankOfDropped(p *meta.Policy) rank {
	if p.Operator {
		return rank{setLimits, dropOperatorPolicies, int(p.Priority)}
	}
	return rank{setLimits, dropPolicies, int(p.Priority)}
}

// uncovers reports whether the replacement of a policy may leave a queue to policies of lower priority.
func (d *Draft) uncovers(old, next *meta.Policy) bool {
	if next.Priority < old.Priority || cmp.Or(next.ApplyTo, "all") != cmp.Or(old.ApplyTo, "all") {
		return true
	}
	if next.Pattern == old.Pattern {
		return false
	}
	only := func(p *meta.Policy) *policy.Set { return policy.Compile(slices.Values([]*meta.Policy{p}), false) }
	before, after := only(old), only(next)
	for q := range d.base.QueuesIn(old.VHost) {
		if before.Matches(q.Name) && !after.Matches(q.Name) {
			return true
		}
	}
	return false
}

// routeHeights numbers exchanges and queues so that each is higher than all that it passes messages to,
// before the draft or after it. A circle is cut where it is entered.
type routeHeights struct {
	d     *Draft
	known map[resource]int
}

func (h *routeHeights) ofBinding(b *meta.Binding) int {
	return max(h.of(resource{kindExchange, b.Source, b.VHost}), h.of(destination(b)))
}

func (h *routeHeights) of(r resource) int {
	if height, ok := h.known[r]; ok {
		return height
	}
	h.known[r] = 0
	height := 0
	above := func(next resource) { height = max(height, h.of(next)+1) }
	for _, s := range []*meta.State{h.d.base, h.d.State()} {
		if next, ok := h.fallback(s, r); ok {
			above(next)
		}
		if r.kind == kindExchange {
			for b := range s.BindingsFrom(r.vhost, r.name) {
				above(destination(b))
			}
		}
	}
	h.known[r] = height
	return height
}

// fallback returns where r sends its dead letters or its unroutable messages in s.
func (h *routeHeights) fallback(s *meta.State, r resource) (next resource, ok bool) {
	policies := h.d.policiesOf(r.vhost).in(r.vhost)
	if s == h.d.base {
		policies = h.d.broker.Policies(r.vhost)
	}
	if r.kind == kindExchange {
		x := s.Exchange(r.vhost, r.name)
		if x == nil {
			return next, false
		}
		args, _ := wire.ParseTable(x.Arguments) // unreadable arguments have no effect
		if v, ok := args.Get(alternateExchange); ok {
			return resource{kindExchange, v.Str, r.vhost}, true
		}
		effective := policies.ForExchange(x.Name, x.Type)
		v, ok := effective.Get(alternateExchange)
		return resource{kindExchange, v.Text, r.vhost}, ok
	}
	q := s.Queue(r.vhost, r.name)
	if q == nil {
		return next, false
	}
	args, _ := wire.ParseTable(q.Arguments) // likewise
	set, _ := policy.QueueSettings(args, policies.ForQueue(q.Name, q.Type))
	switch {
	case set.DeadLetterExchange == nil:
		return next, false
	case *set.DeadLetterExchange == "" && set.DeadLetterRoutingKey != nil:
		return resource{kindQueue, *set.DeadLetterRoutingKey, r.vhost}, true
	}
	return resource{kindExchange, *set.DeadLetterExchange, r.vhost}, true
}
