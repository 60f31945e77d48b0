package perf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
)

// headerKey is the header that a headers exchange routes by.
const headerKey = "key"

// target is one routing key that producers publish with, and the queues that it reaches.
type target struct {
	routingKey string
	bindingKey string
	queues     []int
}

// topology holds the queues and bindings that the options ask for.
type topology struct {
	o       *Options
	queues  []string
	targets []target
}

func newTopology(o *Options) *topology {
	t := &topology{o: o}
	for i := range o.Queues {
		t.queues = append(t.queues, strings.Replace(o.QueuePattern, "%d", strconv.Itoa(i), 1))
	}
	if o.Services {
		t.targets = serviceTargets(o)
		return t
	}
	if o.Queues == 0 || o.RoutingKey != "" || o.ExchangeType == "fanout" {
		all := target{routingKey: o.RoutingKey, bindingKey: cmp.Or(o.BindingKey, o.RoutingKey)}
		for i := range t.queues {
			all.queues = append(all.queues, i)
		}
		t.targets = []target{all}
		for i := range o.RoutingKeys { // the binding of the first serves all
			all.routingKey = o.RoutingKey + strconv.Itoa(i)
			t.targets, all.queues = append(t.targets[:i], all), nil
		}
		return t
	}
	for i, name := range t.queues {
		t.targets = append(t.targets, target{routingKey: name, bindingKey: name, queues: []int{i}})
	}
	for i := len(t.queues); i < o.Bindings; i++ {
		t.targets = append(t.targets, furtherTarget(o.ExchangeType, i, i%len(t.queues)))
	}
	return t
}

// furtherTarget returns an additional target for a queue. Half of the topic targets use wildcards.
func furtherTarget(exchangeType string, i, queue int) target {
	t := target{routingKey: fmt.Sprintf("region%d.device%d.event", i%17, i), queues: []int{queue}}
	t.bindingKey = t.routingKey
	switch {
	case exchangeType == "topic" && i%4 == 1:
		t.bindingKey = fmt.Sprintf("*.device%d.*", i)
	case exchangeType == "topic" && i%4 == 2:
		t.bindingKey = fmt.Sprintf("region%d.device%d.#", i%17, i)
	}
	return t
}

// share returns member i's indexes below n: i, i+members, ... Members beyond n wrap around.
func share(i, members, n int) []int {
	if i >= n {
		return []int{i % n}
	}
	var s []int
	for ; i < n; i += members {
		s = append(s, i)
	}
	return s
}

// copies names the places at which each message of a queue must arrive once. They are the queues,
// followed by the consumers of streams beyond the first of each. Copy i is of queue i modulo Queues.
func (t *topology) copies() []string {
	names := slices.Clone(t.queues)
	for i := len(names); t.o.broadcasts() && i < t.o.Consumers; i++ {
		names = append(names, fmt.Sprintf("%s at consumer %d", t.queues[i%len(t.queues)], i))
	}
	return names
}

// copiesOf returns the indexes of the copies of some queues.
func (t *topology) copiesOf(queues []int) (copies []int) {
	if !t.o.broadcasts() {
		return queues
	}
	for _, q := range queues {
		copies = append(copies, share(q, len(t.queues), max(len(t.queues), t.o.Consumers))...)
	}
	return copies
}

func (t *topology) properties(to target) *wire.Properties {
	p := new(wire.Properties)
	if t.o.Persistent {
		p.DeliveryMode = 2
	}
	if t.o.ExchangeType == "headers" {
		p.Headers = wire.Table{}.Set(headerKey, wire.String(to.routingKey))
	}
	if t.o.Services {
		addServiceProperties(p)
	}
	if t.o.Operation == OpRPC {
		p.ReplyTo, p.CorrelationID = directReplyTo, "perf"
	}
	return p
}

// declaration returns the queue.declare for a queue. It is passive if the queues are predeclared.
func (t *topology) declaration(queue string) *wire.QueueDeclare {
	o := t.o
	return &wire.QueueDeclare{Queue: queue, Passive: o.Predeclared, Durable: o.Durable, AutoDelete: o.AutoDelete, Arguments: o.QueueArguments}
}

// control is the connection that declares, polls and deletes the topology.
type control struct {
	c       *conn
	t       *topology
	channel uint16 // open; a refused method closes it
	created struct {
		queues   []string
		exchange bool
	}
}

func dialControl(ctx context.Context, e endpoint, t *topology) (*control, error) {
	c, err := dial(ctx, e, "control connection", minReadBuffer*2, minReadBuffer)
	if err != nil {
		return nil, err
	}
	k := &control{c: c, t: t, channel: 1}
	if err := c.openChannel(k.channel); err != nil {
		c.socket.Close()
		return nil, err
	}
	return k, nil
}

// call runs a method; if the broker refuses it, the channel is replaced by a new one.
func (k *control) call(m wire.Method, answer wire.MethodKey) (wire.Method, error) {
	a, err := k.c.call(k.channel, m, answer)
	if r, ok := errors.AsType[*refusal](err); ok && r.what == "channel" {
		k.channel++
		if k.channel == 0 || k.channel > k.c.channels {
			k.channel = 1
		}
		if err := k.c.openChannel(k.channel); err != nil {
			return nil, err
		}
	}
	return a, err
}

