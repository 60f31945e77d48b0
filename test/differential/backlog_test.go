//go:build e2e

package differential

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// The scenes in this file compare what a burst leaves in a queue, and how it comes out again.

// burst publishes jobs, and compares which of them are accepted.
func (g *generator) burst(to target, b jobs) {
	g.add(fmt.Sprintf("publish %v to %v", b, to), func(s *side) { s.facts.note("messages confirmed", runs(s.burst(to, b))) })
}

func (s *side) burst(to target, b jobs) (accepted []int) {
	p := s.dialPublisher()
	defer p.Close()
	return p.publish(to, b)
}

// drainer takes n jobs out of a queue, and returns their numbers.
type drainer struct {
	text string
	take func(s *side, q queue, n int) []int
}

// drainer draws a client that suits a backlog.
func (g *generator) drainer(q queue, b jobs) drainer {
	prefetch := g.prefetch()
	if q.kind == "stream" || b.count > 1000 {
		prefetch = either(prefetch < 10, 500, prefetch) // a stream needs one, and a small one is slow
	}
	switch {
	case q.kind != "stream" && b.count <= all && g.oneIn(3):
		r := pick(g, consumers[1:]...)
		return drainer{"over " + r.protocol, func(s *side, q queue, n int) []int {
			return labelled(r.read(s, reading{queue: q.name, count: n, outcomes: []string{"accept"}}))
		}}
	case q.kind != "stream" && g.oneIn(4):
		return drainer{"without acknowledgements", func(s *side, q queue, n int) []int {
			c := s.dialRaw(0)
			call[*wire.BasicConsumeOk](c, &wire.BasicConsume{Queue: q.name, ConsumerTag: q.name, NoAck: true})
			c.await(n)
			c.leave(q)
			return numbers(c.inbox)
		}}
	}
	batch := 1 + g.IntN(min(cmp.Or(prefetch, leastHeld), leastHeld))
	return drainer{fmt.Sprintf("with prefetch %d, in batches of %d", prefetch, batch), func(s *side, q queue, n int) []int {
		c := s.dialRaw(0)
		c.qos(prefetch, false)
		c.consume(q)
		done := c.work(n, batch)
		c.leave(q)
		return numbers(append(done, c.inbox...))
	}}
}

func labelled(list []received) (numbers []int) {
	for _, m := range list {
		numbers = append(numbers, must(strconv.Atoi(label.FindStringSubmatch(m.body)[1])))
	}
	return numbers
}

// overfill sends a burst to a queue that may have less room.
func (g *generator) overfill() {
	kind, b := pick(g, "classic", "classic", "quorum", "quorum", "stream"), g.backlog()
	room := min(g.around(counts, 0, max(10, b.count)), b.count-g.IntN(2))
	arguments := pick(g, object{"x-max-length": int64(room)}, object{"x-max-length-bytes": int64(room * b.size)})
	overflow := pick(g, "", "drop-head", "reject-publish", either(kind == "classic", "reject-publish-dlx", "drop-head"))
	arguments["x-overflow"] = overflow
	var q, dead queue
	switch {
	case kind == "stream":
		q = g.newQueue(kind, object{})
	case overflow == "" && kind == "classic":
		b.priorities = 3
		q = g.newQueue(kind, object{"x-max-priority": int64(b.priorities)})
	case overflow == "":
		q = g.newQueue(kind, object{})
	case overflow == "reject-publish" && kind == "quorum":
		g.overshoot(g.newQueue(kind, arguments), b, room)
		return
	case overflow == "reject-publish":
		q = g.newQueue(kind, arguments)
	default:
		q, dead = g.withDeadLetters(kind, arguments)
	}
	g.burst(target{key: q.name}, b)
	d := g.drainer(q, b)
	g.add("drain "+q.name+" "+d.text, func(s *side) {
		kept := b.count
		if kind != "stream" {
			kept = s.depth(q.name)
		}
		s.facts.note("messages delivered", runs(d.take(s, q, kept)))
		if dead.name != "" && kept < b.count {
			s.facts.note("messages dead-lettered", runs(d.take(s, dead, b.count-kept)))
		}
	})
	g.settle()
}

