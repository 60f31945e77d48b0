package protocols

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// twoQueues is a cluster on fake time with the queues "bulk" and "urgent". Workers use its first
// node, which is some milliseconds away from the second.
type twoQueues struct {
	amqp10Site
	cluster   *testcluster.Cluster
	publisher *amqp.Channel
}

// inEachPlace runs a test with each of the queues on the worker's node, and on the other.
func inEachPlace(t *testing.T, test func(twoQueues)) {
	t.Parallel()
	for _, homes := range [][2]int{{0, 0}, {0, 1}, {1, 0}, {1, 1}} {
		t.Run(fmt.Sprintf("bulk on %d, urgent on %d", homes[0], homes[1]), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 2)
				for i, name := range []string{"bulk", "urgent"} {
					amqp10SiteAt(t, c.Nodes[homes[i]]).declare(name, "classic")
				}
				c.Slow(c.Nodes[0], c.Nodes[1], 3*time.Millisecond)
				s := twoQueues{amqp10Site: amqp10Site{t, c.Nodes[0].Node(), t.Context(), c.Nodes[0]}, cluster: c}
				s.publisher = s.channel()
				s.ok(s.publisher.Confirm(false))
				test(s)
			})
		})
	}
}

func (s twoQueues) channel() *amqp.Channel {
	c := must(s.cluster.DialAMQP(s.host.URL()))
	s.Cleanup(func() { c.Close() })
	return must(c.Channel())
}

// fill publishes n messages that end with the queue's name.
func (s twoQueues) fill(queue string, n, padding int) {
	var last *amqp.DeferredConfirmation
	for range n {
		body := append(make([]byte, padding), queue...)
		last = must(s.publisher.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: body}))
	}
	s.equal("confirmed", last.Wait(), true)
}

// wantTurns publishes single urgent jobs, and fails if one waits for more than most others. work
// does the next job and returns its body.
func (s twoQueues) wantTurns(jobs, most int, work func() []byte) {
	s.Helper()
	for range jobs {
		s.fill("urgent", 1, 0)
		for before := 0; !bytes.HasSuffix(work(), []byte("urgent")); before++ {
			if before == most {
				s.Fatalf("an urgent job waits for more than %d others", most)
			}
		}
	}
}

func TestQueuesTakeTurnsUnderAGlobalPrefetch(t *testing.T) {
	inEachPlace(t, func(s twoQueues) {
		const prefetch = 4
		s.fill("bulk", 1000, 0)
		worker, jobs := s.channel(), make(chan amqp.Delivery, prefetch)
		s.ok(worker.Qos(prefetch, 0, true))
		for _, name := range []string{"urgent", "bulk"} {
			deliveries := must(worker.Consume(name, name, false, false, false, false, nil))
			go func() {
				for d := range deliveries {
					jobs <- d
				}
			}()
		}
		// During a long job, the worker's node returns what a leader has sent ahead.
		for _, length := range []time.Duration{10 * time.Millisecond, time.Second} {
			s.wantTurns(20, prefetch+2, func() []byte {
				d := <-jobs
				time.Sleep(length) // the job
				s.ok(d.Ack(false))
				return d.Body
			})
		}
	})
}

// A queue has asked for a turn, and loses its message before it gets one.
func TestUnusedTurnDelaysNobody(t *testing.T) {
	inEachPlace(t, func(s twoQueues) {
		s.fill("bulk", 10, 0)
		worker := s.channel()
		s.ok(worker.Qos(1, 0, true))
		bulk := must(worker.Consume("bulk", "bulk", false, false, false, false, nil))
		must(worker.Consume("urgent", "urgent", false, false, false, false, nil))
		d := <-bulk
		s.fill("urgent", 1, 0)
		time.Sleep(time.Second) // the worker's node returns it
		s.equal("purged", must(s.publisher.QueuePurge("urgent", false)), 1)
		began := time.Now()
		for range 3 {
			s.ok(d.Ack(false))
			d = <-bulk
		}
		if took := time.Since(began); took > 50*time.Millisecond {
			s.Errorf("three deliveries took %v", took)
		}
	})
}

// A worker without a prefetch limit reads slowly, so its outbox is always full.
func TestQueuesTakeTurnsInAnOutbox(t *testing.T) {
	inEachPlace(t, func(s twoQueues) {
		const size = 100 << 10
		s.fill("bulk", 400, size)
		c := &testfront.Client{T: s.T, Conn: must(s.cluster.Dial(s.ctx, s.host.AMQP())), Patience: testwait.Patience}
		defer c.Conn.Close()
		c.Shake(wire.ConnectionTuneOk{ChannelMax: 1, FrameMax: 131072}, nil)
		c.Channel(1)
		for _, name := range []string{"urgent", "bulk"} {
			c.Send(1, &wire.BasicConsume{Queue: name, ConsumerTag: name, NoWait: true})
		}
		s.wantTurns(4, (8<<20)/size, func() []byte {
			time.Sleep(200 * time.Millisecond) // the job
			testfront.Expect[*wire.BasicDeliver](c, 1)
			_, body := c.Content(1)
			return []byte(body)
		})
	})
}

// Both links have credit enough, and the window of their session is what paces them.
func TestLinksTakeTurnsInASession(t *testing.T) {
	inEachPlace(t, func(s twoQueues) {
		const window = 4
		s.fill("bulk", 1000, 0)
		c := must(test10.Login(must(s.cluster.Dial(s.ctx, s.host.AMQP())), "PLAIN", []byte("\x00guest\x00guest")))
		defer c.Close()
		urgent, bulk := must(c.Attach(from("/queues/urgent"))), must(c.Attach(from("/queues/bulk")))
		c.Window = window
		c.Flow(urgent, 0, 1000, false)
		c.Flow(bulk, 0, 1000, false)
		received := 0
		s.wantTurns(10, 4*window, func() []byte {
			id, message, err := c.Receive()
			s.ok(err)
			time.Sleep(time.Second) // the job
			c.Settle(id, id, wire10.State{Code: wire10.CodeAccepted})
			received++
			if received%window == 0 {
				c.Flow(bulk, 0, 1000, false)
			}
			return message
		})
	})
}

// A client with room for one message has two shared subscriptions with a backlog, and one of its own.
func TestSubscriptionsTakeTurnsInTheMQTTWindow(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		dial := func(id string) mqttClient {
			m := mq.Connect{Version: mq.V5, CleanStart: true, ClientID: []byte(id), User: []byte("guest"), Password: []byte("guest")}
			property(mq.ReceiveMaximum, 1)(&m)
			return mqttClient{must(testmqtt.Connect(must(c.Dial(t.Context(), c.Nodes[0].MQTT())), m)), mqttSite{T: t}}
		}
		worker, publisher := dial("worker").subscribe(1, "$share/a/bulk", "$share/b/bulk", "urgent"), dial("publisher")
		for range 50 {
			publisher.publish(message("bulk", "", 1))
		}
		for range 5 {
			publisher.publish(message("urgent", "", 1))
		}
		counts := map[string]int{}
		for range 15 {
			m := must(worker.Receive())
			counts[string(m.Topic)]++
			time.Sleep(time.Second) // the job
			worker.ack(mq.TypePuback, m.ID)
		}
		worker.s.equal("deliveries", counts, map[string]int{"bulk": 10, "urgent": 5})
	})
}
