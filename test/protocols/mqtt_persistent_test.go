package protocols

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/mqttsession"
	"github.com/brokerd/brokerd/cluster/pubsub"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func (s mqttSite) session(id string) *mqttsession.Session {
	return mqttsession.Find(s.Broker().State(), "/", id)
}

// take reads a PUBLISH and completes its flow.
func (c mqttClient) take(topic, payload string, qos uint8) {
	c.s.Helper()
	id := c.expect(topic, payload, qos).ID
	if qos > 0 {
		c.ack(mq.TypePublish+mq.Type(qos), id)
	}
	if qos == 2 {
		c.await(mq.TypePubrel, id)
		c.ack(mq.TypePubcomp, id)
	}
}

func TestSessionSurvivesRestart(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	c := s.dial("device", resuming).subscribe(0, "v1.2/+", "gone").subscribe(1|mq.NoLocal, "own")
	s.equal("present", c.Connack.SessionPresent, false)
	for range 2 {
		must(c.Request(mq.Subscribe{Type: mq.TypeSubscribe, Properties: mq.Properties{}.AddNumber(mq.SubscriptionID, 7)}, 1, "v1.2/+"))
	}
	must(c.Request(mq.Subscribe{Type: mq.TypeUnsubscribe}, 0, "gone"))
	s.equal("bindings", s.Broker().State().NumBindings(), 2)
	p := s.dial("p")
	p.publish(message("v1.2/a.b", "sent", 1))
	id := c.expect("v1.2/a.b", "sent", 1).ID
	c.disconnect()
	s.equal("unsubscribed", p.publish(message("gone", "", 1)), mq.NoMatchingSubscribers)
	p.publish(message("v1.2/c", "offline", 2))
	s.stop()

	s = s.restarted()
	c = s.dial("device", resuming)
	s.equal("present", c.Connack.SessionPresent, true)
	m := c.expect("v1.2/a.b", "sent", 1)
	s.equal("id, dup, subscription", []any{m.ID, m.Dup, m.Properties.Number(mq.SubscriptionID, 0)}, []any{id, true, 7})
	c.take("v1.2/c", "offline", 1)
	c.publish(message("own", "mine", 1))
	s.dial("p").publish(message("own", "theirs", 1))
	c.take("own", "theirs", 1)

	s.equal("present after a clean start", s.dial("device").Connack.SessionPresent, false)
	s.equal("discarded", s.session("device") == nil, true)
	_, err := s.try(strings.Repeat("x", mqttsession.MaxClientID+1), resuming)
	s.fails(err, mq.ClientIDNotValid, "233 bytes")
}

func TestSessionExpiryChanges(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		resume := func(m *mq.Connect) { m.CleanStart = false }
		s.dial("a", resuming).disconnect()
		c := s.dial("a", resume, property(mq.SessionExpiry, 7200))
		s.equal("expiry", s.session("a").Expiry(), 2*time.Hour)
		s.ok(c.Send(mq.Ack{Type: mq.TypeDisconnect, Properties: mq.Properties{}.AddNumber(mq.SessionExpiry, 1)}.Append(nil, mq.V5)))

		s.dial("b", resuming).disconnect()
		c = s.dial("b", resume)
		s.equal("present", c.Connack.SessionPresent, true)
		c.disconnect()
		s.equal("ended with its connection", s.session("b") == nil, true)
		testwait.Until(t, "the expiry", func() bool { return s.session("a") == nil })
	})
}

func TestSessionOfRabbitMQIsAdopted(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	options := wire.Table{{Name: "id", Value: wire.Int64(5)}, {Name: "no-local", Value: wire.Bool(false)}, {Name: "qos", Value: wire.Int64(1)}}
	for qos, args := range []wire.Table{nil, {{Name: "x-mqtt-subscription-opts", Value: wire.TableValue(options)}, {Name: "x-binding-key", Value: wire.String("t1.*")}}} {
		name := fmt.Sprint("mqtt-subscription-oldqos", qos)
		must(s.admin().DeclareQueue(cluster.QueueSpec{Name: name, Durable: true, Arguments: wire.Table{{Name: "x-expires", Value: wire.Int64(86_400_000)}}}))
		s.ok(s.admin().BindQueue(cluster.BindingSpec{Source: "amq.topic", Destination: name, RoutingKey: fmt.Sprintf("t%d.*", qos), Arguments: args}))
	}
	p := s.dial("p")
	p.publish(message("t0/a", "waiting", 1))
	c := s.dial("old", resuming)
	s.equal("present", c.Connack.SessionPresent, true)
	c.take("t0/a", "waiting", 0)
	c = s.dial("old", resuming)
	s.equal("the drained queue is deleted", s.session("old").Queues[0] == nil, true)
	p.publish(message("t0/b", "moved", 1))
	p.publish(message("t1/b", "kept", 1))
	c.take("t0/b", "moved", 0)
	s.equal("subscription", c.expect("t1/b", "kept", 1).Properties.Number(mq.SubscriptionID, 0), 5)
	c.subscribe(2, "t1/+")
	p.publish(message("t1/b", "once", 2))
	c.take("t1/b", "once", 2)
}

