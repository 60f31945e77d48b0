package definitions

import (
	"fmt"
	"strings"
	"sync"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/federation"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/frontend/shovel"
)

// AlivenessQueue is left behind by the aliveness test of the HTTP API, as by that of RabbitMQ 3.
const AlivenessQueue = "aliveness-test"

// made tells what the broker has made for a link, a session or a connected client. No file lists
// these objects, so their absence from one says nothing, and a prune spares them. It also spares both
// ends of their bindings, which would take them along. Only the deletion of a vhost takes all.
//
// What an export omits needs no entry here: the broker's own exchanges, stores and parameters, and
// exclusive and server-named queues. A queue that a client has named itself, and a super stream, are
// an application's topology, which a file can define.
type made struct {
	s       *meta.State
	d       *Definitions
	leftOut func(item) bool

	find func() // fills the maps at the first need, because most plans delete nothing
	// spared holds entities of s. The value is a queue or exchange that is bound to the key, if that
	// is the only reason, and otherwise nil.
	spared map[meta.Entity]meta.Entity
}

// madeByBroker returns what a prune by d spares. leftOut reports whether the prune would otherwise
// delete an object of d's vhosts. It is asked about vhosts, shovels and federated queues, because a
// link that goes needs nothing any more.
func madeByBroker(s *meta.State, d *Definitions, leftOut func(item) bool) *made {
	m := &made{s: s, d: d, leftOut: leftOut, spared: map[meta.Entity]meta.Entity{}}
	m.find = sync.OnceFunc(m.findTopology)
	return m
}

// maxSparedWarnings bounds the result of SparedWarnings.
const maxSparedWarnings = 10

// SparedWarnings names the exchanges of s that a prune by d leaves only because of what is bound to
// them. Nothing else would tell why they stay.
func (d *Definitions) SparedWarnings(s *meta.State) (list []*Problem) {
	listed := map[string]bool{}
	for _, k := range []Kind{VHosts, Parameters, Exchanges, Queues} {
		for _, i := range d.items[k] {
			listed[join(string(k), i.id())] = true
		}
	}
	m := madeByBroker(s, d, func(i item) bool { return d.prunes(s, i) && !listed[join(string(i.kind()), i.id())] })
	for x := range s.Exchanges() {
		i := &exchange{Exchange: *x}
		if x.BuiltIn() || !m.covers(x.VHost) || !m.leftOut(i) || m.dropsVHost(x.VHost) {
			continue
		}
		if !m.has(i) || m.spared[x] == nil {
			continue
		}
		list = append(list, &Problem{Field: string(Exchanges), Value: quote(x.Name), Text: fmt.Sprintf(
			"is not pruned, because a link, a session or a connected client uses it through %s", describe(itemOf(m.spared[x])))})
		if len(list) == maxSparedWarnings {
			break
		}
	}
	return list
}

// has reports whether a prune must spare i, which is an object of the state.
func (m *made) has(i item) bool {
	if i.in() == meta.ParkingVHost {
		return true
	}
	switch i := i.(type) {
	case *vhost:
		return i.Name == meta.ParkingVHost
	case *user:
		return ofMigration(i.Name)
	case *permission:
		return ofMigration(i.User)
	case *policy:
		return ofMigration(i.Name)
	case *exchange:
		return m.spares(&i.Exchange)
	case *queue:
		return m.spares(&i.Queue)
	case *binding:
		return ofMigration(i.RoutingKey) || m.spares(&i.Binding)
	}
	return false
}

func (m *made) spares(e meta.Entity) bool {
	m.find()
	_, ok := m.spared[m.s.Namesake(e)]
	return ok
}

func ofMigration(name string) bool { return strings.HasPrefix(name, MigrationPrefix) }

// ownQueue reports whether the name or the arguments of q show that the broker has made it. All its
// bindings then belong to the same link, session or client.
func ownQueue(q *meta.Queue) bool {
	switch {
	case !q.Lasts(meta.ThroughExport): // exclusive, or named by the server
	case q.Role() == meta.RoleSession, q.Role() == meta.RoleShared:
	case strings.HasPrefix(q.Name, meta.StompPrefix):
	case shovel.IsBacklog(q), federation.IsOwn(q.Arguments):
	case ofMigration(q.Name), q.Name == AlivenessQueue:
	default:
		return false
	}
	return true
}

