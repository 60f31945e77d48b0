package cluster

import (
	"context"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/cluster/pubsub"
	"github.com/brokerd/brokerd/cluster/routing"
)

// Hub returns the registry of MQTT client ids and of the subscriptions of clean sessions.
func (b *Broker) Hub() *pubsub.Hub { return b.hub }

// SecondKey is routing.VHost.SecondKey, for a binding of the current state.
func (b *Broker) SecondKey(of *meta.Binding) string {
	b.mu.RLock() // the routes may be following that state
	defer b.mu.RUnlock()
	return b.routing.Load().VHost(of.VHost).SecondKey(of)
}

func (b *Broker) newHub() *pubsub.Hub {
	n := b.opts.Network
	o := pubsub.Options{Node: b.opts.NodeID, NodeName: b.cluster.NodeName, SetTap: b.setTap, Logger: b.log, Clock: b.cluster.Clock(),
		Memory: b.opts.Memory.Budget()}
	if n == nil {
		return pubsub.New(o)
	}
	o.Dial, o.Silent, o.Awaits = n.DialFeed, n.Silent, b.cluster.Awaits
	o.Peers = func() (ids []string) {
		for m := range b.State().Nodes() {
			if m.Name != b.opts.NodeID {
				ids = append(ids, m.Name)
			}
		}
		return ids
	}
	h := pubsub.New(o)
	n.OnFeed(h.Serve)
	return h
}

// startHub fetches the subscriptions of the running nodes, before this one routes a message.
func (b *Broker) startHub(ctx context.Context) {
	var running []string
	// Without envelopes, no MQTT client has ever logged in.
	if n := b.opts.Network; n != nil && b.Meta().State().AllowsEnvelopes() {
		for m := range b.State().Nodes() {
			if m.Name != b.opts.NodeID && !m.Ended && n.Learn(network.Identity{Node: m.Name, Name: m.DisplayName, Address: m.Address}) == nil {
				running = append(running, m.Name)
			}
		}
	}
	b.hub.Start(ctx, running)
}

// setTap implements pubsub.Options.SetTap.
func (b *Broker) setTap(x pubsub.Exchange, t routing.Tap) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := &b.routes
	if r.taps[x] = t; t == nil {
		delete(r.taps, x)
	}
	if b.running {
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

// TopicRules returns the part of Options.Topics that is in force.
func (a *Access) TopicRules() convert.TopicRules { return a.broker.hub.Rules() }

// PublishingRules returns the rules for the routing keys of new messages from MQTT.
func (a *Access) PublishingRules() convert.TopicRules {
	b, rules := a.broker, a.TopicRules()
	if rules.Sparkplug && !b.knowsSparkplug.Load() {
		rules.Sparkplug = b.State().Knows(meta.FeatureSparkplug)
		b.knowsSparkplug.Store(rules.Sparkplug)
	}
	return rules
}
