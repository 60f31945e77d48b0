package trial

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/migrate"
	"github.com/brokerd/brokerd/amqp/exchange"
)

// outcome is the judgement of a message; see adminv1.TrialCounts. A greater one is worse.
type outcome int

const (
	same outcome = iota
	skipped
	unexplained
	misrouted
	refused
	outcomes
)

func (o outcome) String() string {
	return [...]string{"same", "skipped", "unexplained", "misrouted", "refused"}[o]
}

// subject says where a message was published.
type subject struct{ vhost, exchange, key string }

func (s subject) source() migrate.Place {
	return migrate.Place{VHost: s.vhost, Name: s.exchange, Exchange: true}
}

// suspect is how the way of some messages here has differed from that at RabbitMQ.
type suspect struct {
	subject                 // of the first
	missing, extra []string // imported queues that they have reached only there, and only here
	noExchange     bool     // their exchange was to be imported, and does not exist here
	partial        bool     // a part of their way cannot be compared
	count          uint64
}

func (s *suspect) differs() bool { return s.noExchange || len(s.missing)+len(s.extra) > 0 }

// least returns the outcome if no difference counts.
func (s *suspect) least() outcome {
	if s.partial {
		return skipped
	}
	return same
}

// judge explains suspects by the topologies of both brokers. Only a difference of the definitions
// that RabbitMQ has not caused makes a message misrouted, so it does not matter when RabbitMQ has
// changed, or how late a copy is.
type judge struct {
	base        baseline
	there, here *migrate.Topology
	from, to    map[migrate.Place][]migrate.Route        // the routes of both brokers
	reach       map[migrate.Place]map[migrate.Place]bool // caches reachable
	rulings     map[[2]migrate.Place]ruling              // caches rule
}

type ruling struct {
	outcome
	why string
}

// worse returns the ruling that counts. The choice among equal outcomes does not depend on the order.
func (r ruling) worse(other ruling) ruling {
	if other.outcome > r.outcome || (other.outcome == r.outcome && other.why < r.why) {
		return other
	}
	return r
}

func newJudge(base baseline, there, here *migrate.Topology) *judge {
	j := &judge{base: base, there: there, here: here,
		from: make(map[migrate.Place][]migrate.Route), to: make(map[migrate.Place][]migrate.Route),
		reach: make(map[migrate.Place]map[migrate.Place]bool), rulings: make(map[[2]migrate.Place]ruling)}
	all := maps.Clone(there.Routes)
	maps.Copy(all, here.Routes)
	for r := range all {
		j.from[r.From] = append(j.from[r.From], r)
		j.to[r.To] = append(j.to[r.To], r)
	}
	return j
}

// judge returns the outcome, and a sentence for those that get an example.
func (j *judge) judge(s *suspect) (outcome, string) {
	if s.noExchange {
		if j.comparePlace(s.source()).outcome == misrouted {
			return refused, "the exchange does not exist here"
		}
		return skipped, ""
	}
	worst := ruling{outcome: s.least()}
	for i, queue := range slices.Concat(s.missing, s.extra) {
		ends := [2]migrate.Place{s.source(), {VHost: s.vhost, Name: queue}}
		r, known := j.rulings[ends]
		if !known {
			r = j.rule(ends[0], ends[1])
			j.rulings[ends] = r
		}
		if r.outcome == unexplained && s.partial && j.diverts(ends[0], ends[1]) {
			r.outcome = skipped // a queue that is gone by now has kept them from the alternate exchange
		}
		where := "here"
		if i < len(s.missing) {
			where = "at RabbitMQ"
		}
		worst = worst.worse(ruling{r.outcome, fmt.Sprintf("queue '%s' got them only %s: %s", queue, where, r.why)})
	}
	return worst.outcome, worst.why
}

