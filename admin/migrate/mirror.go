package migrate

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

const (
	// standInLease is the x-expires of a stand-in, which removes it if the migration cannot.
	standInLease = 10 * time.Minute
	// copyRetry is the pause before a refused declaration is tried again.
	copyRetry = 15 * time.Second
	// maxSeen keeps the encoding of seen within one metadata command.
	maxSeen = 250_000
)

// objectID is a hash that identifies a queue, an exchange or a binding at both brokers. Its lowest
// bit is 0.
type objectID uint64

func idOf(parts ...string) objectID {
	h := fnv.New64a()
	fmt.Fprintf(h, "%q", parts)
	return objectID(h.Sum64() &^ 1)
}

func queueID(n name) objectID    { return idOf("queue", n.VHost, n.Name) }
func exchangeID(n name) objectID { return idOf("exchange", n.VHost, n.Name) }

// seen holds the objects that are not new. One of them that only one broker has was deleted at the
// other, and is not copied again. The value is true for objects that this cluster had for its own
// purposes before the migration.
type seen map[objectID]bool

func (s seen) encode() []byte {
	b := []byte{0} // an empty part would leave the stored one unchanged
	for _, id := range slices.Sorted(maps.Keys(s))[:min(len(s), maxSeen)] {
		if s[id] {
			id |= 1
		}
		b = binary.BigEndian.AppendUint64(b, uint64(id))
	}
	return b
}

func decodeSeen(b []byte) seen {
	s := seen{}
	for ; len(b) > 8; b = b[8:] {
		id := objectID(binary.BigEndian.Uint64(b[1:]))
		s[id&^1] = id&1 != 0
	}
	return s
}

// begin adds what this cluster has in vhosts that have just been imported.
func (s seen) begin(v [2]*survey, imported func(vhost string) bool) {
	remote := v[there].objects(imported)
	for id := range v[here].objects(imported) {
		_, shared := remote[id]
		s[id] = !shared
	}
}

// objects returns the ids of what can be mirrored in some vhosts, with the bindings among them. A
// stand-in and its bindings have the ids of the original.
func (v *survey) objects(in func(vhost string) bool) map[objectID]*binding {
	all := make(map[objectID]*binding)
	for n := range v.queues {
		if in(n.VHost) {
			all[queueID(n)] = nil
		}
	}
	for n := range v.exchanges {
		if in(n.VHost) {
			all[exchangeID(n)] = nil
		}
	}
	for _, b := range v.bindings {
		if in(b.vhost) && mirrored(b.source) {
			if v.queues[name{b.vhost, b.destination}] == nil {
				b.destination = strings.TrimPrefix(b.destination, ownPrefix)
			}
			all[idOf(b.vhost, b.source, b.destination, b.key, fmt.Sprint(b.toExchange), definitions.SortedJSON(b.arguments))] = &b
		}
	}
	return all
}

// forgetTransient makes the bindings of transient exchanges and queues count as new. RabbitMQ loses
// them in a restart, and a consumer that has moved does not bind there again.
func (r *runner) forgetTransient() {
	v := r.surveys[there]
	if v == nil {
		return
	}
	transient := func(vhost, exchange string) bool {
		x := v.exchanges[name{vhost, exchange}]
		return x != nil && !x.Durable
	}
	for id, b := range v.objects(r.spec.chosen) {
		if b == nil {
			continue
		}
		q := v.queues[name{b.vhost, b.destination}]
		if transient(b.vhost, b.source) || b.toExchange && transient(b.vhost, b.destination) || !b.toExchange && q != nil && !q.Durable {
			delete(r.seen, id)
		}
	}
}

// mirrored reports whether an exchange carries the messages of applications through bindings.
func mirrored(exchange string) bool {
	return exchange != "" && !isOwn(exchange) && !strings.HasPrefix(exchange, "amq.rabbitmq.")
}

// failure is a declaration that a broker has refused.
type failure struct {
	text string
	at   time.Time
}

// mirroring is one pass that copies new objects to the other broker.
type mirroring struct {
	*runner
	objects  [2]map[objectID]*binding
	next     seen
	failures map[objectID]failure
	created  map[objectID]bool // in this pass
	orphans  map[name]bool
}

