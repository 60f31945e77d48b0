package cluster

import (
	"fmt"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
)

// RouteStop is an exchange that a message passes through, with its bindings.
type RouteStop struct {
	routing.Stop
	Type      string
	Bindings  []RouteBinding // up to MaxRouteBindings
	NBindings int            // total, including those not listed
	// Alternate names the alternate exchange, if any, even if it is not used. AlternateOrigin names
	// the argument or policy that sets it.
	Alternate, AlternateOrigin string
}

// MaxRouteBindings bounds the bindings of a RouteStop.
const MaxRouteBindings = 1000

// RouteBinding reports whether a binding matches a message.
type RouteBinding struct {
	*meta.Binding
	Matched bool
	Why     string // an explanation for the operator
}

// ExplainRoute returns the exchanges that a message would pass through and the queues that would
// receive it. It returns 404 if the exchange does not exist.
func (a *Access) ExplainRoute(name, key string, headers wire.Table) (stops []RouteStop, queues []string, err error) {
	v := a.Routes()
	r := resource{kindExchange, CleanName(name), a.vhost}
	if v == nil {
		return nil, nil, &meta.NameError{Err: meta.ErrNoVHost, Name: a.vhost}
	}
	x := v.Exchange(r.name)
	if x == nil {
		return nil, nil, errNotFound(r)
	}
	m := exchange.Message{Key: []byte(key), Headers: headers.Encode()}
	way, found := v.Explain(x, &m)
	s := a.broker.State()
	for _, stop := range way {
		stops = append(stops, a.explainStop(s, stop, &m))
	}
	for _, q := range found {
		queues = append(queues, q.Def.Name)
	}
	return stops, queues, nil
}

func (a *Access) explainStop(s *meta.State, stop routing.Stop, m *exchange.Message) RouteStop {
	x := stop.Exchange
	out := RouteStop{Stop: stop, Type: x.Type()}
	if x.Def.Name == "" { // every queue is bound to the default exchange by its name
		out.Bindings = []RouteBinding{{
			Binding: &meta.Binding{VHost: a.vhost, Destination: string(m.Key), RoutingKey: string(m.Key)},
			Matched: len(stop.Queues) > 0,
			Why:     fmt.Sprintf("there is no queue '%s'", m.Key),
		}}
		out.NBindings = 1
		if len(stop.Queues) > 0 {
			out.Bindings[0].Why = "the routing key is the name of the queue"
		}
		return out
	}
	if name, ok := x.Alternate(); ok {
		out.Alternate, out.AlternateOrigin = name, "argument"
		args, _ := wire.ParseTable(x.Def.Arguments)
		if _, own := args.Get(alternateExchange); !own {
			_, effective := a.broker.EffectiveSettings(nil, x.Def)
			out.AlternateOrigin = "policy " + effective.Policy
		}
	}
	leads := make(map[string]bool, len(stop.Queues)+len(stop.Exchanges))
	for _, q := range stop.Queues {
		leads[kindQueue+q.Def.Name] = true
	}
	for _, name := range stop.Exchanges {
		leads[kindExchange+name] = true
	}
	for binding := range s.BindingsFrom(a.vhost, x.Def.Name) {
		out.NBindings++
		if len(out.Bindings) >= MaxRouteBindings {
			continue
		}
		to := destination(binding)
		verdict := explainBinding(x, binding, m, leads[to.kind+to.name], stop.Delayed)
		if second := a.broker.SecondKey(binding); second != "" && !verdict.Matched {
			verdict = explainBinding(x, &meta.Binding{RoutingKey: second}, m, false, stop.Delayed)
			verdict.Binding = binding
		}
		out.Bindings = append(out.Bindings, verdict)
	}
	for _, binding := range x.TapBindings() {
		if out.NBindings++; len(out.Bindings) < MaxRouteBindings {
			out.Bindings = append(out.Bindings, explainFilter(binding, m, leads[kindQueue+binding.Destination]))
		}
	}
	return out
}

// explainFilter is explainBinding for clean MQTT sessions, whatever the type of their exchange.
func explainFilter(b *meta.Binding, m *exchange.Message, leads bool) RouteBinding {
	only := exchange.Lookup(exchange.Topic).New(nil).With(exchange.Binding{Key: b.RoutingKey, To: probeDestination{}})
	matched := leads && len(only.Match(nil, m)) > 0
	return RouteBinding{b, matched, reason(exchange.Topic, b, m, matched) + " of clean MQTT sessions"}
}

// probeDestination is the only destination of a table that tells whether one binding matches.
type probeDestination struct{}

func (probeDestination) ID() uint64 { return 1 }

func (probeDestination) Identity() string { return "" }

func (probeDestination) Local() bool { return true }

func explainBinding(x *routing.Exchange, b *meta.Binding, m *exchange.Message, leads, delayed bool) RouteBinding {
	out := RouteBinding{Binding: b}
	t := exchange.TypeOf(x.Def.Type, x.Def.Arguments)
	if t == nil {
		out.Why = fmt.Sprintf("this node does not know the exchange type '%s'", x.Def.Type)
		return out
	}
	if delayed {
		out.Why = "considered when the delay is over"
		return out
	}
	switch t.Name {
	case exchange.Direct, exchange.Fanout, exchange.Topic, exchange.Headers, exchange.JMSTopic:
		only := t.New(x.Def.Arguments).With(exchange.Binding{Key: b.RoutingKey, Arguments: b.Arguments, To: probeDestination{}})
		out.Matched = len(only.Match(nil, m)) > 0
		out.Why = reason(t.Name, b, m, out.Matched)
	default:
		out.Matched = leads
		out.Why = "not chosen: the exchange chooses one of its bindings"
		if leads {
			out.Why = "chosen by the exchange"
		}
	}
	return out
}

// namedMismatches bounds the headers in the reason for one binding.
const namedMismatches = 5

// reason says why a binding matches or not.
func reason(kind string, b *meta.Binding, m *exchange.Message, matched bool) string {
	not := "is not"
	if matched {
		not = "is"
	}
	switch kind {
	case exchange.Direct:
		return fmt.Sprintf("the routing key '%s' %s the binding key", m.Key, not)
	case exchange.Topic:
		verb := "does not match"
		if matched {
			verb = "matches"
		}
		return fmt.Sprintf("the routing key '%s' %s the pattern '%s'", m.Key, verb, b.RoutingKey)
	case exchange.JMSTopic:
		return fmt.Sprintf("the selector %s true of the headers", not)
	case exchange.Headers:
		args, _ := wire.ParseTable(b.Arguments)
		mode := "all"
		if v, ok := args.Get("x-match"); ok {
			mode = v.Str
		}
		if matched {
			return fmt.Sprintf("the headers match the arguments (x-match: %s)", mode)
		}
		why := fmt.Sprintf("the headers do not match the arguments (x-match: %s)", mode)
		list := exchange.Mismatches(b.Arguments, m.Headers)
		for _, miss := range list[:min(len(list), namedMismatches)] {
			why += "; " + miss.String()
		}
		return why
	}
	return "a fanout exchange takes every binding"
}
