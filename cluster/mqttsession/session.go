// Package mqttsession builds MQTT's persistent sessions, shared subscriptions and permissions from
// the operations of package cluster. The MQTT front end and the admin API call it. It has no state.
//
// A persistent session is a queue whose bindings are its subscriptions, with RabbitMQ's names and
// arguments. RabbitMQ gives a session a second queue for QoS 0; here only imported sessions have
// that one.
package mqttsession

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Access adds the operations of MQTT to a cluster.Access.
type Access struct{ *cluster.Access }

// Of returns a with the operations of MQTT.
func Of(a *cluster.Access) Access { return Access{a} }

const (
	argExpires             = "x-expires"
	argSubscriptionOptions = "x-mqtt-subscription-opts"
	argFilter              = "x-mqtt-filter" // if the binding's key does not tell it

	// MaxClientID is the longest client id of a persistent session, in bytes.
	MaxClientID = block.MaxNameLen - len(meta.SessionPrefix+"qos1")
	// maxExpires is the greatest x-expires. A session with a longer interval never expires.
	maxExpires = 10 * 365 * 24 * time.Hour
	// sharedExpiry is how long a shared queue outlasts members that could not delete it.
	sharedExpiry = time.Minute
)

// Session is a persistent session as one state of the metadata has it.
type Session struct {
	ClientID string
	Queues   [2]*meta.Queue // by QoS; one may be nil
	state    *meta.State
}

// Subscription is a subscription of a persistent session.
type Subscription struct {
	Filter  string // with the prefix of a shared subscription
	Options wiremqtt.Options
	ID      uint32
}

// Find returns the persistent session of a client, or nil.
func Find(s *meta.State, vhost, clientID string) *Session {
	queues := [...]*meta.Queue{s.Queue(vhost, meta.SessionQueue(clientID, 0)), s.Queue(vhost, meta.SessionQueue(clientID, 1))}
	if queues[0] == nil && queues[1] == nil {
		return nil
	}
	return &Session{clientID, queues, s}
}

// ByQueue returns the session whose Queue has this name, or nil.
func ByQueue(s *meta.State, vhost, queue string) *Session {
	if q := s.Queue(vhost, queue); q != nil && s.HoldsSession(q) {
		return Find(s, vhost, q.SessionOf())
	}
	return nil
}

// Queue returns the session's main queue.
func (m *Session) Queue() *meta.Queue { return cmp.Or(m.Queues[1], m.Queues[0]) }

// Expiry returns how long the session outlasts a connection, 0 for ever.
func (m *Session) Expiry() time.Duration {
	args, _ := wire.ParseTable(m.Queue().Arguments) // checked at the declare
	v, _ := args.Get(argExpires)
	return time.Duration(v.ByValue().Int) * time.Millisecond
}

// Subscriptions yields the bindings that stand for valid filters. A filter may occur twice after an
// interrupted change of its options.
func (m *Session) Subscriptions(yield func(Subscription, cluster.BindingSpec) bool) {
	for qos, q := range m.Queues {
		if q == nil {
			continue
		}
		for b := range m.state.BindingsTo(q.VHost, meta.ToQueue, q.Name) {
			spec := cluster.BindingSpec{Source: b.Source, Destination: q.Name, RoutingKey: b.RoutingKey}
			spec.Arguments, _ = wire.ParseTable(b.Arguments) // checked at the bind
			s := subscriptionOf(&spec, wiremqtt.Options(qos))
			if _, _, valid := wiremqtt.SplitFilter(s.Filter); valid && !yield(s, spec) {
				return
			}
		}
	}
}

var keyToFilter = strings.NewReplacer(".", "/", "*", "+")

func subscriptionOf(b *cluster.BindingSpec, qos wiremqtt.Options) Subscription {
	filter, _ := b.Arguments.Get(argFilter)
	s := Subscription{Filter: cmp.Or(filter.Str, keyToFilter.Replace(b.RoutingKey)), Options: qos}
	if options, ok := b.Arguments.Get(argSubscriptionOptions); ok {
		get := func(name string, highest int64) int64 {
			v, _ := options.Table.Get(name)
			return max(0, min(v.ByValue().Int, highest))
		}
		s.ID = uint32(get("id", 1<<28-1))
		s.Options = wiremqtt.Options(get("qos", 2) | get("no-local", 1)<<2 | get("retain-as-published", 1)<<3 | get("retain-handling", 2)<<4)
	}
	return s
}

// Binding returns the binding that stores s. That of a shared subscription only records the
// membership: its key is the name of the shared queue.
func (s Subscription) Binding(exchange, queue string) cluster.BindingSpec {
	b := cluster.BindingSpec{Source: exchange, Destination: queue, RoutingKey: convert.BindingKey(s.Filter)}
	if group, filter, _ := wiremqtt.SplitFilter(s.Filter); group != "" {
		b.RoutingKey = SharedQueue(group, filter)
	}
	if keyToFilter.Replace(b.RoutingKey) != s.Filter {
		b.Arguments = wire.Table{{Name: argFilter, Value: wire.String(s.Filter)}}
	}
	if s.Options == 1 && s.ID == 0 {
		return b
	}
	options := wire.Table{
		{Name: "id", Value: wire.Int64(int64(s.ID))},
		{Name: "no-local", Value: wire.Bool(s.Options.Has(wiremqtt.NoLocal))},
		{Name: "qos", Value: wire.Int64(int64(s.Options.QoS()))},
		{Name: "retain-as-published", Value: wire.Bool(s.Options.Has(wiremqtt.RetainAsPublished))},
		{Name: "retain-handling", Value: wire.Int64(int64(s.Options >> 4))},
	}
	if s.ID == 0 {
		options = options[1:]
	}
	b.Arguments = append(b.Arguments, wire.Field{Name: argSubscriptionOptions, Value: wire.TableValue(options)})
	return b
}

