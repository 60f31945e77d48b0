package cluster

import (
	"context"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/cluster/pubsub"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// Hub returns the registry of MQTT client ids and of the subscriptions of clean sessions.
func (mq *MQTT) Hub() *pubsub.Hub { return mq.hub }

func newHub(c *core, setTap func(pubsub.Exchange, routing.Tap)) *pubsub.Hub {
	n := c.opts.Network
	o := pubsub.Options{Node: c.opts.NodeID, NodeName: c.cluster.NodeName, SetTap: setTap, Logger: c.log, Clock: c.cluster.Clock(),
		Memory: c.opts.Memory.Budget()}
	if n == nil {
		return pubsub.New(o)
	}
	o.Dial, o.Silent, o.Awaits = n.DialFeed, n.Silent, c.cluster.Awaits
	o.Peers = func() (ids []string) {
		for m := range c.cluster.State().Nodes() {
			if m.Name != c.opts.NodeID {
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
func (mq *MQTT) startHub(ctx context.Context) {
	var running []string
	// Without envelopes, no MQTT client has ever logged in.
	if n := mq.opts.Network; n != nil && mq.cluster.Meta().State().AllowsEnvelopes() {
		for m := range mq.cluster.State().Nodes() {
			if m.Name != mq.opts.NodeID && !m.Ended && n.Learn(network.Identity{Node: m.Name, Name: m.DisplayName, Address: m.Address}) == nil {
				running = append(running, m.Name)
			}
		}
	}
	mq.hub.Start(ctx, running)
}

// TopicRules returns the part of Options.Topics that is in force.
func (a *Access) TopicRules() convert.TopicRules { return a.broker.mqtt.hub.Rules() }

// PublishingRules returns the rules for the routing keys of new messages from MQTT.
func (a *Access) PublishingRules() convert.TopicRules {
	b, rules := a.broker, a.TopicRules()
	if rules.Sparkplug && !b.mqtt.knowsSparkplug.Load() {
		rules.Sparkplug = b.State().Knows(meta.FeatureSparkplug)
		b.mqtt.knowsSparkplug.Store(rules.Sparkplug)
	}
	return rules
}

func (mq *MQTT) topicRules(s *meta.State) convert.TopicRules {
	set, has := mq.opts.Topics, mq.opts.Explicit.Has
	return convert.TopicRules{ByKey: set.ByKey && has(upgrade.MQTTKeyMatching, s), Sparkplug: set.Sparkplug && has(upgrade.SparkplugKeys, s),
		LikeRabbitMQ: mq.opts.likeRabbitMQ(s)}
}