// mirror makes one pass, and reports whether it has declared anything.
func (r *runner) mirror(ctx context.Context) bool {
	m := &mirroring{runner: r, next: seen{}, failures: make(map[objectID]failure), created: make(map[objectID]bool),
		orphans: make(map[name]bool)}
	m.objects = [2]map[objectID]*binding{r.surveys[there].objects(r.spec.chosen), r.surveys[here].objects(r.spec.chosen)}
	for _, from := range sides {
		for id := range m.objects[from] {
			if own, old := r.seen[id]; old || m.has(from.other(), id) {
				m.next[id] = own && !m.has(there, id)
			}
		}
	}
	for n := range r.surveys[here].queues {
		if !r.seen.fromRabbit(object{name: n}) {
			m.next[nativeID(n)] = false
		}
	}
	for _, from := range sides {
		for n := range r.surveys[from].exchanges {
			if _, old := m.next[exchangeID(n)]; !old && r.spec.chosen(n.VHost) && mirrored(n.Name) {
				m.copyExchange(ctx, from, n)
			}
		}
		m.copyQueues(ctx, from)
		if from == there && !r.spec.Back {
			m.copySettings(ctx) // before bindings bring messages
		}
		m.copyBindings(ctx, from)
	}
	r.seen, r.failures, r.orphans = m.next, m.failures, m.orphans
	return len(m.created) > 0
}

func (m *mirroring) has(at side, id objectID) bool {
	_, ok := m.objects[at][id]
	return ok || m.created[id]
}

// declare sends a method. An object whose declaration fails counts as new in the next pass.
func (m *mirroring) declare(ctx context.Context, at side, id objectID, kind string, n name, method wire.Method) bool {
	f := m.runner.failures[id]
	if time.Since(f.at) > copyRetry {
		_, err := m.pool.call(ctx, connKey{side: at, vhost: n.VHost}, method)
		if err == nil {
			m.next[id], m.created[id] = false, true
			return true
		}
		f = failure{fmt.Sprintf("%s %s cannot be declared at %s: %v", kind, n, at, err), time.Now()}
	}
	m.failures[id] = f
	delete(m.next, id)
	return false
}

// copyExchange reports whether the other broker has the exchange afterwards.
func (m *mirroring) copyExchange(ctx context.Context, from side, n name) bool {
	x, id := m.surveys[from].exchanges[n], exchangeID(n)
	_, failed := m.failures[id]
	return m.has(from.other(), id) || x != nil && !failed && m.declare(ctx, from.other(), id, "exchange", n, x)
}

func (m *mirroring) copyQueues(ctx context.Context, from side) {
	to, bound := from.other(), make(map[name]bool)
	for _, b := range m.objects[from] {
		if b != nil && !b.toExchange {
			bound[name{b.vhost, b.destination}] = true
		}
	}
	for n, q := range m.surveys[from].queues {
		switch other := m.surveys[to].queues[n]; {
		case !m.spec.chosen(n.VHost):
		case q.standIn():
			// A stand-in for replies can be younger than the survey of its original, so it gets
			// a second pass. After an error, the next pass or the lease deletes it.
			if m.orphans[n] = other == nil || !other.private(); m.orphans[n] && m.runner.orphans[n] {
				_, _ = m.pool.call(ctx, connKey{side: from, vhost: n.VHost}, &wire.QueueDelete{Queue: q.Queue})
			}
		case other != nil:
			if from == there && other.expires && !other.standIn() {
				// The queue must keep its bindings here while it is in use there. A queue that
				// does not answer does not expire either.
				_, _ = m.pool.count(ctx, connKey{side: here, vhost: n.VHost}, other)
			}
		case q.private():
			if declare := standInFor(n.Name, to); bound[n] && declare != nil {
				m.declare(ctx, to, queueID(n), "a stand-in for queue", n, declare)
			}
		case m.needed(ctx, from, n, q):
			m.copyQueue(ctx, to, n, q)
		}
	}
}

// standInFor returns the declaration of a stand-in, or nil if its name would be too long. RabbitMQ 4
// deprecates transient queues, but here a durable one would refuse messages while its node is down.
func standInFor(queue string, at side) *wire.QueueDeclare {
	if len(ownPrefix+queue) > block.MaxNameLen {
		return nil
	}
	return &wire.QueueDeclare{Queue: ownPrefix + queue, Durable: at == there, Arguments: wire.Table{
		{Name: "x-queue-type", Value: wire.String(meta.TypeClassic)}, {Name: "x-expires", Value: wire.Int64(standInLease.Milliseconds())}}}
}