// MQTTSession is Find. With current it first catches up with the cluster, and otherwise
// it does not block. The error is 541.
func (a Access) MQTTSession(clientID string, current bool) (*Session, error) {
	if current {
		if err := a.CatchUp(meta.SessionQueue(clientID, 1)); err != nil {
			return nil, err
		}
	}
	return Find(a.State(), a.VHost(), clientID), nil
}

// withExpiry sets x-expires.
func withExpiry(args wire.Table, expiry time.Duration) wire.Table {
	args = slices.DeleteFunc(args, func(f wire.Field) bool { return f.Name == argExpires })
	if expiry > maxExpires {
		return args
	}
	return append(args, wire.Field{Name: argExpires, Value: wire.Int64(expiry.Milliseconds())})
}

// declareForMQTT returns a queue, which it creates if needed. A device may reconnect any number of
// times before it acknowledges, so the queue has no delivery limit.
func (a Access) declareForMQTT(name string, expiry time.Duration) (*meta.Queue, error) {
	args := wire.Table{{Name: "x-queue-type", Value: wire.String(meta.TypeQuorum)}, {Name: "x-delivery-limit", Value: wire.Int64(-1)}}
	return a.EnsureQueue(cluster.QueueSpec{Name: name, Durable: true, Arguments: withExpiry(args, expiry)})
}

// DeclareMQTTSession returns the queue of a session. expiry, which is positive, applies to a new
// one. Errors are those of DeclareQueue.
func (a Access) DeclareMQTTSession(clientID string, expiry time.Duration) (*meta.Queue, error) {
	return a.declareForMQTT(meta.SessionQueue(clientID, 1), expiry)
}

// SetMQTTExpiry changes the expiry of a queue from DeclareMQTTSession, unless that is deleted.
func (a Access) SetMQTTExpiry(queue uint64, expiry time.Duration) error {
	q := a.State().QueueByID(queue)
	if q == nil {
		return nil
	}
	args, _ := wire.ParseTable(q.Arguments) // checked at the declare
	if v, set := args.Get(argExpires); v.ByValue().Int == expiry.Milliseconds() || !set && expiry > maxExpires {
		return nil
	}
	return a.SetArguments(q, withExpiry(args, expiry))
}

// SetMQTTBinding adds or removes a binding to a queue of MQTT. The caller has checked the
// permissions on exchange and topic, whose key may differ from the binding's.
func (a Access) SetMQTTBinding(s cluster.BindingSpec, bound bool) error {
	if err := a.CheckQueue(auth.Write, s.Destination); err != nil {
		return err
	}
	if bound {
		return a.Unchecked().BindQueue(s)
	}
	return a.Unchecked().UnbindQueue(s)
}

// DeleteMQTTSession deletes a session, which ends its connection. Errors are those of DeleteQueue.
func (a Access) DeleteMQTTSession(m *Session) error { return a.deleteSession(m, nil) }

// EndMQTTSession is DeleteMQTTSession, but fails with 406 if another connection has resumed m.
func (a Access) EndMQTTSession(m *Session) error {
	if err := a.Discard(m.Queue(), true); err != nil {
		return err
	}
	return a.deleteSession(m, m.Queue())
}

// deleteSession deletes m, except for a queue that is already gone.
func (a Access) deleteSession(m *Session, gone *meta.Queue) error {
	for _, q := range m.Queues {
		if q == nil || q == gone {
			continue
		}
		if err := a.Discard(q, false); err != nil {
			return err
		}
	}
	for _, b := range m.Subscriptions {
		a.LeaveSharedQueue(b.RoutingKey)
	}
	return nil
}

// SharedQueue returns the name of the queue of a shared subscription.
func SharedQueue(group, filter string) string {
	name := meta.SharedPrefix + group + "/" + filter
	if len(name) > block.MaxNameLen || cluster.CleanName(name) != name {
		return fmt.Sprintf("%s%x", meta.SharedPrefix, sha256.Sum256([]byte(name)))
	}
	return name
}

// DeclareSharedQueue creates a SharedQueue if needed. Errors are those of DeclareQueue.
func (a Access) DeclareSharedQueue(name string) error {
	_, err := a.declareForMQTT(name, sharedExpiry)
	return err
}

// LeaveSharedQueue deletes a SharedQueue if no member is left. It ignores other names.
func (a Access) LeaveSharedQueue(name string) {
	q := a.State().Queue(a.VHost(), name)
	if q == nil || q.Role() != meta.RoleShared {
		return
	}
	if s, err := a.Handle(q).Status(); err == nil && s.Consumers == 0 && !a.State().SharedBySession(q) {
		_ = a.Discard(q, true) // otherwise it has a new member, or expires
	}
}
