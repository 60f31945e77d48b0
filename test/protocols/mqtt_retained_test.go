package protocols

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func retained(topic, payload string, qos uint8) mq.Message {
	m := message(topic, payload, qos)
	m.Retain = true
	return m
}

func TestRetainedSurviveRestart(t *testing.T) {
	t.Parallel()
	s, large := startMQTT(t), strings.Repeat("x", 600_000) // several parts and pages
	p := s.dial("p").subscribe(0, "other")
	s.equal("a subscription creates no store", s.Broker().State().AnyQueue("/", meta.MQTTStore) == nil, true)
	for _, m := range []mq.Message{retained("a/1", "old", 0), retained("a/1", large, 0), retained("a/2", "deleted", 1), retained("a/2", "", 0),
		retained("a/3.1", "dot", 2), retained("$a/4", "hidden", 1)} {
		p.publish(m)
	}
	s.stop()
	s = s.restarted()
	for _, c := range []mqttClient{s.dial("clean"), s.dial("kept", resuming)} {
		s.equal("retain flag", c.subscribe(1, "+/+").expect("a/1", large, 0).Retain, true)
		c.take("a/3.1", "dot", 1)
		c.subscribe(2, "$a/#").take("$a/4", "hidden", 1)
	}
}

func TestRetainedLimit(t *testing.T) {
	t.Parallel()
	s, large := startMQTT(t, func(c *config.Config) { c.MQTT.MaxRetainedBytes = 1 << 20 }), strings.Repeat("x", 600_000)
	p := s.dial("p", resuming)
	s.equal("first refused", p.publish(retained("a", large, 1)).Failed(), false)
	s.equal("QoS 1", p.publish(retained("b", large, 1)), mq.QuotaExceeded)
	s.equal("QoS 2", p.publish(retained("b", large, 2)), mq.QuotaExceeded)
	old := s.dial("old", version(mq.V311))
	old.send(1, retained("b", large, 1))
	_ = old.end()
	s.equal("refused", s.Broker().MQTT().Stats().Refused, 3)
}

func TestReadingRetainedCostsNoRaftEntry(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		s.dial("p").publish(retained("a/b", "x", 1))
		indexes := func() []uint64 {
			state := s.Broker().State()
			group, _ := s.Broker().Leaders().Replicas().Standing(state.AnyQueue("/", meta.MQTTStore).Group)
			return []uint64{state.Index(), group.Last}
		}
		time.Sleep(5 * time.Second) // for the entries that the start and the publish cause
		before := indexes()
		for i := range 50 {
			s.dial(fmt.Sprint(i)).subscribe(1, "a/#").take("a/b", "x", 1)
		}
		s.equal("indexes", indexes(), before)
	})
}

// The other nodes elect a leader as soon as their links break, while the old one still has its lease.
func TestDeposedLeaderServesNoOldRetainedMessage(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		old, other := mqttSiteAt(t, c.Nodes[0]), mqttSiteAt(t, c.Nodes[1])
		old.dial("first").publish(retained("t", "old", 1))
		store := old.Broker().State().AnyQueue("/", meta.MQTTStore)
		old.equal("the store's leader", old.Broker().Leaders().LeaderOf(store), old.Broker().Cluster().NodeID())
		writer := other.dial("writer")

		c.Isolate(old.host)
		for _, n := range c.Nodes[1:] {
			c.Reset(old.host, n)
		}
		old.equal("refused", writer.publish(retained("t", "new", 1)).Failed(), false)
		defer time.AfterFunc(time.Second, c.Heal).Stop()
		page := must(old.Broker().MQTT().Store().Page("/", "t", ""))
		if len(page.Messages) != 1 || !bytes.HasSuffix(page.Messages[0].Record, []byte("new")) {
			t.Errorf("the former leader reads %q, want the confirmed change", page.Messages)
		}
	})
}

// A subscriber that is too late for a message must find it in the store.
func TestRetainedIsStoredBeforeItIsRouted(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	c, p := s.dial("c").subscribe(0, "+"), s.dial("p")
	list := []mq.Message{retained("a", "1", 0), message("b", "2", 1), message("b", "3", 1), retained("c", "4", 2), message("b", "5", 0)}
	var burst []byte
	for i, m := range list {
		burst = (&mq.Publish{Message: m, ID: uint16(i)}).Append(burst, mq.V5)
	}
	began := time.Now()
	s.ok(p.Send(burst))
	for _, m := range list {
		c.take(string(m.Topic), string(m.Payload), 0)
		if s.Broker().MQTT().Stats().Retained == 0 && time.Since(began) < time.Second { // a slow store is overtaken
			t.Fatal("the message is not in the store")
		}
	}
	p.await(mq.TypePuback, 1)
	p.await(mq.TypePuback, 2)
	p.await(mq.TypePubrec, 3)
}

func TestRetainingWithoutAStoreEndsTheConnection(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		all := startMQTTCluster(t)
		testwait.Until(t, "three voters", func() bool { return len(all[0].Broker().Meta().Voters()) == 3 })
		clients := []mqttClient{all[0].dial("clean"), all[0].dial("kept", resuming)}
		all[1].stop()
		all[2].stop()
		for _, c := range clients {
			c.send(1, retained("t", "x", 2))
		}
		for _, c := range clients {
			all[0].fails(c.end(), mq.ServerBusy, "does not answer")
		}
	})
}
