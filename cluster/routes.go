package cluster

import (
	"bytes"
	"errors"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/pubsub"
	"github.com/brokerd/brokerd/cluster/routing"
)

// routes compiles the metadata into routing snapshots. Only the holder of Broker.mu uses it.
type routes struct {
	broker  *Broker
	builder *routing.Builder
	taps    map[pubsub.Exchange]routing.Tap // also of exchanges that do not exist now
}

// rebuild compiles a whole state from scratch.
func (r *routes) rebuild(s *meta.State) {
	r.builder = routing.NewBuilder()
	r.builder.Node, r.builder.Topics = r.broker.opts.NodeID, r.broker.mqtt.hub.Rules()
	r.builder.ShortOfKeys = r.broker.usage.keys.has
	for v := range s.VHosts() {
		r.putVHost(v)
	}
	for x := range s.Exchanges() {
		r.putExchange(x)
	}
	for q := range s.AllQueues() {
		r.putQueue(q)
	}
	for b := range s.Bindings() {
		r.note(r.builder.PutBinding(*b))
	}
}

// change compiles one change. A new queue's engine must already exist.
func (r *routes) change(c meta.Change) {
	switch e := c.Entity().(type) {
	case *meta.VHost:
		if c.Deleted() {
			r.builder.DeleteVHost(e.Name)
		} else {
			r.putVHost(e)
		}
	case *meta.Exchange:
		if c.Deleted() {
			r.builder.DeleteExchange(e.VHost, e.Name)
		} else {
			r.putExchange(e)
		}
	case *meta.Queue:
		if c.Deleted() {
			r.builder.DeleteQueue(e.VHost, e.Name)
		} else {
			r.putQueue(e)
		}
	case *meta.Binding:
		if c.Deleted() {
			r.builder.DeleteBinding(*e)
		} else {
			r.note(r.builder.PutBinding(*e))
		}
	}
}

func (r *routes) putVHost(v *meta.VHost) {
	r.builder.PutVHost(v)
	r.setKeeping(v.Name, "")
}

func (r *routes) putQueue(q *meta.Queue) {
	r.note(r.builder.PutQueue(q, r.broker.engines.handle(q)))
	if markedByArgument(q) || r.broker.policies.byVHost[q.VHost].EverMarked() {
		r.mark(q)
	}
}

// markedByArgument reports whether q may need mark even without a policy.
func markedByArgument(q *meta.Queue) bool {
	return q.BlocksPublishers() || bytes.Contains(q.Arguments, []byte("x-dead-letter-exchange"))
}

// mark tells publishers whether they must ask q for room, and consumers what their rejections do.
func (r *routes) mark(q *meta.Queue) {
	s, _ := r.broker.policies.settingsOf(q)
	var marks routing.Marks
	if s.Overflow == queue.BlockPublish && (s.MaxLength >= 0 || s.MaxBytes >= 0) {
		marks |= routing.MarkBlocks
	}
	if s.DeadLetterExchange != nil {
		marks |= routing.MarkDeadLetters
	}
	r.builder.SetMarks(q, marks)
}

// putExchange adds an exchange with the settings that policies give it.
func (r *routes) putExchange(x *meta.Exchange) {
	if err := r.builder.PutExchange(x); err != nil {
		r.note(err)
		return
	}
	r.builder.SetTap(x.VHost, x.Name, r.taps[pubsub.Exchange{VHost: x.VHost, Name: x.Name}])
	r.setAlternate(x)
	r.setKeeping(x.VHost, x.Name)
}

func (r *routes) setAlternate(x *meta.Exchange) {
	effective := r.broker.policies.in(x.VHost).ForExchange(x.Name, x.Type)
	v, ok := effective.Get("alternate-exchange")
	// An exchange that is not there yet comes later in the same batch, by putExchange.
	if err := r.builder.SetAlternate(x.VHost, x.Name, v.Text, ok); !errors.Is(err, routing.ErrMissing) {
		r.note(err)
	}
}

// applyPolicies applies a vhost's current policies to its affected exchanges and queues.
func (r *routes) applyPolicies(s *meta.State, vhost string, matters touched) {
	byPolicy := r.broker.policies.byVHost[vhost].EverMarked()
	for q := range s.QueuesIn(vhost) {
		if (byPolicy || markedByArgument(q)) && matters(q.Name) {
			r.mark(q)
		}
	}
	for x := range s.ExchangesIn(vhost) {
		if matters(x.Name) {
			r.setAlternate(x)
			r.setKeeping(vhost, x.Name)
		}
	}
	r.setKeeping(vhost, "")
}

// publish makes what was compiled so far the routing state of this node, and gives the engines the
// settings that go with it.
func (r *routes) publish() { r.broker.policies.pending.finish(r.broker, r.builder.Commit()) }

// note logs a change that could not be compiled, such as an exchange type from a newer release.
func (r *routes) note(err error) {
	if err != nil {
		r.broker.log.Error("routing state is incomplete", "error", err)
	}
}

// Routes returns the current routing state of a vhost, or nil if there is no such vhost.
func (b *Broker) Routes(vhost string) *routing.VHost { return b.routing.Load().VHost(vhost) }

// SecondKey is routing.VHost.SecondKey, for a binding of the current state.
func (b *Broker) SecondKey(of *meta.Binding) string {
	b.mu.RLock() // the routes may be following that state
	defer b.mu.RUnlock()
	return b.routing.Load().VHost(of.VHost).SecondKey(of)
}

// setTap implements pubsub.Options.SetTap.
func (r *routes) setTap(x pubsub.Exchange, t routing.Tap) {
	r.broker.mu.Lock()
	defer r.broker.mu.Unlock()
	r.taps[x] = t
	if t == nil {
		delete(r.taps, x)
	}
	if r.broker.running {
		r.builder.SetTap(x.VHost, x.Name, t)
		r.publish()
	}
}

// Tap returns the subscriptions of clean MQTT sessions to an exchange, on all nodes, or nil.
func (b *Broker) Tap(vhost, exchange string) routing.Tap {
	return b.routing.Load().VHost(vhost).Tap(exchange)
}

// TapBindings returns the subscriptions of the clean MQTT sessions of a vhost as bindings.
func (b *Broker) TapBindings(vhost string) (list []*meta.Binding) {
	if v := b.routing.Load().VHost(vhost); v != nil {
		v.EachExchange(func(x *routing.Exchange) bool {
			list = append(list, x.TapBindings()...)
			return true
		})
	}
	return list
}
