package cluster

import (
	"bytes"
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
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
)

// A persistent MQTT session is a queue whose bindings are its subscriptions, with RabbitMQ's names
// and arguments. RabbitMQ gives a session a second queue for QoS 0; here only imported sessions
// have that one.
const (
	SessionPrefix = meta.SessionPrefix
	sharedPrefix  = meta.SharedPrefix

	argExpires             = "x-expires"
	argSubscriptionOptions = "x-mqtt-subscription-opts"
	argFilter              = "x-mqtt-filter" // if the binding's key does not tell it

	// MaxSessionClientID is the longest client id of a persistent session, in bytes.
	MaxSessionClientID = block.MaxNameLen - len(SessionPrefix+"qos1")
	// maxExpires is the greatest x-expires. A session with a longer interval never expires.
	maxExpires = 10 * 365 * 24 * time.Hour
	// sharedExpiry is how long a shared queue outlasts members that could not delete it.
	sharedExpiry = time.Minute
)

// MQTTSession is a persistent session as one state of the metadata has it.
type MQTTSession struct {
	ClientID string
	Queues   [2]*meta.Queue // by QoS; one may be nil
	state    *meta.State
}

// MQTTSubscription is a subscription of a persistent session.
type MQTTSubscription struct {
	Filter  string // with the prefix of a shared subscription
	Options wiremqtt.Options
	ID      uint32
}

// FindMQTTSession returns the persistent session of a client, or nil.
func FindMQTTSession(s *meta.State, vhost, clientID string) *MQTTSession {
	queues := [...]*meta.Queue{s.Queue(vhost, meta.SessionQueue(clientID, 0)), s.Queue(vhost, meta.SessionQueue(clientID, 1))}
	if queues[0] == nil && queues[1] == nil {
		return nil
	}
	return &MQTTSession{clientID, queues, s}
}

// MQTTSessionOf returns the session whose Queue has this name, or nil.
func MQTTSessionOf(s *meta.State, vhost, queue string) *MQTTSession {
	if q := s.Queue(vhost, queue); q != nil && q.Role() == meta.RoleSession {
		if m := FindMQTTSession(s, vhost, q.SessionOf()); m != nil && m.Queue().Name == queue {
			return m
		}
	}
	return nil
}

// Queue returns the session's main queue.
func (m *MQTTSession) Queue() *meta.Queue { return cmp.Or(m.Queues[1], m.Queues[0]) }

// Expiry returns how long the session outlasts a connection, 0 for ever.
func (m *MQTTSession) Expiry() time.Duration {
	args, _ := wire.ParseTable(m.Queue().Arguments) // checked at the declare
	v, _ := args.Get(argExpires)
	return time.Duration(v.ByValue().Int) * time.Millisecond
}

// Subscriptions yields the bindings that stand for valid filters. A filter may occur twice after an
// interrupted change of its options.
func (m *MQTTSession) Subscriptions(yield func(MQTTSubscription, BindingSpec) bool) {
	for qos, q := range m.Queues {
		if q == nil {
			continue
		}
		for b := range m.state.BindingsTo(q.VHost, meta.ToQueue, q.Name) {
			spec := BindingSpec{Source: b.Source, Destination: q.Name, RoutingKey: b.RoutingKey}
			spec.Arguments, _ = wire.ParseTable(b.Arguments) // checked at the bind
			s := subscriptionOf(&spec, wiremqtt.Options(qos))
			if _, _, valid := wiremqtt.SplitFilter(s.Filter); valid && !yield(s, spec) {
				return
			}
		}
	}
}

var keyToFilter = strings.NewReplacer(".", "/", "*", "+")

