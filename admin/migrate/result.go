package migrate

import (
	"context"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// checkImport compares this cluster with what a start has promised.
func (p *plan) checkImport(state *meta.State) *adminv1.Check {
	var result check.Report
	announced := make(map[string]bool)
	for i := range p.steps {
		announced[p.steps[i].Subject()] = p.steps[i].Action == definitions.Conflict
	}
	converted := make(map[name]bool)
	for _, n := range p.convert {
		converted[n] = true
		if q := state.Queue(n.VHost, n.Name); q != nil && q.Type != meta.TypeQuorum {
			result.Failf("queue %s is no quorum queue", n)
		}
	}
	rest, err := definitions.Diff(state, p.promised)
	if err != nil {
		result.Unchecked("the definitions", err)
	}
	result.Definitions(slices.DeleteFunc(rest, func(s definitions.Step) bool {
		return s.Action == definitions.Conflict && (announced[s.Subject()] || converted[name{s.VHost, s.Name}])
	}))
	for _, o := range p.overrides {
		if state.Policy(o.VHost, o.Name, o.Operator) == nil {
			result.Failf("%s %s is missing", layerOf(o), name{o.VHost, o.Name})
		}
	}
	return result.Proto()
}

// gap is a queue, exchange or binding that one broker has, and the other lacks.
type gap struct {
	check.Object
	id       objectID
	fleeting bool // it can go without a command
}

// gaps returns what only one side has in the chosen vhosts. It leaves out what belongs to a single
// connection, and the bindings of an object that is itself missing.
func gaps(v [2]*survey, from side, sp *spec) (list []gap) {
	has, other := v[from], v[from.other()]
	shared := func(q *queueInfo) bool { return q != nil && !q.private() && !q.standIn() }
	for n, q := range has.queues {
		if sp.chosen(n.VHost) && shared(q) && other.queues[n] == nil {
			list = append(list, gap{check.Queue(n.VHost, n.Name), queueID(n), q.fleeting()})
		}
	}
	for n, x := range has.exchanges {
		if sp.chosen(n.VHost) && mirrored(n.Name) && other.exchanges[n] == nil {
			list = append(list, gap{check.Exchange(n.VHost, n.Name), exchangeID(n), x.AutoDelete || !x.Durable})
		}
	}
	copies := other.objects(sp.chosen)
	for id, b := range has.objects(sp.chosen) {
		if b == nil || copies[id] != nil || other.exchanges[name{b.vhost, b.source}] == nil {
			continue
		}
		n := name{b.vhost, b.destination}
		o := check.Object{Kind: fmt.Sprintf("the binding from '%s' with the key '%s' to", b.source, b.key), VHost: n.VHost, Name: n.Name}
		if b.toExchange && other.exchanges[n] != nil && mirrored(n.Name) {
			list = append(list, gap{o, id, other.exchanges[n].AutoDelete})
		} else if !b.toExchange && shared(has.queues[n]) && shared(other.queues[n]) {
			list = append(list, gap{o, id, other.queues[n].fleeting()})
		}
	}
	return list
}

// omit records objects of which a plan has said that they do not carry over.
func (s *spec) omit(ids ...objectID) {
	s.Omitted = slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.Omitted, ids))))
}

func (s *spec) omits(id objectID) bool {
	_, ok := slices.BinarySearch(s.Omitted, id)
	return ok
}

// checkResult compares the broker to which the applications have moved with the one that they have
// left, by the last survey. An error means that it is too early for a verdict.
func (r *runner) checkResult(ctx context.Context, api *management) (*adminv1.Check, error) {
	from := r.spec.leaving()
	to := from.other()
	for n, p := range r.pairs {
		q := r.surveys[to].queues[n]
		if q != nil && p.moved[from].Load() > 0 && !q.counted && (to == here || q.down) {
			return nil, fmt.Errorf("queue %s has received messages, but is unavailable at %s", n, to)
		}
	}
	var result check.Report
	known := r.seen
	r.mirror(ctx)
	for _, g := range gaps(r.surveys, from, r.spec) {
		own, old := known[g.id]
		_, copied := r.seen[g.id]
		switch refusal, failed := r.failures[g.id]; {
		case own: // it takes no part
		case r.spec.omits(g.id) && (failed || !copied):
			result.LeaveOut(g.Object, 0, fmt.Sprintf("%s cannot have it, as the plan has said", to))
		case failed:
			result.Failf("%s", refusal.text)
		case !copied:
			result.Failf("%v is missing at %s", g.Object, to)
		case old && !g.fleeting:
			result.LeaveOut(g.Object, 0, fmt.Sprintf("it was deleted at %s", to))
		}
	}
	for _, vhost := range r.spec.VHosts {
		if refusal, failed := r.failures[settingsID(vhost)]; failed {
			result.Failf("%s", refusal.text)
		}
	}
	if r.spec.Back {
		if err := r.checkRules(ctx, api, &result); err != nil {
			return nil, err
		}
	}
	return result.Proto(), ctx.Err()
}

// checkRules plans the way back once more. What that would still have to do is missing.
func (r *runner) checkRules(ctx context.Context, api *management, result *check.Report) error {
	p, err := r.planBackAgain(ctx, r.spec, api)
	if err != nil {
		return err
	}
	for _, e := range slices.Concat(p.vhosts, p.rules) {
		if e.Action == definitions.Create {
			result.Failf("%s is missing at RabbitMQ", e.Object)
		} else if e.Kind != definitions.VHosts { // RabbitMQ does not keep all their fields
			result.Failf("%s differs at RabbitMQ", e.Object)
		}
	}
	for _, e := range p.shovels {
		result.Failf("%s still runs here", e.Object)
	}
	return nil
}
