package shovel

import (
	"cmp"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
)

// Topology returns the queues, exchanges and bindings of s that the shovel p declares. Hosts are not
// compared, because any name may lead to this cluster. It reads only the defaults of d.
func Topology(s *meta.State, d *link.Dialer, p *meta.Parameter) (list []meta.Entity) {
	def, err := parse(p.Value, d.Predeclared)
	if err != nil {
		return nil // it does not run
	}
	for _, e := range []*end{&def.source, &def.destination} {
		reads := ""
		if e == &def.source {
			reads = cmp.Or(e.Queue, def.backlogIn(s, p))
		}
		for _, u := range e.uris {
			for _, declared := range e.topology(d.VHostOf(u), reads) {
				if found := s.Namesake(declared); found != nil {
					list = append(list, found)
				}
			}
		}
	}
	return list
}

// Backlog returns the name of the queue that is deleted with the parameter p, or "" if p is no shovel
// that has one.
func Backlog(s *meta.State, p *meta.Parameter) string {
	if p.Component != Component || !p.Enabled() {
		return ""
	}
	def, err := parse(p.Value, false)
	if err != nil {
		return "" // it does not run
	}
	return def.backlogIn(s, p)
}

// backlogIn returns the name of the backlog queue of p, or "" if it needs none.
func (d *definition) backlogIn(s *meta.State, p *meta.Parameter) string {
	if !d.private() {
		return ""
	}
	return d.backlogOf(p, s.LastingID())
}

// topology names what e declares in a vhost. reads is the queue of a source, and otherwise "".
func (e *end) topology(vhost, reads string) (list []meta.Entity) {
	bind := func(source string, kind meta.DestinationKind, destination, key string, arguments wire.Table) {
		list = append(list, &meta.Binding{VHost: vhost, Source: source, DestinationKind: kind, Destination: destination,
			RoutingKey: key, Arguments: arguments.Encode()})
	}
	if name := cmp.Or(e.Queue, reads); name != "" && (e.Queue == "" || !e.predeclared) {
		list = append(list, &meta.Queue{VHost: vhost, Name: name})
	}
	if reads != "" && e.hasExchange {
		bind(e.Exchange, meta.ToQueue, reads, e.Key, nil)
	}
	for _, m := range e.declarations {
		switch m := m.(type) {
		case *wire.QueueDeclare:
			if !m.Passive {
				list = append(list, &meta.Queue{VHost: vhost, Name: m.Queue})
			}
		case *wire.ExchangeDeclare:
			if !m.Passive {
				list = append(list, &meta.Exchange{VHost: vhost, Name: m.Exchange})
			}
		case *wire.QueueBind:
			bind(m.Exchange, meta.ToQueue, cmp.Or(m.Queue, reads), m.RoutingKey, m.Arguments)
		case *wire.ExchangeBind:
			bind(m.Source, meta.ToExchange, m.Destination, m.RoutingKey, m.Arguments)
		}
	}
	return list
}

// Declared returns the chosen shovels of state that are enabled, the queues and exchanges of their
// Topology, and all bindings to those.
func Declared(links *link.Supervisor, state *meta.State, chosen func(*meta.Parameter) bool) map[meta.Entity]bool {
	found := map[meta.Entity]bool{}
	add := func(entity meta.Entity, vhost string, kind meta.DestinationKind, name string) {
		found[entity] = true
		for b := range state.BindingsTo(vhost, kind, name) {
			found[b] = true
		}
	}
	for p := range state.Parameters() {
		if p.Component != Component || !p.Enabled() || !chosen(p) {
			continue
		}
		found[p] = true
		for _, entity := range Topology(state, &links.Dialer, p) {
			switch e := entity.(type) {
			case *meta.Queue:
				add(e, e.VHost, meta.ToQueue, e.Name)
			case *meta.Exchange:
				add(e, e.VHost, meta.ToExchange, e.Name)
			}
		}
	}
	return found
}