func subscriptionOf(b *BindingSpec, qos wiremqtt.Options) MQTTSubscription {
	filter, _ := b.Arguments.Get(argFilter)
	s := MQTTSubscription{Filter: cmp.Or(filter.Str, keyToFilter.Replace(b.RoutingKey)), Options: qos}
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
func (s MQTTSubscription) Binding(exchange, queue string) BindingSpec {
	b := BindingSpec{Source: exchange, Destination: queue, RoutingKey: convert.BindingKey(s.Filter)}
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

// MQTTSession is FindMQTTSession. With current it first catches up with the cluster, and otherwise
// it does not block. The error is 541.
func (a *Access) MQTTSession(clientID string, current bool) (*MQTTSession, error) {
	if current {
		if err := a.broker.finder.catchUp(resource{kindQueue, meta.SessionQueue(clientID, 1), a.vhost}); err != nil {
			return nil, err
		}
	}
	return FindMQTTSession(a.broker.State(), a.vhost, clientID), nil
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
func (a *Access) declareForMQTT(name string, expiry time.Duration) (*meta.Queue, error) {
	r := resource{kindQueue, name, a.vhost}
	if err := a.check(auth.Configure, r); err != nil {
		return nil, err
	}
	args := wire.Table{{Name: argQueueType, Value: wire.String(typeQuorum)}, {Name: "x-delivery-limit", Value: wire.Int64(-1)}}
	q, _, _, err := a.ensureQueue(r, &QueueSpec{Name: name, Durable: true, Arguments: withExpiry(args, expiry)}, false)
	if err == nil && q.IsStream() {
		err = errPrecondition("%s is a stream", r)
	}
	return q, err
}

// DeclareMQTTSession returns the queue of a session. expiry, which is positive, applies to a new
// one. Errors are those of DeclareQueue.
func (a *Access) DeclareMQTTSession(clientID string, expiry time.Duration) (*meta.Queue, error) {
	return a.declareForMQTT(meta.SessionQueue(clientID, 1), expiry)
}

// SetMQTTExpiry changes the expiry of a queue from DeclareMQTTSession, unless that is deleted.
func (a *Access) SetMQTTExpiry(queue uint64, expiry time.Duration) error {
	q := a.broker.State().QueueByID(queue)
	if q == nil {
		return nil
	}
	r := resource{kindQueue, q.Name, a.vhost}
	args, err := storedArguments(q.Arguments, r)
	if v, set := args.Get(argExpires); err != nil || v.ByValue().Int == expiry.Milliseconds() || !set && expiry > maxExpires {
		return err
	}
	_, err = a.propose(meta.SetQueueArguments{ID: queue, Arguments: withExpiry(args, expiry).Encode()})
	return clientError(err, r)
}

// followArguments applies a meta.SetQueueArguments to the queue's engine. Broker.mu is held.
func (b *Broker) followArguments(s *meta.State, c meta.Change) {
	was, _ := c.Before.(*meta.Queue)
	if q, _ := c.After.(*meta.Queue); was != nil && q != nil && !bytes.Equal(was.Arguments, q.Arguments) {
		if e := b.engines.get(q.ID); e != nil {
			b.policies.reconfigure(s, []*engine{e}, q.VHost, everything)
		}
	}
}

// SetMQTTBinding adds or removes a binding to a queue of MQTT. The caller has checked the
// permissions on exchange and topic, whose key may differ from the binding's.
func (a *Access) SetMQTTBinding(s BindingSpec, bound bool) error {
	if err := a.check(auth.Write, resource{kindQueue, s.Destination, a.vhost}); err != nil {
		return err
	}
	checked := &Access{broker: a.broker, user: auth.Identity{Name: a.user.Name}.Elevate(), vhost: a.vhost, conn: a.conn}
	if bound {
		return checked.BindQueue(s)
	}
	return checked.UnbindQueue(s)
}

// DeleteMQTTSession deletes a session, which ends its connection. Errors are those of DeleteQueue.
func (a *Access) DeleteMQTTSession(m *MQTTSession) error {
	for _, q := range m.Queues {
		if q == nil {
			continue
		}
		r := resource{kindQueue, q.Name, a.vhost}
		if err := a.check(auth.Configure, r); err != nil {
			return err
		}
		if _, err := a.broker.deleter.delete(a.context(), a.user.Name, q, a.broker.engines.handle(q), false, false); err != nil {
			return a.broker.finder.queueError(err, r)
		}
	}
	for _, b := range m.Subscriptions {
		a.LeaveSharedQueue(b.RoutingKey)
	}
	return nil
}

// SharedQueue returns the name of the queue of a shared subscription.
func SharedQueue(group, filter string) string {
	name := sharedPrefix + group + "/" + filter
	if len(name) > block.MaxNameLen || CleanName(name) != name {
		return fmt.Sprintf("%s%x", sharedPrefix, sha256.Sum256([]byte(name)))
	}
	return name
}

// DeclareSharedQueue creates a SharedQueue if needed. Errors are those of DeclareQueue.
func (a *Access) DeclareSharedQueue(name string) error {
	_, err := a.declareForMQTT(name, sharedExpiry)
	return err
}

// LeaveSharedQueue deletes a SharedQueue if no member is left. It ignores other names.
func (a *Access) LeaveSharedQueue(name string) {
	q := a.broker.State().Queue(a.vhost, name)
	if q == nil || q.Role() != meta.RoleShared {
		return
	}
	if s, err := a.broker.engines.handle(q).Status(); err == nil && s.Consumers == 0 && !sharedBySession(a.broker.State(), a.vhost, name) {
		_, _ = a.DeleteQueue(name, true, false) // otherwise it has a new member, or expires
	}
}

// sharedBySession reports whether name is a SharedQueue to which a persistent session belongs.
func sharedBySession(s *meta.State, vhost, name string) bool {
	if strings.HasPrefix(name, sharedPrefix) {
		for b := range s.BindingsIn(vhost) {
			if b.RoutingKey == name {
				return true
			}
		}
	}
	return false
}