// absent runs a passive declaration and tells whether the thing does not exist.
func (k *control) absent(m wire.Method, answer wire.MethodKey) (bool, error) {
	_, err := k.call(m, answer)
	if r, ok := errors.AsType[*refusal](err); ok && r.code == wire.NotFound {
		return true, nil
	}
	return false, err
}

// setUp declares exchange, queues and bindings, and remembers what did not exist before.
func (k *control) setUp(ctx context.Context, endpoints []endpoint) error {
	o, homes := k.t.o, []*control{k}
	for i := 1; o.Services && i < len(endpoints); i++ {
		home, err := dialControl(ctx, endpoints[i], k.t)
		if err != nil {
			return err
		}
		defer home.c.close(settleLimit)
		homes = append(homes, home)
	}
	if !o.Predeclared {
		if err := k.declareExchange(); err != nil {
			return fmt.Errorf("declaring exchange %q: %w", o.Exchange, err)
		}
	}
	for i, name := range k.t.queues {
		if !o.Predeclared {
			if err := k.declareQueue(name, homes[i/o.Channels%len(homes)]); err != nil {
				return fmt.Errorf("declaring queue %q: %w", name, err)
			}
		}
		if o.Purge {
			if _, err := k.call(&wire.QueuePurge{Queue: name}, wire.KeyQueuePurgeOk); err != nil {
				return fmt.Errorf("purging queue %q: %w", name, err)
			}
		}
	}
	if !o.Predeclared && o.Exchange != "" {
		return k.bind()
	}
	return nil
}

func (k *control) declareExchange() error {
	o := k.t.o
	if o.Exchange == "" || strings.HasPrefix(o.Exchange, "amq.") {
		return nil
	}
	passive := &wire.ExchangeDeclare{Exchange: o.Exchange, Type: o.ExchangeType, Passive: true}
	absent, err := k.absent(passive, wire.KeyExchangeDeclareOk)
	if err != nil {
		return err
	}
	// Auto-delete would remove the exchange in the middle of the cleanup.
	declare := &wire.ExchangeDeclare{Exchange: o.Exchange, Type: o.ExchangeType, Durable: o.Durable}
	if _, err := k.call(declare, wire.KeyExchangeDeclareOk); err != nil {
		return err
	}
	k.created.exchange = absent
	return nil
}

func (k *control) declareQueue(name string, home *control) error {
	absent, err := k.absent(&wire.QueueDeclare{Queue: name, Passive: true}, wire.KeyQueueDeclareOk)
	if err != nil {
		return err
	}
	if _, err := home.call(k.t.declaration(name), wire.KeyQueueDeclareOk); err != nil {
		return err
	}
	if absent {
		k.created.queues = append(k.created.queues, name)
	}
	return nil
}

func (k *control) bind() error {
	o := k.t.o
	for _, to := range k.t.targets {
		bind := &wire.QueueBind{Exchange: o.Exchange, RoutingKey: to.bindingKey}
		if o.ExchangeType == "headers" {
			bind.Arguments = wire.Table{}.Set("x-match", wire.String("all")).Set(headerKey, wire.String(to.bindingKey))
		}
		for _, i := range to.queues {
			bind.Queue = k.t.queues[i]
			if _, err := k.call(bind, wire.KeyQueueBindOk); err != nil {
				return fmt.Errorf("binding queue %q: %w", bind.Queue, err)
			}
		}
	}
	return nil
}

// ready returns the ready messages of the first queue that has any. A deleted queue is empty.
func (k *control) ready() (int64, error) {
	for _, name := range k.t.queues {
		m, err := k.call(&wire.QueueDeclare{Queue: name, Passive: true}, wire.KeyQueueDeclareOk)
		if r, ok := errors.AsType[*refusal](err); ok && r.code == wire.NotFound {
			continue
		}
		if err != nil {
			return 0, fmt.Errorf("asking for the messages of queue %q: %w", name, err)
		}
		if n := m.(*wire.QueueDeclareOk).MessageCount; n > 0 {
			return int64(n), nil
		}
	}
	return 0, nil
}

// tearDown deletes what setUp created, unless it is to be kept, and closes the connection.
func (k *control) tearDown() error {
	var errs []error
	if !k.t.o.Keep {
		for _, name := range k.created.queues {
			if _, err := k.call(&wire.QueueDelete{Queue: name}, wire.KeyQueueDeleteOk); err != nil {
				errs = append(errs, fmt.Errorf("deleting queue %q: %w", name, err))
				break
			}
		}
		if k.created.exchange {
			if _, err := k.call(&wire.ExchangeDelete{Exchange: k.t.o.Exchange}, wire.KeyExchangeDeleteOk); err != nil {
				errs = append(errs, fmt.Errorf("deleting exchange %q: %w", k.t.o.Exchange, err))
			}
		}
	}
	_ = k.c.close(5 * time.Second) // everything has been answered by now
	return errors.Join(errs...)
}
