package protocols

import (
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/mqttsession"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestSessionGetsWhatAnApplicationBinds(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	c, ch := s.dial("c", resuming).subscribe(1, "own", "$share/g/jobs"), dialForClean(s)
	const queue = "mqtt-subscription-cqos1"
	ways := []struct{ queue, exchange, binding, key string }{{queue, "amq.topic", "group.*", "group.7"}, {queue, "amq.topic", "#.last", "a.b.last"},
		{queue, "amq.fanout", "", "all"}, {queue, "amq.direct", "own", "own"}, {mqttsession.SharedQueue("g", "jobs"), "amq.direct", "more", "more"}}
	for _, w := range ways {
		s.ok(ch.QueueBind(w.queue, w.binding, w.exchange, false, nil))
	}
	for _, when := range []string{"connected", "resumed"} {
		for _, w := range ways {
			s.ok(ch.Publish(w.exchange, w.key, false, false, amqp.Publishing{DeliveryMode: 2, Body: []byte(when)}))
			c.take(strings.ReplaceAll(w.key, ".", "/"), when, 1)
		}
		c.disconnect()
		c = s.dial("c", resuming).subscribe(1, "own")
	}
}

func TestSessionDropsWhatItsFiltersExclude(t *testing.T) {
	t.Parallel()
	s, long := startMQTT(t), "long/"+strings.Repeat("x", 300)
	for _, prefix := range []string{"", "$share/g/"} {
		c, p := s.dial("c"+prefix, resuming).subscribe(0, prefix+"+/a", prefix+long), s.dial("p")
		for excluded, wanted := range map[string]string{"$hidden/a": "open/a", "long/other": long} {
			p.publish(message(excluded, "", 1))
			p.publish(message(wanted, "", 1))
			c.expect(wanted, "", 0)
		}
	}
	c := s.dial("slow", resuming, property(mq.ReceiveMaximum, 1)).subscribe(1, "gone", "stays")
	for _, topic := range []string{"stays", "gone", "stays"} {
		s.dial("p").publish(message(topic, "", 1))
	}
	id := c.expect("stays", "", 1).ID
	must(c.Request(mq.Subscribe{Type: mq.TypeUnsubscribe}, 0, "gone"))
	c.ack(mq.TypePuback, id)
	c.expect("stays", "", 1)
}

func TestOversizedMessageDoesNotCircle(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		s.bind("t", "t")
		s.policy("^mqtt-", `{"dead-letter-exchange":"amq.topic"}`)
		s.dial("c", resuming, property(mq.MaximumPacketSize, 500)).subscribe(1, "t")
		s.dial("p").publish(message("t", strings.Repeat("x", 600), 1))
		time.Sleep(5 * time.Second)
		b := s.Broker()
		if copies := must(b.Leaders().Handle(b.State().AnyQueue("/", "t")).Status()).Ready; copies < 2 || copies > 10 {
			t.Errorf("a bystander got %d copies, want the message and a few dead letters", copies)
		}
	})
}

func TestUnsentMessagesAreDeadLettered(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	s.bind("dead", "dead")
	s.policy("^mqtt-", `{"dead-letter-exchange":"amq.topic","dead-letter-routing-key":"dead"}`)
	c := s.dial("c", resuming, property(mq.ReceiveMaximum, 1), property(mq.MaximumPacketSize, 500)).subscribe(1, "t", "$share/g/other")
	p, ch := s.dial("p"), dialForClean(s)
	letter := func(reason string) {
		testwait.Until(t, "a dead letter: "+reason, func() bool {
			m, _, _ := ch.Get("dead", true)
			return m.Headers["x-first-death-reason"] == reason
		})
	}
	p.publish(message("t", strings.Repeat("x", 600), 1))
	letter("rejected")
	p.publish(message("other", "fills the window", 1))
	id := c.expect("other", "fills the window", 1).ID
	p.publish(withNumber(message("t", "", 1), mq.MessageExpiry, 1))
	deadline := time.Now().UnixMilli() + time.Second.Milliseconds()
	testwait.Until(t, "the expiry", func() bool { return time.Now().UnixMilli() > deadline })
	c.ack(mq.TypePuback, id)
	letter("expired")
}
