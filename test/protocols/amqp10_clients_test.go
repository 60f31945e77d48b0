package protocols

import (
	"fmt"
	"io"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/Azure/go-amqp"
	old "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// These tests hold what RabbitMQ's own clients expect. They run on fake time.

func (s simulated) session() *amqp.Session {
	c := must(amqp.NewConn(s.ctx, must(s.cluster.Dial(s.ctx, s.host.AMQP())), &amqp.ConnOptions{SASLType: amqp.SASLTypePlain("guest", "guest")}))
	s.Cleanup(func() { _ = c.Close() })
	return must(c.NewSession(s.ctx, nil))
}

// aroundUpgrade compares what see returns before and after the end of an upgrade. Each call gets
// another name for its queues.
func aroundUpgrade(t *testing.T, before, after string, see func(s simulated, name string) []any) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.UpgradedFrom(t, meta.Release04))
		s := simulatedAt(t, c, c.Nodes[0])
		s.equal("before", fmt.Sprint(see(s, "before")), before)
		s.ok(s.host.FinishUpgrade(false))
		s.equal("after", fmt.Sprint(see(s, "after")), after)
	})
}

func TestDeadLetterKeepsItsCount(t *testing.T) {
	aroundUpgrade(t, "[0 0 1 0 0 1 2 0]", "[0 0 1 2 2 1 2 3]", func(s simulated, name string) (counts []any) {
		s.declare(name+"0", "quorum", deadLettersTo(name+"1")...)
		s.declare(name+"1", "classic", deadLettersTo(name+"2")...)
		s.declare(name+"2", "quorum", append(deadLettersTo(name+"3"), number("x-delivery-limit", 2))...)
		s.declare(name+"3", "classic")
		s.put(name+"0", 0)
		release, fail, reject := amqp.ModifyMessageOptions{}, amqp.ModifyMessageOptions{DeliveryFailed: true}, amqp.ModifyMessageOptions{UndeliverableHere: true}
		for i, outcomes := range [][]amqp.ModifyMessageOptions{{release, fail, reject}, {reject}, {fail, fail, fail}, {reject}} {
			r := must(s.session().NewReceiver(s.ctx, fmt.Sprint("/queues/", name, i), nil))
			for _, o := range outcomes {
				m := s.next(r, "")
				counts = append(counts, m.Header.DeliveryCount)
				s.ok(r.ModifyMessage(s.ctx, m, &o))
			}
		}
		return counts
	})
}

func TestBinaryValuesBecomeStrings(t *testing.T) {
	aroundUpgrade(t, "[[[97] [[98] map[k:[99]]] [1]] [97] [100] [97] [100] [97]]", "[[a [b map[k:c]] [1]] a [100] a d [97]]", func(s simulated, name string) (seen []any) {
		m := &amqp.Message{Data: [][]byte{{}}, Properties: &amqp.MessageProperties{MessageID: []byte{1}},
			ApplicationProperties: map[string]any{"v": []byte("a")}, Annotations: amqp.Annotations{"x-v": []any{[]byte("b"), map[string]any{"k": []byte("c")}}}}
		s.ok(s.ch.Qos(10, 0, false))
		for _, kind := range []string{"classic", "stream"} {
			out, args := must(s.session().NewSender(s.ctx, s.declare(name+kind, kind), nil)), old.Table{"x-stream-offset": "first"}
			if kind == "classic" {
				s.ok(out.Send(s.ctx, m, nil))
				h := s.get(name+kind, "0 - -").Headers
				seen, args = append(seen, []any{h["v"], h["x-v"], h["x-message-id"]}), nil
			}
			s.ok(out.Send(s.ctx, m, nil))
			s.ok(s.ch.Publish("", name+kind, false, false, old.Publishing{Headers: old.Table{"v": []byte("d")}}))
			in := must(s.ch.Consume(name+kind, "", false, false, false, false, args))
			seen = append(seen, (<-in).Headers["v"], (<-in).Headers["v"])
		}
		r := must(s.session().NewReceiver(s.ctx, "/queues/"+name+"stream", &amqp.ReceiverOptions{Filters: []amqp.LinkFilter{amqp.NewLinkFilter(offsetSpec, 0, "first")}}))
		return append(seen, s.next(r, "").ApplicationProperties["v"])
	})
}

