package mqtt_test

import (
	"flag"
	"fmt"
	"runtime"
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
	all := startCluster(t)
	testwait.Until(t, "three voters", func() bool { return len(all[0].Broker().Meta().Voters()) == 3 })
	for i, s := range all { // creates the Raft groups
		s.dial(fmt.Sprint("first", i), resuming).publish(retained("motd", "hello", 1))
	}
	before := liveBytes()
	each := func(what string, nodes []site, options []option, visit func(c client, topic string)) {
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
	each("create and subscribe", all, []option{resuming}, func(c client, topic string) { c.subscribe(2, topic) })
	each("clean sessions read a retained message", all, nil, func(c client, _ string) { c.subscribe(0, "+").take("motd", "hello", 0) })
	each("resume", all, []option{resuming}, func(client, string) {})
	all[0].stop()
	each("resume without a node, one message with QoS 1", all[1:], []option{resuming}, func(c client, topic string) {
		c.send(1, message(topic, "x", 1))
		for range 2 { // PUBACK and PUBLISH, in any order
			must(c.Next())
		}
	})
	measureQoS2(all[1], all[2])
}

// measureQoS2 sends messages from one persistent session to another, 500 at a time.
func measureQoS2(from, to site) {
	const window, rounds = 500, 40
	p, c, began := from.dial("p", resuming), to.dial("c", resuming).subscribe(2, "t"), time.Now()
	for range rounds {
		for id := range uint16(window) {
			p.send(id+1, message("t", "sixteen bytes...", 2))
		}
		for _, peer := range []client{p, c} {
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
