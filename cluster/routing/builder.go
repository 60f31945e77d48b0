package routing

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/tidwall/btree"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/exchange/pmap"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Errors of a Builder. They indicate inconsistent metadata, and the failed change is skipped.
var (
	// ErrMissing means that a change refers to a vhost, exchange or queue that does not exist.
	ErrMissing = errors.New("routing: missing entity")
	// ErrUnknownType means that an exchange has a type that this node does not know.
	ErrUnknownType = errors.New("routing: unknown exchange type")
)

// Builder compiles changes of the metadata into snapshots. It is not safe for concurrent use.
// Entities must be put in dependency order: a vhost before its contents, both ends of a binding
// before the binding. Deletions cascade, so deleting the dependents as well is optional, in any
// order.
type Builder struct {
	// Node is this node's ID; the queues that it leads are local. Set it before the first PutQueue.
	Node string
	// Topics must be set before the first PutVHost.
	Topics convert.TopicRules
	// ShortOfKeys, which may be nil, answers Queue.ShortOfKeys. Set it before the first PutQueue.
	ShortOfKeys func(vhost string) bool

	vhosts pmap.Strings[*VHost]
	last   *Snapshot
	dirty  bool
	nextID uint64
	// Values that are in no snapshot yet. They are changed in place until Commit freezes them.
	freshVHosts    []*VHost
	freshExchanges []*Exchange
}

// NewBuilder returns a builder without vhosts.
func NewBuilder() *Builder { return &Builder{last: nothing} }

// binding is one binding as the builder keeps track of it. It is in the out set of its source and
// in the list of its destination.
type binding struct {
	from           *exchangeNode
	to             exchange.Destination
	key, arguments string
	prev, next     *binding // in the destination's list
}

func (b *binding) compiled() exchange.Binding {
	c := exchange.Binding{Key: b.key, To: b.to}
	if b.arguments != "" {
		c.Arguments = []byte(b.arguments)
	}
	return c
}

// bindingSet holds the bindings of one source. A map would store their keys a second time.
// It is an interface, so that the packages that import this one do not compile the tree again.
type bindingSet interface {
	Get(*binding) (*binding, bool)
	Set(*binding) (*binding, bool)
	Delete(*binding) (*binding, bool)
	Scan(func(*binding) bool)
	Clear()
}

func newBindingSet() bindingSet {
	return btree.NewBTreeGOptions(func(a, b *binding) bool {
		if x, y := a.to.ID(), b.to.ID(); x != y {
			return x < y
		}
		return a.key < b.key || a.key == b.key && a.arguments < b.arguments
	}, btree.Options{NoLocks: true})
}

func (b *Builder) newID() uint64 {
	b.nextID++
	return b.nextID
}

// Commit returns a snapshot of everything so far: the previous one if nothing changed.
func (b *Builder) Commit() *Snapshot {
	if !b.dirty {
		return b.last
	}
	for i, v := range b.freshVHosts {
		v.fresh = false
		b.freshVHosts[i] = nil
	}
	for i, x := range b.freshExchanges {
		x.fresh = false
		b.freshExchanges[i] = nil
	}
	b.freshVHosts, b.freshExchanges = b.freshVHosts[:0], b.freshExchanges[:0]
	b.last, b.dirty = &Snapshot{vhosts: b.vhosts}, false
	return b.last
}

// PutVHost adds a vhost, or changes the definition of one.
func (b *Builder) PutVHost(def *meta.VHost) {
	if v := b.vhost(def.Name); v != nil {
		v.Def = def
		return
	}
	x := &meta.Exchange{VHost: def.Name, Type: exchange.Direct, Durable: true}
	typ := exchange.Lookup(exchange.Direct)
	v := &VHost{
		Def:      def,
		standard: &Exchange{Def: x, typ: typ, table: typ.New(nil), node: &exchangeNode{id: b.newID(), out: newBindingSet()}},
		fresh:    true,

		topics: b.Topics,
	}
	b.freshVHosts = append(b.freshVHosts, v)
	b.vhosts, b.dirty = b.vhosts.With(def.Name, v), true
}

// DeleteVHost removes a vhost and its contents.
func (b *Builder) DeleteVHost(name string) {
	if b.look(name) != nil {
		b.vhosts, b.dirty = b.vhosts.Without(name), true
	}
}

// look returns the vhost to be read only, nil if it does not exist.
func (b *Builder) look(name string) *VHost {
	v, _ := b.vhosts.Get(name)
	return v
}

// vhost returns the vhost to be changed, nil if it does not exist. Call it only when something does
// change.
func (b *Builder) vhost(name string) *VHost {
	v := b.look(name)
	if v == nil {
		return nil
	}
	if !v.fresh {
		c := *v
		c.fresh = true
		v = &c
		b.freshVHosts = append(b.freshVHosts, v)
		b.vhosts, b.dirty = b.vhosts.With(name, v), true
	}
	return v
}

