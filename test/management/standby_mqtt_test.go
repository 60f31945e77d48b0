package management

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// sendExactlyOnce publishes to the topic "t" from a persistent session.
func (s *site) sendExactlyOnce(payloads ...string) {
	s.t.Helper()
	s.device("sender", func(c *testmqtt.Client) {
		for _, payload := range payloads {
			m := wiremqtt.Publish{ID: 1, Message: wiremqtt.Message{Topic: []byte("t"), Payload: []byte(payload), QoS: 2}}
			s.must(c.Send(m.Append(nil, c.Version)))
			s.ok(c.Await(wiremqtt.TypePubrec))
			s.must(c.Send(wiremqtt.Ack{Type: wiremqtt.TypePubrel, ID: m.ID}.Append(nil, c.Version)))
			s.ok(c.Await(wiremqtt.TypePubcomp))
		}
	})
}

// declareNarrow declares a queue for the topic "t", which a policy limits to one message.
func (s *site) declareNarrow(name, kind string) {
	s.t.Helper()
	s.propose(meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: name, Pattern: "^" + name + "$", ApplyTo: "queues",
		Definition: []byte(`{"max-length":1,"overflow":"reject-publish"}`)}})
	s.declare(name, kind, nil)
	s.must(s.channel().QueueBind(name, "t", "amq.topic", false, nil))
}

// congestedPair returns a complete copy of a primary whose queue "roomy" has the messages 1 to 3. Its
// queue "full" has taken only the first.
func congestedPair(t *testing.T) (a, b *site) {
	a, b = startPair(t)
	a.declare("full", "quorum", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	a.declare("roomy", "quorum", nil)
	for _, name := range []string{"full", "roomy"} {
		a.must(a.channel().QueueBind(name, "t", "amq.topic", false, nil))
	}
	a.sendExactlyOnce("1", "2", "3")
	b.awaitCopy()
	return a, b
}

func (s *site) awaitRelays() {
	s.t.Helper()
	time.Sleep(time.Second) // in which a store notices that its cluster serves
	s.await("an idle MQTT store", func(*adminv1.Standby) bool { return s.Nodes[0].Broker().MQTT().Stats().Waiting == 0 })
}

func TestSwitchoverTakesQoS2ForFullQueue(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := congestedPair(t)
		b.takeOver(a)
		b.awaitRelays()
		b.expect("full", "1", "2", "3")
		b.expect("roomy", "1", "2", "3")
	})
}

func TestPromotionHasQoS2ForFullQueue(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := congestedPair(t)
		a.stopAndStart()
		b.awaitCopy()
		a.Nodes[0].Kill()
		b.stopAndStart()
		b.promote()
		b.expectFlags("full", "1*", "2*", "3*")
		b.expect("roomy", "1", "2", "3")
		b.stopAndStart()
		b.awaitRelays()
		b.expect("full")
	})
}

func TestRelayedQoS2LeavesTheStandby(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := congestedPair(t)
		a.expect("full", "1", "2", "3")
		b.awaitCopy()
		b.awaitCopy() // removals follow their round
		b.promote()
		b.awaitRelays()
		b.expect("full")
	})
}

func TestRelayedQoS2StaysUntilACompleteRound(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := congestedPair(t)
		b.Nodes[0].FillDisk(10 << 20)
		b.awaitError()
		a.put("q", "lags")
		b.await("the lag", func(st *adminv1.Standby) bool { return st.GetLaggingCount() > 0 })
		a.expect("full", "1", "2", "3")
		time.Sleep(5 * time.Second)
		a.Nodes[0].Kill()
		b.Nodes[0].MendDisk()
		b.promote()
		b.expect("full", "1", "2", "3")
	})
}

func TestLostQoS2IsHandedBack(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := congestedPair(t)
		a.must(a.channel().QueueUnbind("roomy", "t", "amq.topic", nil))
		older := a.snapshot(a.Nodes[0])
		a.sendExactlyOnce("lost")
		b.awaitCopy()
		a.startFrom(a.Nodes[0], older)
		b.awaitKept(1)
		b.handBack(1)
		a.expect("full", "1", "2", "3", "lost")
	})
}

// The restarted store has the message "2" for two queues, and the standby has it for one.
func TestQoS2ThatWaitsForMoreQueuesIsNotKept(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.declareNarrow("full", "quorum")
		a.declareNarrow("drained", "quorum")
		a.sendExactlyOnce("1", "2")
		older := a.snapshot(a.Nodes[0])
		a.expect("drained", "1", "2")
		a.publishMQTT("r/lost", "lost", true)
		b.awaitCopy()
		b.awaitCopy() // removals follow their round
		a.startFrom(a.Nodes[0], older)
		b.awaitKept(1)
		b.handBack(1)
		a.expect("full", "1", "2")
		a.expect("drained", "1", "2")
		a.awaitRelays()
		a.expect("full")
	})
}

// forgetTime is more than a cluster without a pair remembers a cleared topic.
const forgetTime = 4 * time.Minute

func TestRescueRevivesNoClearedTopic(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.publishMQTT("r/deleted", "copied", true)
		b.awaitCopy()
		between(a, b, (*testnet.Proxy).Cut)
		for _, name := range []string{"cleared", "deleted", "untouched"} {
			a.publishMQTT("r/"+name, name, true)
		}
		b.promote()
		b.publishMQTT("r/cleared", "", true)
		b.ok(b.admin.DeleteRetained(b.ctx, &adminv1.DeleteRetainedRequest{Vhost: "/", Filter: "r/deleted"}))
		b.publishMQTT("r/later", "", true)
		a.publishMQTT("r/later", "later", true)
		b.stopAndStart()
		time.Sleep(forgetTime)
		between(a, b, (*testnet.Proxy).Mend)
		a.awaitRole(superseded)
		a.rescue()
		b.equal("retained", b.retained("r/#"), "[later untouched]")
	})
}

func TestHandBackRevivesNoClearedTopic(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b, _ := rolledBackPair(t)
		a.publishMQTT("r/early", "", true)
		time.Sleep(forgetTime)
		b.handBack(4)
		a.equal("retained", a.retained("r/#"), "[lost]")
	})
}
