//go:build e2e

package differential

import (
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"
)

// everyConversion reads, in each protocol, what random programs rarely produce: dead letters with CC,
// and a stream with messages of all protocols.
func everyConversion(g *generator) {
	stream := g.newQueue("stream", object{})
	first := g.newQueue("classic", object{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": stream.name})
	work, dead := g.withDeadLetters("classic", object{})
	reject := func(q queue) {
		m := amqp.Publishing{Body: g.body("amqp091"), DeliveryMode: amqp.Transient, Headers: amqp.Table{"CC": []any{"one", "two"}}}
		g.add("publish with CC to "+q.name, func(s *side) { s.routed(target{key: q.name}, m) })
		g.take(q, readers[0], 1, "reject")
	}
	for _, r := range readers {
		reject(work)
		g.expect(dead, 1)
		g.take(dead, r, 1, "accept")
	}

	reject(first)
	g.add("wait for the dead letter in "+stream.name, func(s *side) {
		read091(s, reading{stream.name, 1, "<", []string{"abandon"}})
	})
	g.bindQueue(stream.name, "amq.topic", stream.name)
	for range 6 {
		g.publishMQTT(stream.name, 4)
	}
	for _, publish := range []func([]target){g.publish091, g.publish10, g.publishSTOMP, g.publishHTTP} {
		publish(slices.Repeat([]target{{key: stream.name}}, 8))
	}
	g.publishStream(stream.name)
	whole := g.mark(target{key: stream.name})
	for _, r := range streamReaders {
		g.add("read "+stream.name+" over "+r.protocol, func(s *side) { s.facts.noteMessages(r.protocol+" stream", r.read(s, whole)) })
	}
}

// everyCount shows a message to AMQP 1.0 after each outcome of each protocol.
func everyCount(g *generator) {
	for _, kind := range []string{"classic", "quorum"} {
		q, dead := g.withDeadLetters(kind, object{})
		for _, r := range readers {
			for _, outcome := range r.outcomes[1:] {
				g.mark(target{key: q.name})
				g.take(q, r, 1, outcome)
				holder := either(requeues(outcome), q, dead)
				g.expect(holder, 1)
				g.take(holder, consumers[1], 1, "accept")
			}
		}
	}
}
