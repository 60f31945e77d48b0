package management

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// awaitParked waits until the MQTT store of a standby with one node has so many batches.
func (s *site) awaitParked(batches int) {
	s.t.Helper()
	s.await("the parked batches", func(*adminv1.Standby) bool {
		e := s.Nodes[0].Broker().Engine(s.state().AnyQueue("/", meta.MQTTStore).ID)
		return e != nil && len(e.MQTT.Parked()) == batches
	})
}

func TestQoS2ForRemovedNodeIsHandedBack(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		const session = "mqtt-subscription-deviceqos1"
		a, b := startSource(t, 3), startSite(t, 1)
		b.follow(a)
		lost := a.Nodes[2]
		a.declareNarrow("full", "classic")
		a.device("device", func(c *testmqtt.Client) { a.must(c.Subscribe(1, "t")) })
		a.ok(a.admin.ConvertQueue(a.ctx, &adminv1.ConvertQueueRequest{Vhost: "/", Name: session, Type: "classic"}))
		for _, name := range []string{"full", session} {
			a.ok(a.admin.MoveQueue(a.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: name, Node: lost.Name}))
		}
		a.sendExactlyOnce("1")
		a.awaitRelays()
		b.awaitCopy()

		lost.Kill()
		time.Sleep(20 * time.Second) // of fake time, in which the others notice and elect new leaders
		a.sendExactlyOnce("2", "3")
		b.awaitParked(2)
		a.ok(a.admin.RemoveNode(a.ctx, &adminv1.RemoveNodeRequest{Node: lost.Name, Force: true}))
		b.awaitCopy()
		a.awaitKept(6)
		b.handBack(6)
		a.expect("full", "1", "2", "3")
		a.device("device", func(c *testmqtt.Client) { a.equal("session", a.received(c), "[1 2 3]") })
		b.awaitParked(0)
	})
}

func TestEmptyCopyIsKeptForItsQoS2(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.declare("shut", "classic", amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
		a.must(a.channel().QueueBind("shut", "t", "amq.topic", false, nil))
		a.sendExactlyOnce("1")
		b.awaitCopy()
		between(a, b, (*testnet.Proxy).Cut)
		a.loseAndRedeclare("shut")
		between(a, b, (*testnet.Proxy).Mend)
		b.awaitKept(1)
		b.handBack(1)
		a.expectFlags("shut", "1*")
	})
}

func TestEndsOfQoS2ForLostQueue(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	all := []string{"1", "2", "3"}
	for name, end := range map[string]func(a, b *site) (want []string){
		"promotion": func(_, b *site) []string {
			b.promote()
			return all
		},
		"switchover": func(a, b *site) []string {
			b.takeOver(a)
			return all
		},
		"further notices and restarts": func(a, b *site) []string {
			a.announce(meta.MessagesLost, "full")
			a.stopAndStart()
			b.stopAndStart()
			b.awaitCopy()
			b.handBack(3)
			b.takeOver(a)
			return all
		},
		"a kept store": func(a, b *site) []string {
			a.announce(meta.MessagesLost, meta.MQTTStore)
			b.await("the store", func(st *adminv1.Standby) bool { return st.GetKeptCount() == 2 })
			b.handBack(3)
			b.takeOver(a)
			b.equal("messages", len(b.take("full", 3, "")), 3) // the store and the queue return together
			return nil
		},
		"discard": func(_, b *site) []string {
			b.ok(b.pair.HandBack(b.ctx, &adminv1.HandBackRequest{Discard: true}))
			b.awaitParked(0)
			b.await("a new copy", func(*adminv1.Standby) bool {
				r, err := b.admin.GetQueue(b.ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: "full"})
				return err == nil && r.GetQueue().GetType() == "classic"
			})
			b.awaitCopy()
			b.promote()
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				a, b := startPair(t)
				a.declareNarrow("full", "quorum")
				a.declareNarrow("other", "quorum")
				a.sendExactlyOnce(all...)
				b.awaitCopy()
				a.loseAndRedeclare("full")
				a.expect("other", all...)
				b.awaitKept(3)
				b.awaitCopy()
				b.awaitCopy() // removals follow their round
				b.expect("full", end(a, b)...)
				b.awaitRelays()
				b.expect("full")
				b.expect("other")
			})
		})
	}
}

func TestQoS2GoesWithWhatAUserDeletes(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for name, remove := range map[string]func(a, b *site){
		"deletion": func(a, _ *site) { a.ok(a.channel().QueueDelete("full", false, false, false)) },
		"erasure": func(a, _ *site) {
			a.announce(meta.QueueLost, "full")
			a.ok(a.admin.DeleteQueue(a.ctx, &adminv1.DeleteQueueRequest{Vhost: "/", Name: "full", Forever: true}))
		},
		"vhost": func(a, b *site) {
			a.loseAndRedeclare("full")
			b.awaitKept(3)
			between(a, b, (*testnet.Proxy).Cut)
			definitions := a.export()
			a.ok(a.admin.DeleteVHost(a.ctx, &adminv1.DeleteVHostRequest{Name: "/"}))
			a.define(definitions)
			a.ch = nil
			between(a, b, (*testnet.Proxy).Mend)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				a, b := congestedPair(t)
				remove(a, b)
				a.declare("full", "classic", nil)
				b.awaitCopy()
				b.handBack(0)
				a.expect("full")
				b.awaitCopy() // removals follow their round
				b.promote()
				b.awaitRelays()
				b.expect("full")
			})
		})
	}
}
