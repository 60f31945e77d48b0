package definitions

import (
	"fmt"
	"slices"
	"strings"

	exchanges "github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster/meta"
	clusterpolicy "github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/frontend/federation"
)

// expectedRoutes is the section of the routes. They define nothing, so it is not among kinds.
const expectedRoutes Kind = "expected_routes"

// route is a message, and the queues that a file expects it to reach.
type route struct {
	origin
	vhost, exchange string
	message         exchanges.Message
	queues          []string // sorted
}

func (p *parser) route(f *fields) {
	r := route{origin: f.origin()}
	var given bool
	r.vhost, given = f.vhost()
	r.exchange = f.text("exchange")
	if r.exchange == defaultExchange {
		r.exchange = ""
	}
	key, _ := f.optional("routing_key")
	if len(key) > exchanges.MaxKeyLen {
		f.refuse(f.v.get("routing_key"), "routing_key", fmt.Sprintf("%d bytes, want at most %d", len(key), exchanges.MaxKeyLen))
	}
	r.message.Key, r.message.Headers = []byte(key), f.table("headers")
	copies, err := exchanges.CopiesOf(r.message.Headers)
	if err != nil {
		f.refuse(f.v.get("headers"), "headers", "want lists of routing keys in CC and BCC")
	}
	r.message.Extra = copies.Keys
	const want = "a list of the queues that get the message, or [] for none"
	switch v := f.take("queues"); {
	case v == nil:
		f.missing("queues", want)
	case v.kind != array:
		f.reject(v, "queues", "want "+want)
	default:
		r.queues = slices.Compact(slices.Sorted(slices.Values(f.tags(v, "queues"))))
	}
	if !f.bad {
		p.with = p.with || given
		p.d.routes = append(p.d.routes, r)
	}
}

// CheckRoutes verifies the expected routes in after, the state as it is once d is applied. The error
// is an [Errors]. What the broker has made for a link, a session or a client is left out, so that the
// result does not depend on who is connected.
func (d *Definitions) CheckRoutes(after *meta.State, rules clusterpolicy.Rules) error {
	var wrong problems
	for vhost, routes := range d.routesByVHost {
		v := routesIn(after, vhost, rules)
		for _, r := range routes {
			if problem := r.verify(v); problem != nil {
				wrong.add(problem)
			}
		}
	}
	return wrong.err()
}

// routesIn compiles the routes of a vhost to the queues that files can define. It returns nil if there is
// no such vhost.
func routesIn(s *meta.State, vhost string, rules clusterpolicy.Rules) *routing.VHost {
	if s.VHost(vhost) == nil {
		return nil
	}
	t := topology{
		exchanges: slices.DeleteFunc(slices.Collect(s.ExchangesIn(vhost)), func(x *meta.Exchange) bool { return federation.IsOwn(x.Arguments) }),
		bindings:  slices.Collect(s.BindingsIn(vhost)),
		policies:  clusterpolicy.Of(s, vhost).Under(rules),
	}
	for q := range s.QueuesIn(vhost) {
		if !ownQueue(q) {
			t.queues = append(t.queues, q)
		}
	}
	return t.compile(vhost)
}

// routesByVHost visits the routes of each vhost, in the order of the files.
func (d *Definitions) routesByVHost(visit func(vhost string, routes []*route) bool) {
	var order []string
	groups := make(map[string][]*route)
	for i := range d.routes {
		r := &d.routes[i]
		if groups[r.vhost] == nil {
			order = append(order, r.vhost)
		}
		groups[r.vhost] = append(groups[r.vhost], r)
	}
	for _, vhost := range order {
		if !visit(vhost, groups[vhost]) {
			return
		}
	}
}

// topology is what decides the routes in one vhost.
type topology struct {
	exchanges []*meta.Exchange
	queues    []*meta.Queue
	bindings  []*meta.Binding
	policies  *clusterpolicy.Set
}

// compile builds what the broker routes by. It has no stores, so a delayed message goes on at once.
// The builder refuses only the bindings of what was left out, and what routes nothing in the
// broker either.
func (t *topology) compile(vhost string) *routing.VHost {
	b := routing.NewBuilder()
	b.PutVHost(&meta.VHost{Name: vhost})
	for _, x := range t.exchanges {
		effective := t.policies.ForExchange(x.Name, x.Type)
		alternate, ok := effective.Get("alternate-exchange")
		if typ := exchanges.Lookup(x.Type); typ != nil && typ.New(x.Arguments).Basis() == exchanges.ByChance {
			// A verdict must not depend on chance, so every possible choice counts.
			toAll := *x
			toAll.Type = exchanges.Fanout
			x = &toAll
		}
		_ = b.PutExchange(x)
		_ = b.SetAlternate(vhost, x.Name, alternate.Text, ok)
	}
	for _, q := range t.queues {
		_ = b.PutQueue(q, nil)
	}
	for _, binding := range t.bindings {
		_ = b.PutBinding(*binding)
	}
	return b.Commit().VHost(vhost)
}

// verify returns how the route differs in v, or nil. v is nil if the vhost does not exist.
func (r *route) verify(v *routing.VHost) *Problem {
	switch {
	case v == nil:
		return r.problem(".vhost", quote(r.vhost), "there is no such vhost")
	case v.Exchange(r.exchange) == nil:
		return r.problem(".exchange", quote(r.exchange), "there is no such exchange")
	}
	reached := r.reached(v)
	var differences []string
	if missed := without(r.queues, reached); len(missed) > 0 {
		differences = append(differences, "does not reach "+listed(missed))
	}
	if surplus := without(reached, r.queues); len(surplus) > 0 {
		differences = append(differences, "reaches "+listed(surplus)+", which is not expected")
	}
	if len(differences) == 0 {
		return nil
	}
	text := fmt.Sprintf("a message to %s with the key %s %s", quote(r.exchange), quote(string(r.message.Key)), strings.Join(differences, ", and "))
	if way := r.way(v); len(way) > 1 {
		text += "; it passes the exchanges " + listed(way)
	}
	return r.problem("", "", text)
}

// reached names the queues that get the message, sorted.
func (r *route) reached(v *routing.VHost) (names []string) {
	queues, _ := v.RouteMessage(nil, v.Exchange(r.exchange), &r.message)
	for _, q := range queues {
		names = append(names, q.Def.Name)
	}
	slices.Sort(names)
	return names
}

// way names the exchanges that the message passes.
func (r *route) way(v *routing.VHost) (names []string) {
	stops, _ := v.Explain(v.Exchange(r.exchange), &r.message)
	for _, stop := range stops {
		names = append(names, stop.Exchange.Def.Name)
	}
	return names
}

func (r *route) problem(field, value, text string) *Problem {
	return &Problem{Position: r.position(), Field: r.path() + field, Value: value, Text: text}
}

// without returns the names that are not in sorted.
func without(names, sorted []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, found := slices.BinarySearch(sorted, name)
		return found
	})
}

// listed quotes the first names, and counts the others.
func listed(names []string) string {
	const most = 10
	var shown []string
	for _, name := range names[:min(most, len(names))] {
		shown = append(shown, quote(name))
	}
	if more := len(names) - most; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(shown, ", "), more)
	}
	return strings.Join(shown, ", ")
}
