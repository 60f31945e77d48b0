//go:build e2e

package differential

import (
	"fmt"
	"maps"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"
)

// The scenes in this file let the broker move messages. Each knows how many must arrive.

// fill publishes to an empty queue, and returns the number of messages.
func (g *generator) fill(q queue) int {
	n := 1 + g.IntN(3)
	if topic := q.name + "/v1.0"; g.oneIn(5) {
		g.bindQueue(q.name, "amq.topic", keyOf(topic))
		g.publishMQTT(topic, n)
	} else {
		g.publishTo(slices.Repeat([]target{{key: q.name}}, n)...)
	}
	return n
}

func (g *generator) expect(q queue, n int) {
	g.add(fmt.Sprintf("wait for %d in %s", n, q.name), func(s *side) {
		until("messages in "+q.name, func() bool { return s.depth(q.name) >= n })
	})
}

func (g *generator) expire() {
	q, dead := g.withDeadLetters(g.queueKind(), object{"x-message-ttl": int64(1)})
	g.expect(dead, g.fill(q))
}

// retry lets a client send a dead letter, with its history, through a delay queue back to the queue
// in which it has died.
func (g *generator) retry() {
	if g.omits("retry") {
		return
	}
	work, dead := g.withDeadLetters("classic", object{})
	delay := g.newQueue(g.queueKind(), object{"x-message-ttl": int64(1), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": work.name})
	body := g.body("retry")
	g.add("let a message expire in "+work.name, func(s *side) { s.routed(target{key: work.name}, amqp.Publishing{Body: body, Expiration: "1"}) })
	g.expect(dead, 1)
	g.add("publish its dead letter to "+delay.name, func(s *side) {
		d, _, err := s.channel().Get(dead.name, true)
		check(err)
		s.routed(target{key: delay.name}, amqp.Publishing{Body: d.Body, Headers: d.Headers})
	})
	g.expect(work, 1)
}

// overflow uses a classic queue, because RabbitMQ's quorum queues notice their limit late.
func (g *generator) overflow() {
	q, _ := g.withDeadLetters("classic", object{"x-max-length": int64(1), "x-overflow": pick(g, "reject-publish", "reject-publish-dlx")})
	pick(g, g.publish091, g.publish10, g.publishHTTP)(slices.Repeat([]target{{key: q.name}}, 3))
}

func (g *generator) shovel() {
	from, to := g.newQueue(g.queueKind(), object{}), g.newQueue("classic", object{})
	n, path := g.fill(from), "parameters/shovel/~/"+g.newName("shovel")
	options := g.some(object{"dest-add-forward-headers": true, "dest-add-timestamp-header": true, "ack-mode": pick(g, "on-publish", "no-ack"),
		"src-prefetch-count": 1, "dest-publish-properties": object{"app_id": "mover"}}, 3)
	options["src-queue"], options["dest-queue"] = from.name, to.name
	g.add("shovel "+show(options), func(s *side) {
		value := maps.Clone(options)
		value["src-uri"], value["dest-uri"] = s.uri(s.vhost), s.uri(s.vhost)
		s.put(path, object{"value": value})
		s.deleteLater(path)
	})
	g.expect(to, n)
	g.request("guest", "GET", path, nil)
	g.queues = append(g.queues, to)
	g.afterRestart = append(g.afterRestart, func() {
		g.take(to, pick(g, readers...), all, "accept")
		g.expect(to, g.fill(from))
	})
}

// federate sends a message from upstream to a queue, and one to an MQTT session.
func (g *generator) federate() {
	q, topic := g.newQueue(g.queueKind(), object{}), g.newName("far")+pick(g, "/a", "/v1.0")
	g.bindQueue(q.name, "amq.topic", q.name+".#")
	g.publishUpstream(q.name + ".a")
	g.expect(q, 1)
	g.queues = append(g.queues, q)
	if g.omits("federation to sessions") {
		return
	}

	m := g.subscribe(topic + "/+")
	g.publishUpstream(keyOf(topic) + ".b")
	g.add("read one message of "+m.id, func(s *side) { s.receiveMQTT(m, reading{count: 1}) })
}

// publishUpstream repeats a message until the link has made a binding for it.
func (g *generator) publishUpstream(key string) {
	m := g.message091()
	g.add("publish upstream to "+key+" "+show(setFields(m)), func(s *side) {
		far := &side{broker: s.broker, vhost: upstream}
		defer far.close()
		until("binding upstream", func() bool { return far.routed(target{"amq.topic", key}, m) })
	})
}