// exchange returns the exchange of v to be changed, nil if it does not exist. v must be fresh. The
// default exchange is never changed.
func (b *Builder) exchange(v *VHost, name string) *Exchange {
	x, ok := v.exchanges.Get(name)
	if !ok {
		return nil
	}
	if !x.fresh {
		c := *x
		c.cache, c.fresh = newCache(c.typ), true
		x = &c
		b.freshExchanges = append(b.freshExchanges, x)
		v.exchanges = v.exchanges.With(name, x)
	}
	return x
}

// PutExchange adds or updates an exchange. An update keeps the bindings and the result of
// SetAlternate, unless the type changes.
func (b *Builder) PutExchange(def *meta.Exchange) error {
	if b.look(def.VHost) == nil || def.Name == "" {
		return fmt.Errorf("%w: vhost %q of exchange %q", ErrMissing, def.VHost, def.Name)
	}
	typ := exchange.Lookup(def.Type)
	if typ == nil {
		return fmt.Errorf("%w: %q of exchange %q in vhost %q", ErrUnknownType, def.Type, def.Name, def.VHost)
	}
	v := b.vhost(def.VHost)
	if x := v.Exchange(def.Name); x != nil && x.typ != typ {
		b.DeleteExchange(def.VHost, def.Name)
	}
	x := b.exchange(v, def.Name)
	if x == nil {
		node := &exchangeNode{id: b.newID(), name: def.Name, out: newBindingSet()}
		node.traffic.name = def.Name
		x = &Exchange{typ: typ, table: typ.New(def.Arguments), node: node, cache: newCache(typ), fresh: true, topics: b.Topics}
		b.freshExchanges = append(b.freshExchanges, x)
		v.exchanges = v.exchanges.With(def.Name, x)
	}
	if typ.ReadsArguments && x.Def != nil && !bytes.Equal(x.Def.Arguments, def.Arguments) {
		x.table = typ.New(def.Arguments)
		for bind := range x.node.out.Scan {
			x.bind(bind.compiled())
		}
	}
	x.Def = def
	x.chooseAlternate()
	return nil
}

// SetAlternate sets the alternate exchange that a policy provides, or clears it if ok is false. The
// exchange's own argument takes precedence. The default exchange cannot have one.
func (b *Builder) SetAlternate(vhost, name, alternate string, ok bool) error {
	v := b.look(vhost)
	if v == nil || name == "" || v.Exchange(name) == nil {
		return fmt.Errorf("%w: exchange %q in vhost %q", ErrMissing, name, vhost)
	}
	policy := alternative{alternate, true}
	if !ok {
		policy = alternative{}
	}
	if v.Exchange(name).policy == policy {
		return nil
	}
	x := b.exchange(b.vhost(vhost), name)
	x.policy = policy
	x.chooseAlternate()
	return nil
}

// chooseAlternate resolves the alternate exchange from argument and policy.
func (x *Exchange) chooseAlternate() {
	if x.alternate, x.hasAlternate = alternate(x.Def.Arguments); !x.hasAlternate {
		x.alternate, x.hasAlternate = x.policy.name, x.policy.ok
	}
}

// alternate returns the argument alternate-exchange. Arguments were validated at the declare, so
// unreadable ones count as missing.
func alternate(arguments []byte) (name string, ok bool) {
	_ = wire.WalkTable(arguments, func(field []byte, v wire.RawValue) bool {
		if string(field) == "alternate-exchange" && v.Kind == wire.KindString {
			name, ok = string(v.Data), true
		}
		return !ok
	})
	return name, ok
}

// DeleteExchange removes an exchange and all bindings from and to it.
func (b *Builder) DeleteExchange(vhost, name string) {
	v := b.look(vhost)
	if v == nil {
		return
	}
	x, ok := v.exchanges.Get(name)
	if !ok {
		return
	}
	v = b.vhost(vhost)
	for bind := range x.node.out.Scan {
		unlink(bind)
	}
	x.node.out.Clear()
	x.node.traffic.Retire()
	for x.node.in != nil {
		b.unbind(v, x.node.in)
	}
	v.exchanges = v.exchanges.Without(name)
}

// PutQueue adds a queue, or updates the one with the same ID and keeps its bindings. If def is the
// store or sequencer of an exchange, the exchange must exist, and deleting it removes the queue.
func (b *Builder) PutQueue(def *meta.Queue, h queue.Handle) error {
	v := b.look(def.VHost)
	if v == nil {
		return fmt.Errorf("%w: vhost %q of queue %q", ErrMissing, def.VHost, def.Name)
	}
	if def.Role() == meta.RoleMQTTStore {
		return nil // nothing is routed to it
	}
	if name, ok := def.StoreOf(); ok {
		return b.putOwn(v, name, def, h)
	}
	old := v.Queue(def.Name)
	if old != nil && old.Def == def && old.Handle == h {
		return nil
	}
	if old != nil && old.Def.ID != def.ID {
		b.DeleteQueue(def.VHost, def.Name)
		old = nil
	}
	v = b.vhost(def.VHost)
	q := &Queue{Def: def, Handle: h, local: def.Leader == b.Node}
	if q.DropsRepetitions() {
		q.short = b.ShortOfKeys
	}
	if old == nil {
		q.id, q.Inflow = b.newID(), new(Inflow)
	} else {
		q.id, q.in, q.Inflow = old.id, old.in, old.Inflow
		for bind := q.in; bind != nil; bind = bind.next {
			x := b.exchange(v, bind.from.name)
			x.unbind(bind.compiled())
		}
		// Add them back only after removing all: a table keeps the first destination value it sees.
		for bind := q.in; bind != nil; bind = bind.next {
			bind.to = q
			x := b.exchange(v, bind.from.name)
			x.bind(bind.compiled())
		}
	}
	v.queues = v.queues.With(def.Name, q)
	return nil
}