// overshoot sends a burst to a quorum queue with reject-publish. RabbitMQ's publishers learn late
// that it is full, so only the jobs for which it has room are certain.
func (g *generator) overshoot(q queue, b jobs, room int) {
	g.add(fmt.Sprintf("publish %v to %s", b, q.name), func(s *side) {
		s.accepted = s.burst(target{key: q.name}, b)
		s.facts.note("messages confirmed", runs(s.accepted[:min(room, len(s.accepted))]))
		s.facts.note("load confirms beyond the limit of a quorum queue", len(s.accepted)-room)
	})
	d := g.drainer(q, b)
	g.add("drain "+q.name+" "+d.text, func(s *side) {
		s.facts.note("messages delivered as confirmed", slices.Equal(d.take(s, q, s.depth(q.name)), s.accepted))
	})
}

// dump saves a backlog over HTTP, and purges what is left.
func (g *generator) dump() {
	q, b := g.newQueue(pick(g, "classic", "classic", "quorum"), object{}), jobs{size: 16}
	outcomes := outcomes091[:4]
	switch {
	case q.kind == "quorum":
		// Each message is a round of RabbitMQ's log, and of many rejects it forgets the last ones.
		b.count, outcomes = g.around(counts, 0, 256), []string{"accept", "release", "fail"}
	case g.oneIn(4): // RabbitMQ would take minutes to requeue so many one by one
		b.count, outcomes = g.around(counts, 10_000, 10_000), outcomes[:1]
	default:
		b.count = g.around(counts, 0, 2048)
	}
	g.burst(target{key: q.name}, b)
	r := reading{queue: q.name, count: b.count + pick(g, -1, 0, 1, b.count), outcomes: []string{pick(g, outcomes...)}}
	g.add(fmt.Sprintf("get %d over http, and %s", r.count, r.outcome(0)), func(s *side) {
		list := readHTTP(s, r)
		s.facts.note("messages saved", runs(labelled(list)))
		if len(list) > 0 {
			s.facts.note("load message_count", []any{list[0].fields["message_count"], list[len(list)-1].fields["message_count"]})
		}
	})
	g.expect(q, either(requeues(r.outcome(0)), b.count, max(0, b.count-r.count)))
	g.add("purge "+q.name, func(s *side) { s.facts.note("messages purged", must(s.channel().QueuePurge(q.name, false))) })
}

// catchUp lets an MQTT client return to a backlog. It first reads without acknowledging.
func (g *generator) catchUp() {
	m := session{id: g.newName("device"), version: pick(g, wiremqtt.V311, wiremqtt.V5), qos: 1}
	b := jobs{count: g.around(counts, 0, 1024), size: 16}
	g.add(fmt.Sprintf("subscribe over mqtt as %+v, and leave", m), func(s *side) {
		s.later(func(s *side) { _ = s.dialMQTT(session{id: m.id, version: m.version, clean: true}).Close() })
		c := s.dialMQTT(m)
		check(c.Subscribe(m.qos, m.id))
		check(c.Close())
		s.depth(m.queue())
	})
	g.burst(target{"amq.topic", m.id}, b)
	g.add("return as "+m.id, func(s *side) { s.sessions[m.id] = s.dialMQTT(m) })
	g.await("count what it has not been sent", func(s *side) {
		ready := 0
		until("delivery", func() bool {
			ready = must(s.channel().QueueDeclarePassive(m.queue(), true, false, false, false, nil)).Messages
			return ready < b.count
		})
		s.facts.note("load mqtt deliveries in flight", b.count-ready)
	})
	g.add("acknowledge each job", func(s *side) { s.facts.note("messages delivered", runs(acknowledgeMQTT(s.sessions[m.id], b.count))) })
}

func acknowledgeMQTT(c *testmqtt.Client, n int) []int {
	var list []received
	for range n {
		p := must(c.Receive())
		list = append(list, received{body: string(p.Payload)})
		check(c.Send(wiremqtt.Ack{Type: wiremqtt.TypePuback, ID: p.ID}.Append(nil, c.Version)))
	}
	return labelled(list)
}