// The node that leads the session and the store stops while exchanges are at each of their steps.
func TestQoS2ContinuesOnAnotherNode(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		all := startMQTTCluster(t)
		s := all[0]
		c, p := s.dial("c", resuming).subscribe(2, "t"), s.dial("p", resuming)
		testwait.Until(t, "three voters", func() bool { return len(s.Broker().Meta().Voters()) == 3 })
		clean := all[2].dial("clean").subscribe(1, "t")
		p.publish(retained("state", "on", 2))
		p.publish(message("t", "released", 2))
		released := c.expect("t", "released", 2).ID
		c.ack(mq.TypePubrec, released)
		c.await(mq.TypePubrel, released)
		p.send(9, message("t", "sent", 2))
		p.await(mq.TypePubrec, 9)
		sent := c.expect("t", "sent", 2).ID
		s.stop()

		p = all[1].dial("p", resuming)
		p.send(9, message("t", "sent", 2))
		p.await(mq.TypePubrec, 9)
		p.ack(mq.TypePubrel, 9)
		s.equal("reason", p.await(mq.TypePubcomp, 9), mq.Success)
		c = all[2].dial("c", resuming)
		c.await(mq.TypePubrel, released)
		m := c.expect("t", "sent", 2)
		s.equal("id and dup", []any{m.ID, m.Dup}, []any{sent, true})
		p = all[2].dial("p", resuming)
		p.send(9, message("t", "same id", 2))
		c.take("t", "same id", 2)
		for _, payload := range []string{"released", "sent", "same id"} {
			clean.take("t", payload, 1)
		}
		for _, s := range all[1:] {
			s.dial("late").subscribe(2, "+").take("state", "on", 2)
		}
	})
}

func TestQoS2ReachesEveryQueueType(t *testing.T) {
	t.Parallel()
	s, kinds := startMQTT(t), []string{"classic", "quorum", "stream"}
	for _, kind := range kinds {
		must(s.admin().DeclareQueue(cluster.QueueSpec{Name: kind, Durable: true, Arguments: wire.Table{{Name: "x-queue-type", Value: wire.String(kind)}}}))
		s.ok(s.admin().BindQueue(cluster.BindingSpec{Source: "amq.topic", Destination: kind, RoutingKey: "t"}))
	}
	for _, id := range []uint16{1, 1, 2} {
		p := s.dial("p", resuming)
		p.send(id, message("t", strings.Repeat("x", 300_000), 2))
		p.await(mq.TypePubrec, id)
	}
	testwait.Until(t, "an empty store", func() bool { return s.Broker().MQTT().Stats().Waiting == 0 })
	for _, kind := range kinds {
		s.equal(kind, must(s.admin().DeclareQueue(cluster.QueueSpec{Name: kind, Passive: true})).Messages, 2)
	}
}

// A store's next leader repeats the messages whose deletion was not committed.
func TestCleanSessionIgnoresRepeatedStamps(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	c, v := s.dial("c").subscribe(0, "t"), s.admin().Routes()
	var b block.Block
	for _, n := range []uint64{1, 2, 1, 2, 5} {
		r := block.Record{RoutingKey: []byte("t"), Properties: []byte{0, 0}, Body: fmt.Append(nil, n)}
		pubsub.Stamp(&r, 7, n)
		b.Append(&r)
	}
	to, _ := v.RouteMessage(nil, v.Exchange("amq.topic"), &exchange.Message{Key: []byte("t")})
	to[0].Handle.Publish(&queue.Publication{Block: b})
	for _, payload := range []string{"1", "2", "5"} {
		c.take("t", payload, 0)
	}
}

func TestPurgedMessageFreesItsPacketID(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	c := s.dial("c", resuming).subscribe(2, "t")
	s.dial("p").publish(message("t", "x", 2))
	id := c.expect("t", "x", 2).ID
	c.disconnect()
	s.equal("purged", must(s.admin().PurgeQueue("mqtt-subscription-cqos1")), 1)
	s.dial("c", resuming).await(mq.TypePubrel, id)
}

func TestSessionKeepsOrderWithinReceiveMaximum(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	c, p := s.dial("c", resuming, property(mq.ReceiveMaximum, 1)).subscribe(2, "t"), s.dial("p")
	payload := func(i int) string { return strings.Repeat(fmt.Sprint(i), 1+i%2*300_000) }
	for i := range 9 {
		p.publish(message("t", payload(i), uint8(2-i%3)))
	}
	for i := range 9 {
		c.take("t", payload(i), uint8(2-i%3))
	}
}

func TestSharedSubscription(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	const filter = "$share/workers/jobs/+"
	exists := func() bool { return s.Broker().State().Queue("/", "mqtt-shared-workers/jobs/+") != nil }
	one, p := property(mq.ReceiveMaximum, 1), s.dial("p")
	p.publish(retained("jobs/old", "not for groups", 1))
	a, other := s.dial("a", one).subscribe(1, filter), s.dial("other").subscribe(0, "$share/audit/jobs/#")
	p.publish(message("jobs/1", "", 2))
	a.expect("jobs/1", "", 1)
	other.take("jobs/1", "", 0)
	b := s.dial("b", one, resuming).subscribe(1, filter)
	p.publish(message("jobs/2", "", 1))
	b.take("jobs/2", "", 1)
	a.disconnect()
	b.take("jobs/1", "", 1)

	b.disconnect()
	s.dial("a").subscribe(1, filter).disconnect()
	p.publish(message("jobs/3", "for the absent member", 1))
	b = s.dial("b", resuming)
	b.take("jobs/3", "for the absent member", 1)
	s.equal("queue", exists(), true)
	must(b.Request(mq.Subscribe{Type: mq.TypeUnsubscribe}, 0, filter))
	s.equal("queue without members", exists(), false)
}