func TestContentLengthOfSTOMP(t *testing.T) {
	aroundUpgrade(t, "[<nil>]", "[4]", func(s simulated, name string) []any {
		r, c := must(s.session().NewReceiver(s.ctx, s.declare(name, "classic"), nil)), must(s.cluster.Dial(s.ctx, s.host.STOMP()))
		defer c.Close()
		must(io.WriteString(c, "CONNECT\nlogin:guest\npasscode:guest\n\n\x00SEND\ndestination:/amq/queue/"+name+"\ncontent-length:4\n\nbody\x00"))
		return []any{s.next(r, "body").ApplicationProperties["content-length"]}
	})
}

func TestLinkOutlivesLargeBody(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, func(c *config.Config) { c.AMQP.MaxMessageSize = 100 })
		s := simulatedAt(t, c, c.Nodes[0])
		out := must(s.session().NewSender(s.ctx, s.declare("q", "classic"), nil))
		s.send(out, "a")
		s.fails(out.Send(s.ctx, amqp.NewMessage(make([]byte, 101)), nil), "message-size-exceeded")
		s.send(out, "b")
		s.holds("q", 2, 0)
	})
}

// streamPublisher returns a function that publishes two messages of some size, and reports whether
// all so far are confirmed. An alarm may let the first one in.
func (s simulated) streamPublisher(name string) func(size int) bool {
	s.declare(name, "stream")
	var sent, confirmed atomic.Uint64
	c := must(client.Open(s.ctx, must(s.cluster.Dial(s.ctx, s.host.Stream())),
		client.Options{Confirmed: func(_ uint8, ids []uint64) { confirmed.Add(uint64(len(ids))) }}))
	s.Cleanup(c.Abort)
	s.ok(c.DeclarePublisher(0, "", name))
	return func(size int) bool {
		go func() {
			for range 2 {
				time.Sleep(2 * time.Second)
				_ = c.Publish(0, sent.Add(1), make([]byte, size)) // its confirm would be missing
			}
		}()
		time.Sleep(5 * time.Second)
		return confirmed.Load() == sent.Load()
	}
}

func TestStreamPublishersInAlarms(t *testing.T) {
	testwait.Long(t)
	aroundUpgrade(t, "[false]", "[true]", func(s simulated, name string) []any {
		s.host.UseMemory(1 << 20)
		s.ok(s.Adjust(map[string]string{"memory.limit": config.BlockPublishers}))
		return []any{s.streamPublisher(name)(1)}
	})
	testcluster.Run(t, func(t *testing.T) {
		const percent = 10 << 20
		c := testcluster.Start(t, 2, func(c *config.Config) { c.Memory.Limit, c.Memory.Total = 100*percent, 200*percent })
		s, other := simulatedAt(t, c, c.Nodes[0]), c.Nodes[1]
		flows := s.streamPublisher("log")
		for _, n := range c.Nodes {
			for _, used := range []int64{108, 112, 102} {
				n.UseMemory(used * percent)
				s.equal(fmt.Sprintf("confirms with %s at %d%%", n.Name, used), flows(1), used < 110)
			}
		}
		conn := must(c.DialAMQP(s.host.URL()))
		told := conn.NotifyBlocked(make(chan old.Blocking, 4))
		s.ok(must(conn.Channel()).Publish("", "log", false, false, old.Publishing{}))
		s.equal("what blocks other protocols", (<-told).Reason, "low on memory")
		other.FillDisk(200 << 20)
		s.equal("confirms in a disk alarm", flows(1), false)
		other.FillDisk(math.MaxInt64)
		s.equal("confirms of a usual frame", flows(1<<20), true)
		s.equal("confirms of a huge frame", flows(3<<20), false)
		s.host.UseMemory(0)
		other.UseMemory(0)
		time.Sleep(5 * time.Second)
		s.equal("confirms after the alarm", flows(1), true)
		s.ok(conn.Close())
	})
}