func (m *made) findTopology() {
	ending := m.findShovels()
	for v := range m.s.VHosts() {
		for q, sources := range federation.UpstreamQueues(m.s, v.Name) {
			if m.goes(&queue{Queue: *q}) {
				continue
			}
			for _, source := range sources {
				m.spare(source)
			}
		}
		if m.covers(v.Name) {
			m.findMarked(v.Name, ending)
		}
	}
}

// findShovels spares what the shovels declare that exist after the change. It returns what the others
// have declared, with the former definitions of those that change.
func (m *made) findShovels() (ending map[meta.Entity]bool) {
	ending = map[meta.Entity]bool{}
	dialer, inFile := &link.Dialer{DefaultVHost: m.d.defaultVHost}, map[string]bool{}
	for _, i := range m.d.items[Parameters] {
		if p := i.(*parameter); p.Component == shovel.Component {
			inFile[p.id()] = true
			m.spare(shovel.Topology(m.s, dialer, &p.Parameter)...)
		}
	}
	for stored := range m.s.Parameters() {
		if stored.Component != shovel.Component || stored.VHost == "" {
			continue
		}
		p, declared := &parameter{Parameter: *stored}, shovel.Topology(m.s, dialer, stored)
		if !inFile[p.id()] && (!m.goes(p) || shovel.Concealed(m.s, stored)) {
			m.spare(declared...)
			continue
		}
		for _, e := range declared {
			ending[e] = true
		}
	}
	return ending
}

// findMarked spares what a name or an argument marks in one vhost.
func (m *made) findMarked(vhost string, ending map[meta.Entity]bool) {
	for q := range m.s.QueuesIn(vhost) {
		if !ownQueue(q) {
			continue
		}
		m.spare(q)
		if x := federation.SourceOf(m.s, q); x != nil {
			m.spareEnd(x, q)
		}
		for b := range m.s.BindingsTo(vhost, meta.ToQueue, q.Name) {
			if ending[b] {
				m.spared[b] = nil // its shovel removes it, so the exchange is free to go
			} else {
				m.spare(b)
			}
		}
	}
	for x := range m.s.ExchangesIn(vhost) {
		if !federation.IsOwn(x.Arguments) && !ofMigration(x.Name) {
			continue
		}
		m.spare(x)
		for b := range m.s.BindingsTo(vhost, meta.ToExchange, x.Name) {
			m.spare(b)
		}
		for b := range m.s.BindingsFrom(vhost, x.Name) {
			m.spared[b] = nil // that of a migration may stay for good, and must not keep its queue
		}
	}
}

// spare adds entities of the state, and the ends of those that are bindings.
func (m *made) spare(list ...meta.Entity) {
	for _, e := range list {
		m.spared[e] = nil
		b, ok := e.(*meta.Binding)
		if !ok {
			continue
		}
		var source, destination meta.Entity = m.s.Exchange(b.VHost, b.Source), m.s.Queue(b.VHost, b.Destination)
		if b.DestinationKind == meta.ToExchange {
			destination = m.s.Exchange(b.VHost, b.Destination)
		}
		m.spareEnd(source, destination)
		m.spareEnd(destination, source)
	}
}

func (m *made) spareEnd(end, other meta.Entity) {
	if _, ok := m.spared[end]; !ok {
		m.spared[end] = other
	}
}

// covers reports whether the definitions say what a vhost has.
func (m *made) covers(vhost string) bool { return m.d.VHost == "" || m.d.VHost == vhost }

// goes reports whether the prune deletes i, alone or with its vhost.
func (m *made) goes(i item) bool {
	return m.covers(i.in()) && (m.leftOut(i) || m.dropsVHost(i.in()))
}

func (m *made) dropsVHost(name string) bool {
	return m.d.VHost == "" && m.leftOut(&vhost{VHost: meta.VHost{Name: name}})
}
