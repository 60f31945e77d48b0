//go:build e2e

package differential

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// The scenes in this file compare when deliveries, messages, queues and sessions run out of time.

func (g *generator) shortTime() time.Duration {
	return time.Duration(500+g.IntN(2500)) * time.Millisecond
}

// hasInput waits for up to one look.
func (c *rawClient) hasInput() bool {
	check(c.SetReadDeadline(time.Now().Add(look)))
	_, err := c.in.Peek(1)
	check(c.SetReadDeadline(time.Now().Add(patience)))
	return !errors.Is(err, os.ErrDeadlineExceeded)
}

// holdJob has a worker that never finishes its jobs, of a queue with a consumer timeout.
func (g *generator) holdJob() {
	limit, b := g.shortTime(), jobs{count: g.around(counts, 0, 256), size: 16}
	q, prefetch := g.newQueue(g.queueKind(), object{"x-consumer-timeout": limit.Milliseconds()}), pick(g, 1, b.count)
	g.burst(target{key: q.name}, b)
	g.timeout("consumer timeout", fmt.Sprintf("hold %d jobs", prefetch), limit, func(s *side, witness *rawClient) span {
		since := time.Now()
		c := s.worker(q, prefetch)
		var closed *wire.ChannelClose
		waited := watch(witness, since, mostLooks, func() bool {
			for closed == nil && c.hasInput() {
				closed, _ = c.read().(*wire.ChannelClose)
			}
			return closed != nil
		})
		if closed != nil {
			s.facts.note("load consumer timeout", closed.ReplyText)
		}
		check(c.Close())
		return waited
	})
	g.expect(q, b.count)
}

// outliveTTL lets a whole backlog expire into another queue.
func (g *generator) outliveTTL() {
	ttl, b := g.shortTime(), jobs{count: g.around(counts, 0, 2048), size: 16}
	q, dead := g.withDeadLetters(g.queueKind(), object{"x-message-ttl": ttl.Milliseconds()})
	g.timeout("message TTL", fmt.Sprintf("publish %v, and wait for their dead letters", b), ttl, func(s *side, witness *rawClient) span {
		c, since := s.worker(dead, 0), time.Now()
		s.burst(target{key: q.name}, b)
		waited := watch(witness, since, mostLooks, c.hasInput)
		s.facts.note("messages expired", runs(numbers(c.work(b.count, 100))))
		return waited
	})
}

// leaveUnused lets a queue with x-expires go, perhaps after one more use.
func (g *generator) leaveUnused() {
	limit, q := g.shortTime(), queue{g.newName("unused"), "classic"}
	pause := maybe(g, limit/2, limit*9/10)
	use := pick[wire.Method](g, &wire.BasicGet{Queue: q.name}, &wire.QueueDeclare{Queue: q.name, Passive: true})
	g.own("queues/~/" + q.name)
	text := fmt.Sprintf("declare %s with x-expires of %v, and send %T after %v", q.name, limit, use, pause)
	g.timeout("unused queue", text, limit, func(s *side, witness *rawClient) span {
		c, since := s.dialRaw(0), time.Now()
		call[*wire.QueueDeclareOk](c, &wire.QueueDeclare{Queue: q.name, Durable: true,
			Arguments: wire.Table{{Name: "x-expires", Value: wire.Int64(limit.Milliseconds())}}})
		time.Sleep(pause) // the silence that is tested
		asked := time.Now()
		if _, gone := call[wire.Method](c, use).(*wire.ChannelClose); gone {
			return span{atMost: time.Since(since)}
		}
		if time.Since(since) < limit-coarse { // a later request may cross the broker's decision
			since = asked
		}
		return watch(witness, since, mostLooks, func() bool {
			time.Sleep(look) // nothing tells a client that a queue has gone
			status, _ := s.call("guest", "GET", "queues/~/"+q.name+"?disable_stats=true", nil)
			return status == http.StatusNotFound
		})
	})
}

// delayWill has an MQTT client that goes away. Its will is due after its delay, or with the end of
// its session if that is sooner.
func (g *generator) delayWill() {
	q, delay, expiry := g.newQueue("classic", object{}), 1+g.IntN(3), pick(g, 1, 2, 5)
	g.bindQueue(q.name, "amq.topic", q.name)
	connect := wiremqtt.Connect{Version: wiremqtt.V5, ClientID: []byte(q.name), User: []byte("guest"), Password: []byte("guest"),
		Will: wiremqtt.Message{Topic: []byte(q.name), Payload: jobBody(0, 0)}}
	connect.Properties = connect.Properties.AddNumber(wiremqtt.SessionExpiry, uint32(expiry))
	connect.Will.Properties = connect.Will.Properties.AddNumber(wiremqtt.WillDelay, uint32(delay))
	text := fmt.Sprintf("leave a will with a delay of %d s, and a session of %d s", delay, expiry)
	g.timeout("will delay", text, time.Duration(min(delay, expiry))*time.Second, func(s *side, witness *rawClient) span {
		heir, device := s.worker(q, 0), must(testmqtt.Connect(s.dial(s.mqtt), connect))
		since := time.Now()
		check(device.Close())
		return watch(witness, since, mostLooks, heir.hasInput)
	})
}