// rule says why messages from an exchange have reached a queue at only one broker.
func (j *judge) rule(source, queue migrate.Place) ruling {
	worst := j.comparePlace(queue)
	if worst.outcome != same {
		return worst
	}
	chooses, matches := false, false
	for _, r := range j.between(source, queue) {
		worst = worst.worse(j.comparePlace(r.From)).worse(j.compareRoute(r))
		if r.Alternate { // it gets what no other route takes
			for _, other := range j.from[r.From] {
				worst = worst.worse(j.compareRoute(other))
			}
		}
		switch j.there.Places[r.From].RoutesAs {
		case exchange.ConsistentHash, exchange.ModulusHash, exchange.Random, exchange.LocalRandom:
			chooses = true
		case exchange.Direct, exchange.Fanout, exchange.RecentHistory:
		default:
			matches = true
		}
	}
	switch {
	case worst.outcome != same || chooses:
		return worst
	case matches:
		return ruling{unexplained, "the bindings are the same now, so they have changed for a moment, or match differently here"}
	}
	return ruling{outcome: skipped} // these routes have one reading, so there were others for a moment
}

func (j *judge) diverts(source, queue migrate.Place) bool {
	return slices.ContainsFunc(j.between(source, queue), func(r migrate.Route) bool { return r.Alternate })
}

// between returns the routes on all ways from an exchange to a queue.
func (j *judge) between(source, queue migrate.Place) (list []migrate.Route) {
	reachable, seen := j.reachable(source), make(map[migrate.Place]bool)
	for todo := []migrate.Place{queue}; len(todo) > 0; todo = todo[1:] {
		for _, r := range j.to[todo[0]] {
			if !reachable[r.From] {
				continue
			}
			list = append(list, r)
			if !seen[r.From] {
				seen[r.From] = true
				todo = append(todo, r.From)
			}
		}
	}
	return list
}

// reachable returns the exchanges through which a message from source may pass.
func (j *judge) reachable(source migrate.Place) map[migrate.Place]bool {
	if j.reach[source] != nil {
		return j.reach[source]
	}
	seen := map[migrate.Place]bool{source: true}
	for todo := []migrate.Place{source}; len(todo) > 0; todo = todo[1:] {
		for _, r := range j.from[todo[0]] {
			if r.To.Exchange && !seen[r.To] {
				seen[r.To] = true
				todo = append(todo, r.To)
			}
		}
	}
	j.reach[source] = seen
	return seen
}

func (j *judge) comparePlace(p migrate.Place) ruling {
	there, isThere := j.there.Places[p]
	here, isHere := j.here.Places[p]
	switch {
	case !isThere, !j.base.has(placeID(p)), p.Exchange && !j.base.has(typeID(p, there)), !isHere && there.Fleeting:
		return ruling{outcome: skipped}
	case !isHere:
		return ruling{misrouted, fmt.Sprintf("'%s' does not exist here", p.Name)}
	case here.RoutesAs != there.RoutesAs:
		return ruling{misrouted, fmt.Sprintf("exchange '%s' has another type here", p.Name)}
	}
	return ruling{}
}

func (j *judge) compareRoute(r migrate.Route) ruling {
	there, here := j.there.Routes[r], j.here.Routes[r]
	switch {
	case there == here:
		return ruling{}
	case there != j.base.has(routeID(r)), j.comparePlace(r.From).outcome == skipped, j.comparePlace(r.To).outcome == skipped:
		return ruling{outcome: skipped}
	case there:
		return ruling{misrouted, describeRoute(r) + " is missing here"}
	}
	return ruling{misrouted, describeRoute(r) + " exists only here"}
}

func describeRoute(r migrate.Route) string {
	if r.Alternate {
		return fmt.Sprintf("the alternate exchange '%s' of '%s'", r.To.Name, r.From.Name)
	}
	return strings.TrimSuffix(fmt.Sprintf("the binding from '%s' to '%s' with the key '%s' %.200s", r.From.Name, r.To.Name, r.Key, r.Arguments), " {}")
}
