package protocols

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func (s mqttSite) policy(pattern, definition string) {
	must(s.Broker().Admin().PutPolicy(s.Context(), meta.Policy{VHost: "/", Name: "p", Pattern: pattern, Definition: []byte(definition)}))
}

func TestQoS2WaitsForRoomInAFullQueue(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		all := startMQTTCluster(t)
		all[0].policy("full", `{"max-length":2,"overflow":"reject-publish"}`)
		p, free := all[0].dial("p", resuming), all[0].dial("free", resuming).subscribe(1, "t")
		var ids []string
		for i, s := range all[:2] { // with the store's leader, and apart from it
			for _, kind := range []string{"classic", "quorum"} {
				id := fmt.Sprint("full", kind, i)
				must(s.admin().DeclareQueue(cluster.QueueSpec{Name: meta.SessionPrefix + id + "qos1", Durable: true,
					Arguments: wire.Table{{Name: "x-queue-type", Value: wire.String(kind)}}}))
				all[0].dial(id, resuming).subscribe(1, "t").disconnect()
				ids = append(ids, id)
			}
		}
		testwait.Until(t, "three voters", func() bool { return len(all[0].Broker().Meta().Voters()) == 3 })
		const n = 9
		var burst []byte
		for i := range uint16(n) {
			burst = (&mq.Publish{Message: message("t", fmt.Sprint(i), 2), ID: i + 1}).Append(burst, mq.V5)
			if i%3 == 2 {
				p.s.ok(p.Send(burst))
				burst = nil
				for j := i - 2; j <= i; j++ {
					p.s.equal("reason", p.await(mq.TypePubrec, j+1), mq.Success)
					free.take("t", fmt.Sprint(j), 1)
				}
			}
		}
		if stats := must(all[1].Broker().MQTT().Store().Stats("/")); stats.Accepted != n || stats.Relayed > 2 {
			t.Fatalf("the store has let go of messages: %+v", stats)
		}
		var clients []mqttClient
		local := all[0].dial(ids[0], resuming)
		for i := range n {
			local.take("t", fmt.Sprint(i), 1)
		}
		all[0].stop() // the store and a full queue get new leaders
		for _, id := range ids[1:] {
			clients = append(clients, all[2].dial(id, resuming, property(mq.ReceiveMaximum, 1)))
		}
		for i := range n {
			for _, c := range clients {
				c.take("t", fmt.Sprint(i), 1)
			}
		}
	})
}

func TestSessionIgnoresPoliciesForWorkQueues(t *testing.T) {
	t.Parallel()
	s := startMQTT(t, func(c *config.Config) { c.Queue.QuorumRequeue = config.RequeueBack })
	s.policy(".*", `{"delivery-limit":1,"delayed-retry-type":"all","delayed-retry-min":3600000}`)
	s.dial("c", resuming).subscribe(2, "t").disconnect()
	for _, payload := range []string{"first", "second"} {
		s.dial("p").publish(message("t", payload, 2))
	}
	for range 4 {
		c := s.dial("c", resuming, property(mq.ReceiveMaximum, 1))
		c.expect("t", "first", 2)
		c.disconnect()
	}
}

func TestQueueTTLCountsFromTheSubscription(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s, m := startMQTT(t), retained("t", "of yesterday", 1)
		s.policy(".*", `{"message-ttl":3600000}`)
		r := block.Record{Exchange: []byte("amq.topic"), Arrived: time.Now().Add(-24 * time.Hour).UnixMilli()}
		new(convert.TopicRules).FromMQTT(nil, &m, 1, &r)
		s.ok(s.Broker().MQTT().Store().RetainAll("/", []mqttstore.Retained{{Topic: "t", Record: block.AppendRecord(nil, &r)}}))
		c := s.dial("c", resuming).subscribe(1, "t")
		c.send(0, message("t", "live", 0))
		c.take("t", "of yesterday", 1)
	})
}

func TestSessionGetsWhatIsSentToItsQueue(t *testing.T) {
	t.Parallel()
	s, name := startMQTT(t), meta.SessionPrefix+"cqos1"
	c := s.dial("c", resuming).subscribe(0, "t")
	var b block.Block
	b.Append(&block.Record{RoutingKey: []byte(name), Properties: []byte{0, 0}, Body: []byte("direct")})
	must(s.admin().QueueForRead(name)).Publish(&queue.Publication{Block: b})
	c.send(0, message("t", "live", 0))
	c.take(name, "direct", 1) // all messages of a quorum queue are persistent
}

func TestResumingNeedsTheTopicPermissions(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	must(s.Broker().Admin().PutUser(t.Context(), "other", cluster.Secret{Password: "other"}, nil))
	must(s.Broker().Admin().SetPermission(t.Context(), meta.Permission{User: "other", VHost: "/", Configure: ".*", Write: ".*", Read: ".*"}))
	must(s.Broker().Admin().SetTopicPermission(t.Context(), meta.TopicPermission{User: "other", VHost: "/", Exchange: "amq.topic", Read: "^public"}))
	c := s.dial("c", resuming).subscribe(1, "private/#")
	_, err := s.try("c", credentials("other", "other"), func(m *mq.Connect) { m.CleanStart = false })
	s.fails(err, mq.NotAuthorized, "private")
	s.equal("expiry", s.session("c").Expiry(), time.Hour)
	c.ping()
}

func TestQoS2BehindADeduplicatingExchange(t *testing.T) {
	t.Parallel()
	s := startMQTT(t, func(c *config.Config) { c.MQTT.Exchange = "once" })
	s.ok(s.admin().DeclareExchange(cluster.ExchangeSpec{Name: "once", Type: "topic", Durable: true,
		Arguments: wire.Table{}.Set("x-message-deduplication", wire.Bool(true)).Set("x-cache-size", wire.Int32(10))}))
	s.policy("full", `{"max-length":3,"overflow":"reject-publish"}`)
	s.dial("full", resuming).subscribe(1, "t").disconnect()
	p := s.dial("p", resuming)
	var accepted []string
	for i := range 6 {
		payload := strings.Repeat(fmt.Sprint(i), 1+min(i, 1)*block.LargeBody)
		if reason := p.publish(message("t", payload, 2)); reason == mq.Success {
			accepted = append(accepted, payload)
		} else {
			s.equal("reason", reason, mq.ImplementationError)
		}
	}
	s.equal("accepted", len(accepted), 3)
	c := s.dial("full", resuming)
	for _, payload := range accepted {
		c.take("t", payload, 1)
	}
}

// A node can hang after it has cancelled a session's consumer, and before it requeues the messages.
func TestSessionWaitsForMessagesThatAreHeld(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		s.dial("c", resuming).subscribe(1, "t").disconnect()
		for _, payload := range []string{"first", "second"} {
			s.dial("p").publish(message("t", payload, 1))
		}
		q := must(s.admin().QueueForRead(meta.SessionPrefix + "cqos1"))
		held, _, _, err := q.Get(false)
		s.ok(err)
		// The delay only gives a wrong delivery the time to happen.
		time.AfterFunc(300*time.Millisecond, func() {
			q.Settle(&queue.Settlement{Handle: q, Outcome: queue.Requeue, Ranges: []queue.Range{{First: held.First, Last: held.First}}})
		})
		c := s.dial("c", resuming)
		c.take("t", "first", 1)
		c.take("t", "second", 1)
	})
}
