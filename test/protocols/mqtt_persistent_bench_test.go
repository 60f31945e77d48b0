package protocols

import (
	"flag"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var sessions = flag.Int("sessions", 0, "number of persistent sessions for TestSessionCost")

// TestSessionCost reports what persistent sessions cost three nodes in one process.
func TestSessionCost(t *testing.T) {
	if *sessions == 0 {
		t.Skip("a measurement; give -sessions") // it takes the whole machine
	}
	all := startMQTTCluster(t)
	testwait.Until(t, "three voters", func() bool { return len(all[0].Broker().Meta().Voters()) == 3 })
	for i, s := range all { // creates the Raft groups
		s.dial(fmt.Sprint("first", i), resuming).publish(retained("motd", "hello", 1))
	}
	before := liveBytes()
	each := func(what string, nodes []mqttSite, options []option, visit func(c mqttClient, topic string)) {
		const atOnce = 250
		var running sync.WaitGroup
		began := time.Now()
		for first := range atOnce {
			running.Go(func() {
				for i := first; i < *sessions; i += atOnce {
					c := nodes[i%len(nodes)].dial(fmt.Sprint(len(options), "device", i), options...)
					visit(c, fmt.Sprint("down/", i))
					c.disconnect()
					_ = c.Close()
					*c.Client = testmqtt.Client{Conn: c.Conn} // the test's cleanup would keep its buffers
				}
			})
		}
		running.Wait()
		t.Logf("%s: %v; then %d bytes of heap a session and node", what, time.Since(began), (liveBytes()-before)/3/int64(*sessions))
	}
	each("create and subscribe", all, []option{resuming}, func(c mqttClient, topic string) { c.subscribe(2, topic) })
	each("clean sessions read a retained message", all, nil, func(c mqttClient, _ string) { c.subscribe(0, "+").take("motd", "hello", 0) })
	each("resume", all, []option{resuming}, func(mqttClient, string) {})
	all[0].stop()
	each("resume without a node, one message with QoS 1", all[1:], []option{resuming}, func(c mqttClient, topic string) {
		c.send(1, message(topic, "x", 1))
		for range 2 { // PUBACK and PUBLISH, in any order
			must(c.Next())
		}
	})
	measureQoS2(all[1], all[2])
}

var topics = flag.Int("topics", 0, "number of retained messages of 1 kB for TestRetainedCost")

// TestRetainedCost reports how a large store bears updates, its snapshots and a change of leader.
func TestRetainedCost(t *testing.T) {
	if *topics == 0 {
		t.Skip("a measurement; give -topics") // it takes the whole machine
	}
	const window = 500
	all, payload := startMQTTCluster(t), strings.Repeat("x", 1000)
	testwait.Until(t, "three voters", func() bool { return len(all[0].Broker().Meta().Voters()) == 3 })
	p, before := all[0].dial("p"), liveBytes()
	for round := range 12 { // with 48,000 topics, enough for a snapshot
		began, longest := time.Now(), time.Duration(0)
		for first := 0; first < *topics; first += window {
			sent := time.Now()
			for i := range window {
				p.send(uint16(i+1), retained(fmt.Sprint("t/", first+i), payload, 1))
			}
			for i := range window {
				p.s.equal("refused", p.await(mq.TypePuback, uint16(i+1)).Failed(), false)
			}
			longest = max(longest, time.Since(sent))
		}
		t.Logf("round %d: %v, at most %v for %d messages", round, time.Since(began), longest, window)
	}
	t.Logf("%d MiB counted, %d MiB of heap on three nodes", all[0].Broker().MQTT().Stats().RetainedBytes>>20, (liveBytes()-before)>>20)
	began := time.Now()
	all[0].stop()
	all[1].dial("c").subscribe(0, "t/0").take("t/0", payload, 0)
	t.Logf("stop of the leader and first read: %v", time.Since(began))
}

// measureQoS2 sends messages from one persistent session to another, 500 at a time.
func measureQoS2(from, to mqttSite) {
	const window, rounds = 500, 40
	p, c, began := from.dial("p", resuming), to.dial("c", resuming).subscribe(2, "t"), time.Now()
	for range rounds {
		for id := range uint16(window) {
			p.send(id+1, message("t", "sixteen bytes...", 2))
		}
		for _, peer := range []mqttClient{p, c} {
			for range 2 * window {
				var m mq.Publish
				var a mq.Ack
				if packet := must(peer.Next()); packet.Type == mq.TypePublish {
					from.ok(m.Parse(packet, mq.V5))
					peer.ack(mq.TypePubrec, m.ID)
				} else if from.ok(a.Parse(packet, mq.V5)); a.Type != mq.TypePubcomp {
					peer.ack(a.Type+1, a.ID)
				}
			}
		}
	}
	from.Logf("QoS 2: %.0f messages a second", window*rounds/time.Since(began).Seconds())
}

func liveBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