// putOwn gives an exchange its store or sequencer.
func (b *Builder) putOwn(v *VHost, exchange string, def *meta.Queue, h queue.Handle) error {
	old, ok := v.exchanges.Get(exchange)
	if !ok {
		return fmt.Errorf("%w: exchange %q of queue %q in vhost %q", ErrMissing, exchange, def.Name, def.VHost)
	}
	was := old.store
	if def.Role() == meta.RoleDeduplication {
		was = old.sequencer
	}
	if was != nil && was.Def == def && was.Handle == h {
		return nil
	}
	x := b.exchange(b.vhost(def.VHost), exchange)
	q := &Queue{Def: def, Handle: h, local: def.Leader == b.Node, past: def.Role() == meta.RoleHistory, id: b.newID()}
	if def.Role() == meta.RoleDeduplication {
		x.sequencer, q.short = q, b.ShortOfKeys
	} else {
		q.store = !q.past
		x.store = q
	}
	return nil
}

// SetMarks replaces the marks of a queue at once, in all snapshots, if the queue exists.
func (b *Builder) SetMarks(def *meta.Queue, m Marks) {
	if v := b.look(def.VHost); v != nil {
		if q := v.Queue(def.Name); q != nil {
			q.marks.Store(uint32(m))
		}
	}
}

// DeleteQueue removes a queue and its bindings.
func (b *Builder) DeleteQueue(vhost, name string) {
	v := b.look(vhost)
	if v == nil {
		return
	}
	q := v.Queue(name)
	if q == nil {
		return
	}
	v = b.vhost(vhost)
	for q.in != nil {
		b.unbind(v, q.in)
	}
	v.queues = v.queues.Without(name)
}

// PutBinding adds a binding unless it exists.
func (b *Builder) PutBinding(def meta.Binding) error {
	v := b.look(def.VHost)
	var to exchange.Destination
	if v != nil {
		to = v.destination(def)
	}
	if to == nil {
		return fmt.Errorf("%w: destination %q of a binding in vhost %q", ErrMissing, def.Destination, def.VHost)
	}
	x, ok := v.exchanges.Get(def.Source)
	if !ok {
		return fmt.Errorf("%w: source %q of a binding in vhost %q", ErrMissing, def.Source, def.VHost)
	}
	bind := &binding{from: x.node, to: to, key: def.RoutingKey, arguments: string(wire.Canonical(def.Arguments))}
	if _, ok := x.node.out.Get(bind); ok {
		return nil
	}
	x = b.exchange(b.vhost(def.VHost), def.Source)
	x.node.out.Set(bind)
	head := inList(to)
	if bind.next = *head; bind.next != nil {
		bind.next.prev = bind
	}
	*head = bind
	x.bind(bind.compiled())
	return nil
}

// DeleteBinding removes a binding if it exists.
func (b *Builder) DeleteBinding(def meta.Binding) {
	v := b.look(def.VHost)
	if v == nil {
		return
	}
	x, to := v.Exchange(def.Source), v.destination(def)
	if x == nil || to == nil {
		return
	}
	like := &binding{to: to, key: def.RoutingKey, arguments: string(wire.Canonical(def.Arguments))}
	if bind, ok := x.node.out.Get(like); ok {
		b.unbind(b.vhost(def.VHost), bind)
	}
}

// destination returns what the binding leads to, nil if it is not there.
func (v *VHost) destination(def meta.Binding) exchange.Destination {
	if def.DestinationKind == meta.ToQueue {
		if q := v.Queue(def.Destination); q != nil {
			return q
		}
		return nil
	}
	if x, ok := v.exchanges.Get(def.Destination); ok {
		return x.node
	}
	return nil
}

// unbind takes bind out of its source and its destination.
func (b *Builder) unbind(v *VHost, bind *binding) {
	x := b.exchange(v, bind.from.name)
	x.unbind(bind.compiled())
	bind.from.out.Delete(bind)
	unlink(bind)
}

// unlink takes bind out of the list of its destination.
func unlink(bind *binding) {
	if bind.next != nil {
		bind.next.prev = bind.prev
	}
	if bind.prev != nil {
		bind.prev.next = bind.next
	} else {
		*inList(bind.to) = bind.next
	}
	bind.prev, bind.next = nil, nil
}

// inList returns the head of the list of bindings that lead to d.
func inList(d exchange.Destination) **binding {
	if q, ok := d.(*Queue); ok {
		return &q.in
	}
	return &d.(*exchangeNode).in
}
