package cluster

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/recent"
)

// declarers remembers which applications on this node declare an object with other arguments than
// it has. A redeclare with the present ones does not touch it. No lock is taken under the tables'.
type declarers struct {
	former  recent.Table[declarerKey, formerUse]
	refused recent.Table[declarerKey, refusedUse]
}

// declarerKey tells apart the applications that declare an object, across their connections.
type declarerKey struct {
	resource
	id                                uint64 // see argumentOwner.id
	arguments                         uint64 // a hash of the former ones; 0 for a refusal
	user, host, protocol, application string
}

// Declarer is an application that has declared an object with other arguments than it has.
type Declarer struct {
	recent.Series
	User, Host, Protocol string
	Name                 string // of its last connection
}

// watchedConnections is how many of an application's latest connections count for
// FormerDeclarer.Connected.
const watchedConnections = 16

type formerUse struct {
	Declarer
	connections [watchedConnections]uint64 // IDs, the latest first
}

type refusedUse struct {
	Declarer
	arguments []byte // those of the declaration that can be altered
}

// declarer describes who acts through a, without its series.
func (a *Access) declarer(o *argumentOwner) (declarerKey, Declarer) {
	by := a.actor()
	d := Declarer{User: by.User, Host: recent.Host(by.Address), Protocol: by.Protocol}
	key := declarerKey{resource: o.resource, id: o.id(a.State()), user: d.User, host: d.Host, protocol: d.Protocol}
	if a.client != nil {
		key.application, d.Name = a.client.Application()
	}
	return key, d
}

// redeclareQueue checks the declare s of a queue that exists.
func (a *Access) redeclareQueue(q *meta.Queue, s *QueueSpec) error {
	former, err := checkQueueEquivalence(q, s, a.conn)
	switch {
	case err != nil:
		a.noteRefused(queueAsOwner(q), s.Arguments, func(altered []byte) error {
			next := *q
			next.Arguments, next.Former = altered, nil
			_, err := checkQueueEquivalence(&next, s, a.conn)
			return err
		})
	case former != present:
		a.noteFormer(queueAsOwner(q), former)
	}
	return err
}

// redeclareExchange checks the declare s of an exchange that exists.
func (a *Access) redeclareExchange(x *meta.Exchange, s *ExchangeSpec) error {
	former, err := checkExchangeEquivalence(x, s)
	switch {
	case err != nil:
		a.noteRefused(exchangeAsOwner(x), s.Arguments, func(altered []byte) error {
			next := *x
			next.Arguments, next.Former = altered, nil
			_, err := checkExchangeEquivalence(&next, s)
			return err
		})
	case former != present:
		a.noteFormer(exchangeAsOwner(x), former)
	}
	return err
}

// noteFormer records a declare with the former arguments of o that have this index.
func (a *Access) noteFormer(o *argumentOwner, index int) {
	key, d := a.declarer(o)
	key.arguments = xxhash.Sum64(o.former[index])
	a.broker.declarers.former.Update(key, func(use formerUse) formerUse {
		d.Series = use.With(time.Now(), sinceEver(use.Series))
		use.Declarer = d
		if id := a.conn.id; id != 0 && !slices.Contains(use.connections[:], id) {
			copy(use.connections[1:], use.connections[:])
			use.connections[0] = id
		}
		return use
	})
}

// sinceEver returns a gap with which s never ends once it has begun.
func sinceEver(s recent.Series) time.Duration {
	if s.Count == 0 {
		return 0
	}
	return math.MaxInt64
}

const (
	// maxOffered bounds the bytes of the arguments that are remembered of a refusal.
	maxOffered = 1 << 10
	// refusalGap is the time without a refusal that ends a series.
	refusalGap = 10 * time.Minute
)

// noteRefused records that a client's declare of o was refused, if an alteration would mend that.
// retry checks the declare against other arguments.
func (a *Access) noteRefused(o *argumentOwner, declared wire.Table, retry func(altered []byte) error) {
	if a.client == nil {
		return // an operator reads the error
	}
	declared = slices.DeleteFunc(slices.Clone(declared), func(f wire.Field) bool { return !o.compares(f.Name, true) })
	encoded := declared.Encode()
	if len(encoded) > maxOffered {
		return
	}
	spec := o.specFor(declared)
	altered, _, err := o.altered(a.State(), spec.applyTo(o.table()))
	if err != nil || retry(altered) != nil {
		return
	}
	key, d := a.declarer(o)
	a.broker.declarers.refused.Update(key, func(use refusedUse) refusedUse {
		d.Series = use.With(time.Now(), refusalGap)
		return refusedUse{d, encoded}
	})
}

