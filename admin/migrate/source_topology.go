package migrate

import (
	"context"
	"maps"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Place is a queue or an exchange.
type Place struct {
	VHost, Name string
	Exchange    bool
}

// Traits describe a Place.
type Traits struct {
	RoutesAs string // the type of an exchange
	Fleeting bool   // it may go without a command
}

// Route is a binding, or the way from an exchange to its alternate exchange.
type Route struct {
	From, To       Place
	Key, Arguments string
	Alternate      bool
}

// Topology is the part of a survey that decides where messages go, in the chosen vhosts and without
// the objects of migrations and trials.
type Topology struct {
	Places  map[Place]Traits
	Routes  map[Route]bool
	Clients []*adminv1.MigrationClient // only at RabbitMQ
}

// Topology surveys RabbitMQ.
func (src *Source) Topology(ctx context.Context) (*Topology, error) {
	api := src.management()
	defer api.close()
	v, err := api.survey(ctx)
	if err != nil {
		return nil, err
	}
	return v.topology(&src.spec, v.alternate), nil
}

// TopologyHere surveys this cluster.
func (src *Source) TopologyHere(ctx context.Context, s *Service) (*Topology, error) {
	v, err := s.surveyHere(ctx, &src.spec)
	if err != nil {
		return nil, err
	}
	return v.topology(&src.spec, func(n name) (string, bool) {
		if routes := s.broker.Routes(n.VHost); routes != nil && routes.Exchange(n.Name) != nil {
			return routes.Exchange(n.Name).Alternate()
		}
		return "", false
	}), nil
}

// Topology returns what RabbitMQ had when the import was planned.
func (i *Import) Topology() *Topology {
	return i.plan.there.topology(i.plan.spec, i.plan.there.alternate)
}

// Wanted returns the part of Topology that should carry over. It lacks private queues, and what
// was declared between the export and the survey.
func (i *Import) Wanted() *Topology {
	places, routes := make(map[Place]bool), make(map[[4]string]bool)
	for _, e := range i.plan.entries["exchanges"] {
		places[Place{e.VHost, e.Name, true}] = true
	}
	for _, e := range i.plan.entries["queues"] {
		q := i.plan.there.queues[e.name]
		places[Place{e.VHost, e.Name, false}] = q != nil && !q.private()
	}
	for _, e := range i.plan.entries["bindings"] {
		routes[[4]string{e.VHost, e.Source, e.Destination, e.Key}] = true
	}
	t := i.Topology()
	maps.DeleteFunc(t.Places, func(p Place, _ Traits) bool { return !places[p] })
	maps.DeleteFunc(t.Routes, func(r Route, _ bool) bool {
		exported := r.Alternate || routes[[4]string{r.From.VHost, r.From.Name, r.To.Name, r.Key}]
		return !exported || !places[r.To]
	})
	return t
}

// alternate returns the alternate exchange of an exchange of RabbitMQ, of its own ones too.
func (v *survey) alternate(n name) (string, bool) {
	o := v.resolve(n, policy.Exchange, v.exchanges[n].Arguments, v.rules.live[object{n, true}])
	if to := o.settings.AlternateExchange; to != nil {
		return *to, true
	}
	return "", false
}

func (v *survey) topology(sp *spec, alternate func(name) (string, bool)) *Topology {
	t := &Topology{Places: make(map[Place]Traits), Routes: make(map[Route]bool)}
	for n, q := range v.queues {
		if sp.chosen(n.VHost) && !q.standIn() {
			t.Places[Place{n.VHost, n.Name, false}] = Traits{Fleeting: q.fleeting()}
		}
	}
	for n, x := range v.exchanges {
		if !sp.chosen(n.VHost) || n.Name == "" {
			continue
		}
		at, kind := Place{n.VHost, n.Name, true}, x.Type
		if inner, _ := x.Arguments.Get(exchange.DelayedTypeArgument); kind == exchange.Delayed {
			kind = inner.Str
		}
		t.Places[at] = Traits{RoutesAs: kind, Fleeting: x.AutoDelete}
		if to, ok := alternate(n); ok {
			t.Routes[Route{From: at, To: Place{n.VHost, to, true}, Alternate: true}] = true
		}
	}
	for _, b := range v.bindings {
		if sp.chosen(b.vhost) && b.source != "" && !isOwn(b.destination) {
			t.Routes[Route{From: Place{b.vhost, b.source, true}, To: Place{b.vhost, b.destination, b.toExchange},
				Key: b.key, Arguments: definitions.SortedJSON(b.arguments)}] = true
		}
	}
	for _, c := range v.clients {
		if sp.chosen(c.GetVhost()) {
			t.Clients = append(t.Clients, c)
		}
	}
	return t
}