// needed reports whether a queue that only one broker has must be declared at the other.
func (m *mirroring) needed(ctx context.Context, at side, n name, q *queueInfo) bool {
	switch own, old := m.next[queueID(n)]; {
	case own:
		return false
	case !old, m.spec.ending() && at == m.spec.leaving() && q.messages > 0:
		return true
	case !q.fleeting(), q.consumers == 0, m.pairs[n].busy():
		return false
	}
	// The other queue went away by itself, but this one still has a consumer to serve.
	now, err := m.pool.count(ctx, connKey{side: at, vhost: n.VHost}, q)
	return err == nil && now.consumers > 0
}

func (m *mirroring) copyQueue(ctx context.Context, to side, n name, q *queueInfo) {
	if _, old := m.next[queueID(n)]; !old && to == there {
		m.next[nativeID(n)] = false
	}
	if q.stream() && to == there && m.spec.Phase == aborting { // what an earlier one has got is gone with it
		if err := m.pairs[n].startOver(ctx); err != nil {
			m.failures[queueID(n)] = failure{text: fmt.Sprintf("stream %s cannot be copied from its start: %v", n, err)}
			delete(m.next, queueID(n))
			return
		}
	}
	declare := q.QueueDeclare
	if to == there {
		taken := m.translate(n, q)
		declare.Durable, declare.Arguments = taken.Durable, stored(taken.Arguments)
	}
	if m.declare(ctx, to, queueID(n), "queue", n, &declare) && to == here && m.spec.Quorum == quorumAll && q.convertible() {
		if err := m.makeQuorum(ctx, n); err != nil {
			m.log.Warn("a migrated queue stays a classic queue", "vhost", n.VHost, "queue", n.Name, "error", err)
		}
	}
}

// translate returns a queue as RabbitMQ takes it. During an abort it also records what RabbitMQ
// would refuse, because the queue may be younger than the plan.
func (m *mirroring) translate(n name, q *queueInfo) meta.Queue {
	taken, lacks := m.target(m.surveys[there]).Queue(meta.Queue{VHost: n.VHost, Name: n.Name, Type: q.kind,
		Durable: q.Durable, AutoDelete: q.AutoDelete, Arguments: q.Arguments.Encode(), NamedQuorum: q.namedQuorum})
	for _, l := range lacks {
		if l.Refused && m.spec.Phase == aborting {
			m.losses.add(text(fmt.Sprintf("%s %s: queue %s", l.Feature, l.Outcome, n)), true)
		}
	}
	return taken
}

func (m *mirroring) copyBindings(ctx context.Context, from side) {
	to := from.other()
	for id, b := range m.objects[from] {
		if b == nil || m.has(to, id) {
			continue
		}
		_, old := m.next[id]
		source, n := name{b.vhost, b.source}, name{b.vhost, b.destination}
		var bind wire.Method
		switch q, other := m.surveys[from].queues[n], m.surveys[to].queues[n]; {
		case b.toExchange:
			if !old && m.copyExchange(ctx, from, n) {
				bind = &wire.ExchangeBind{Destination: b.destination, Source: b.source, RoutingKey: b.key, Arguments: b.arguments}
			}
		case q == nil || !m.has(to, queueID(n)):
		case other != nil && other.down && !old: // the binding stays new until the queue is back
		case q.standIn(): // the original has lost this binding; the next pass repeats a failed unbind
			_, _ = m.pool.call(ctx, connKey{side: from, vhost: b.vhost},
				&wire.QueueUnbind{Queue: q.Queue, Exchange: b.source, RoutingKey: b.key, Arguments: b.arguments})
		case other != nil && (other.private() || q.private() != other.standIn()): // unrelated queues of one name
		case q.private():
			bind = &wire.QueueBind{Queue: ownPrefix + n.Name, Exchange: b.source, RoutingKey: b.key, Arguments: b.arguments}
		case !old || m.created[queueID(n)]:
			bind = &wire.QueueBind{Queue: n.Name, Exchange: b.source, RoutingKey: b.key, Arguments: b.arguments}
		}
		if bind != nil && m.copyExchange(ctx, from, source) {
			m.declare(ctx, to, id, "the binding from '"+b.source+"' to", n, bind)
		}
	}
}

// without returns a copy of t without the named fields.
func without(t wire.Table, names ...string) wire.Table {
	return slices.DeleteFunc(slices.Clone(t), func(f wire.Field) bool { return slices.Contains(names, f.Name) })
}
