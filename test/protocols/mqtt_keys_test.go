package protocols

import (
	"slices"
	"testing"
	"testing/synctest"

	amqp "github.com/rabbitmq/amqp091-go"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// subscribers returns a clean session, a persistent one and a member of a group.
func (s mqttSite) subscribers(filter string) []mqttClient {
	s.dial(filter, resuming).subscribe(0, filter).disconnect()
	return []mqttClient{s.dial("").subscribe(0, filter), s.dial(filter, resuming), s.dial("").subscribe(0, "$share/g/"+filter)}
}

func TestFiltersMatchRoutingKeys(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	ch := dialForClean(s)
	for _, c := range []struct {
		filter, key, topic string
		headers            amqp.Table
	}{
		{"spBv1.0/#", "spBv1.0.plant", "spBv1/0/plant", nil},
		{"+/ann@example.org", "to.ann@example.org", "to/ann@example/org", nil},
		{"orders.*", "orders.new", "orders/new", nil},
		{"copy/v1.2", "a.b", "a/b", amqp.Table{"CC": []any{"copy.v1.2"}}},
		{"blind/+", "a.b", "a/b", amqp.Table{"BCC": []any{"blind.1", "blind.2"}}},
	} {
		all := s.subscribers(c.filter)
		for _, body := range []string{"once", "next"} {
			s.ok(ch.Publish("amq.topic", c.key, false, false, amqp.Publishing{Headers: c.headers, Body: []byte(body)}))
			for _, each := range all {
				each.expect(c.topic, body, 0)
			}
		}
		s.equal("from MQTT to "+c.filter, s.dial("p").publish(message(c.topic, "", 1)), mq.NoMatchingSubscribers)
	}
	c := s.dial("").subscribe(0, "x.y/z", "x/y.z")
	must(c.Request(mq.Subscribe{Type: mq.TypeUnsubscribe}, 0, "x.y/z"))
	s.ok(ch.Publish("amq.topic", "x.y.z", false, false, amqp.Publishing{}))
	c.expect("x/y/z", "", 0)
}

func TestTopicsMatchAsInRabbitMQ(t *testing.T) {
	t.Parallel()
	s := startMQTT(t, func(c *config.Config) { c.MQTT.MatchKeys = true })
	p := s.dial("p")
	for filter, topic := range map[string]string{"a/b": "a.b", "b.c": "b/c", "c.d/*": "c/d.e", "d/+": "d/v1.2", "e.f": "e.f"} {
		all := s.subscribers(filter)
		for _, body := range []string{"once", "next"} {
			p.publish(message(topic, body, 1))
			for _, each := range all {
				each.expect(topic, body, 0)
			}
		}
	}
	c := s.dial("").subscribe(0, "f.#")
	p.publish(message("f.g", "", 1))
	c.expect("f.g", "", 0)
}

func TestSparkplug(t *testing.T) {
	t.Parallel()
	for _, byKey := range []bool{false, true} {
		s := startMQTT(t, func(c *config.Config) { c.MQTT.MatchKeys, c.MQTT.Sparkplug, c.HTTP.Listen = byKey, true, "127.0.0.1:0" })
		ch, p := dialForClean(s), s.dial("p")
		must(ch.QueueDeclare("q", true, false, false, false, nil))
		s.ok(ch.QueueBind("q", "spBv1___0.*", "amq.topic", false, nil))
		all := append(s.subscribers("spBv1.0/#"), s.subscribers("+/+")...)
		expect := func(topic, key string) {
			for _, each := range all {
				each.expect(topic, "", 0)
			}
			d, _, err := ch.Get("q", true)
			s.ok(err)
			s.equal("the key of "+topic, d.RoutingKey, key)
		}
		n := *s.Broker().State().Node(s.Broker().NodeID())
		for i, key := range []string{"spBv1.0.a", "spBv1___0.b"} { // during an upgrade, and after it
			n.CommandVersion = meta.FeatureSparkplug - 1 + uint32(i)
			must(s.Broker().Meta().Propose(t.Context(), meta.PutNode{Node: n}))
			topic := "spBv1.0/" + key[len(key)-1:]
			p.publish(message(topic, "", 1))
			expect(topic, key)
		}
		s.ok(ch.Publish("amq.topic", "spBv1___0.c", false, false, amqp.Publishing{}))
		expect("spBv1.0/c", "spBv1___0.c")

		s.request("guest", "PUT /api/topic-permissions/%2F/guest", `{"exchange":"amq.topic","write":"^spBv1___0","read":"^spBv1___0"}`, "^201")
		all = s.subscribers("spBv1.0/d")
		p.publish(message("spBv1.0/d", "", 1))
		expect("spBv1.0/d", "spBv1___0.d")
	}
}

// Clients that stay connected follow the new keys too.
func TestKeysChangeAtUpgradeFinish(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		sites := startMQTTCluster(t, testcluster.UpgradedFrom(t, meta.Release03), func(c *config.Config) { c.MQTT.MatchKeys, c.MQTT.Sparkplug = true, true })
		s := sites[0]
		ch, p := must(must(memnet.DialAMQP(s.host.URL(), amqp.Config{})).Channel()), s.dial("p")
		must(ch.QueueDeclare("q", true, false, false, false, nil))
		s.ok(ch.QueueBind("q", "spBv1.0.#", "amq.topic", false, nil))
		s.ok(ch.QueueBind("q", "spBv1___0.#", "amq.topic", false, nil))
		all, byKey := sites[1].subscribers("spBv1.0/#"), sites[1].subscribers("a/b")
		plan := must(s.host.Admin().PlanUpgrade(t.Context(), &adminv1.PlanUpgradeRequest{}))
		named := slices.DeleteFunc(plan.GetEffects(), func(e *adminv1.UpgradeEffect) bool { return e.GetChange() != "sparkplug-keys" })
		s.equal("bindings in the plan", len(named), 1)
		for _, want := range [][2]string{{"spBv1.0.a", "spBv1/0/a"}, {"spBv1___0.a", "spBv1.0/a"}} {
			p.publish(message("a.b", want[0], 1))
			p.publish(message("spBv1.0/a", "", 1))
			d, _, err := ch.Get("q", true)
			s.ok(err)
			s.equal("the key", d.RoutingKey, want[0])
			s.ok(ch.Publish("amq.topic", want[0], false, false, amqp.Publishing{}))
			for _, each := range all {
				each.expect("spBv1.0/a", "", 0)
				each.expect(want[1], "", 0)
			}
			must(ch.QueuePurge("q", false))
			s.ok(s.host.FinishUpgrade(false))
			synctest.Wait()
		}
		for _, each := range byKey {
			each.expect("a.b", "spBv1___0.a", 0)
		}
	})
}

func TestSecondKeyNeedsTheTopicPermission(t *testing.T) {
	t.Parallel()
	s := startMQTT(t, func(c *config.Config) { c.HTTP.Listen = "127.0.0.1:0" })
	s.request("guest", "PUT /api/topic-permissions/%2F/guest", `{"exchange":"amq.topic","write":"","read":"^[a-z/]+$"}`, "^201")
	s.dial("c", resuming)
	s.request("guest", "POST /api/bindings/%2F/e/amq.topic/q/mqtt-subscription-cqos1", `{"routing_key":"a/b"}`, `^40.*'a\.b'`)
}