// compares reports whether an alteration must follow a declaration in the named argument, which
// the declaration has if declared is set.
func (o *argumentOwner) compares(name string, declared bool) bool {
	if o.queue == nil {
		return name == alternateExchange
	}
	if name == argConsumerTimeout && !declared {
		return false // a redeclare may leave it out
	}
	rule := policy.QueueArgument(name)
	return rule != nil && rule.AppliesTo(o.queue.Type) && policy.Alterable(name)
}

// specFor returns the least alteration that gives o the alterable arguments of a declaration.
func (o *argumentOwner) specFor(declared wire.Table) AlterSpec {
	spec := AlterSpec{Name: o.name, Exchange: o.queue == nil}
	for _, name := range differences(o.table(), declared) {
		switch v, set := declared.Get(name); {
		case !o.compares(name, set):
		case set:
			spec.Set = append(spec.Set, wire.Field{Name: name, Value: v.ByValue()})
		default:
			spec.Remove = append(spec.Remove, name)
		}
	}
	return spec
}

// FormerDeclarer is an application whose declarations were accepted for their former arguments.
type FormerDeclarer struct {
	Declarer
	Arguments []byte
	Connected bool // one of those connections is still open
}

// FormerArguments returns the former arguments of a queue or an exchange, and the applications on
// this node that have declared them. The error is a 404.
func (b *Broker) FormerArguments(vhost, name string, exchange bool) (former [][]byte, list []FormerDeclarer, _ error) {
	s, r := b.State(), resourceOf(vhost, name, exchange)
	o := findArgumentOwner(s, r)
	if o == nil {
		return nil, nil, errNotFound(r)
	}
	if len(o.former) == 0 {
		return nil, nil, nil
	}
	byHash := make(map[uint64][]byte, len(o.former))
	for _, f := range o.former {
		byHash[xxhash.Sum64(f)] = f
	}
	open := b.usage.connections(func(a *Access) bool { return a.vhost == vhost })
	for key, use := range b.declarers.former.All {
		if arguments, accepted := byHash[key.arguments]; accepted && key.resource == r && key.id == o.id(s) {
			connected := slices.ContainsFunc(use.connections[:], func(id uint64) bool { return open[id] })
			list = append(list, FormerDeclarer{use.Declarer, arguments, connected})
		}
	}
	return o.former, list, nil
}

// RefusedDeclarer is an application whose declarations get a 406 that an alteration would end.
type RefusedDeclarer struct {
	Declarer
	VHost  string
	Remedy AlterSpec
}

// Object names what d declares, such as "queue 'orders'".
func (d *RefusedDeclarer) Object() string {
	return fmt.Sprintf("%s '%s'", resourceOf("", "", d.Remedy.Exchange).kind, d.Remedy.Name)
}

// RefusedDeclarers returns those of this node that were refused lately and still would be, the latest
// first.
func (b *Broker) RefusedDeclarers() (list []RefusedDeclarer) {
	uses := map[declarerKey]refusedUse{}
	for key, use := range b.declarers.refused.All {
		if time.Since(use.Last) < refusalGap {
			uses[key] = use
		}
	}
	s := b.State()
	for key, use := range uses {
		o := findArgumentOwner(s, key.resource)
		if o == nil || o.id(s) != key.id {
			continue
		}
		declared, _ := wire.ParseTable(use.arguments) // noteRefused has encoded them
		if !o.wouldAccept(declared) {
			list = append(list, RefusedDeclarer{use.Declarer, key.vhost, o.specFor(declared)})
		}
	}
	slices.SortFunc(list, func(x, y RefusedDeclarer) int { return y.Last.Compare(x.Last) })
	return list
}

// wouldAccept reports whether the alterable arguments of a declaration are present or former ones of o.
func (o *argumentOwner) wouldAccept(declared wire.Table) bool {
	return slices.ContainsFunc(append([][]byte{o.arguments}, o.former...), func(arguments []byte) bool {
		with := *o
		with.arguments = arguments
		spec := with.specFor(declared)
		return len(spec.Set)+len(spec.Remove) == 0
	})
}
