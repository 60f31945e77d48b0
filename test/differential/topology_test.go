//go:build e2e

package differential

import (
	"fmt"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

// operation is one request in the three protocols that manage objects.
type operation struct {
	method       string
	path, path10 string
	body, body10 object
	amqp091      func(*amqp.Channel) (any, error)
}

// perform sends o in one of the protocols.
func (g *generator) perform(o operation) {
	switch g.IntN(4) {
	case 0:
		g.request("guest", o.method, o.path, o.body)
	case 1:
		g.manage("guest", o.method, o.path10, o.body10)
	default:
		name := "amqp091 " + o.method + " " + o.path + " "
		g.add(name+show(o.body), func(s *side) {
			answer, err := o.amqp091(s.channel())
			s.facts.note(name+"status", err)
			s.facts.note(name+"response", answer)
		})
	}
}

func (p *program) manage(user, method, path string, body object) {
	p.add(fmt.Sprintf("amqp10 %s %s as %s %s", method, path, user, show(body)), func(s *side) {
		if body == nil {
			s.manage10(user, method, path, nil)
		} else {
			s.manage10(user, method, path, body)
		}
	})
}

// own has an object deleted at the end of the program.
func (p *program) own(path string) { p.await("own "+path, func(s *side) { s.deleteLater(path) }) }

func (g *generator) declareExchange(name, kind string, arguments object) {
	body := object{"type": kind, "durable": true, "arguments": arguments}
	g.perform(operation{"PUT", "exchanges/~/" + name, "/exchanges/" + name, body, body, func(ch *amqp.Channel) (any, error) {
		return nil, ch.ExchangeDeclare(name, kind, true, false, false, false, arguments)
	}})
}

func (g *generator) addExchange() {
	name := g.newName("x")
	g.own("exchanges/~/" + name)
	g.declareExchange(name, pick(g, "direct", "fanout", "topic", "headers"), g.some(object{"alternate-exchange": pick(g, g.exchanges...)}, 4))
	g.exchanges = append(g.exchanges, name)
}

func (g *generator) declareQueue(q queue, arguments object) {
	arguments["x-queue-type"] = q.kind
	body := object{"durable": true, "arguments": arguments}
	g.perform(operation{"PUT", "queues/~/" + q.name, "/queues/" + q.name, body, body, func(ch *amqp.Channel) (any, error) {
		return ch.QueueDeclare(q.name, true, false, false, false, arguments)
	}})
}

func (g *generator) newQueue(kind string, arguments object) queue {
	q := queue{g.newName(kind), kind}
	g.own("queues/~/" + q.name)
	g.declareQueue(q, arguments)
	return q
}

// withDeadLetters declares a queue, and a classic one for its dead letters alone.
func (g *generator) withDeadLetters(kind string, arguments object) (q, dead queue) {
	dead = g.newQueue("classic", object{})
	arguments["x-dead-letter-exchange"], arguments["x-dead-letter-routing-key"] = "", dead.name
	q = g.newQueue(kind, arguments)
	g.queues = append(g.queues, q, dead)
	return q, dead
}

func (g *generator) queueKind() string {
	if g.quorum {
		return pick(g, "quorum", "quorum", "classic")
	}
	return "classic"
}

func (g *generator) addQueue() {
	kind := g.queueKind()
	arguments := object{"x-max-length": int64(2 + g.IntN(5)), "x-message-ttl": int64(72_000_000), "x-expires": int64(72_000_000)}
	if kind == "quorum" {
		arguments["x-delivery-limit"] = pick[int64](g, -7, -1, 0, 1, 2)
		if g.omits("negative limits") {
			arguments["x-delivery-limit"] = max(arguments["x-delivery-limit"].(int64), -1)
		}
	} else {
		arguments["x-max-priority"] = int64(5)
	}
	var q queue
	// Which messages a length limit drops first from a priority queue depends on their batches.
	if arguments = g.some(arguments, 3); arguments["x-max-priority"] != nil {
		delete(arguments, "x-max-length")
		g.priorities = true
	}
	switch g.IntN(5) {
	case 0:
		q = g.newQueue("stream", object{})
	case 1:
		q = g.newQueue(kind, arguments)
		g.queues = append(g.queues, q)
	default:
		q, _ = g.withDeadLetters(kind, arguments)
	}
	g.inputs = append(g.inputs, q)
	for _, x := range g.exchanges {
		g.bindQueue(q.name, x, keyOf(g.filter()))
	}
}

func (g *generator) bindQueue(name, exchange, key string) {
	arguments := object{}
	if exchange != "amq.topic" {
		arguments = g.some(object{"x-match": pick(g, "all", "any", "any-with-x"), "colour": "red", "size": "big"}, 3)
	}
	g.perform(operation{"POST", "bindings/~/e/" + exchange + "/q/" + name, "/bindings", object{"routing_key": key, "arguments": arguments},
		object{"source": exchange, "destination_queue": name, "binding_key": key, "arguments": arguments},
		func(ch *amqp.Channel) (any, error) { return nil, ch.QueueBind(name, key, exchange, false, arguments) }})
}

func (g *generator) bind() {
	q, from, to, key := pick(g, g.inputs...), pick(g, g.exchanges...), pick(g, g.exchanges...), keyOf(g.filter())
	switch {
	case g.oneIn(3):
		g.add(fmt.Sprintf("unbind %s from %s with %s", q.name, from, key), func(s *side) {
			s.facts.note("amqp091 unbind", s.channel().QueueUnbind(q.name, key, from, nil))
		})
	case from == to:
		g.bindQueue(q.name, from, key)
	default:
		g.perform(operation{"POST", "bindings/~/e/" + from + "/e/" + to, "/bindings", object{"routing_key": key},
			object{"source": from, "destination_exchange": to, "binding_key": key, "arguments": object{}},
			func(ch *amqp.Channel) (any, error) { return nil, ch.ExchangeBind(to, key, from, false, nil) }})
	}
}

// addSession adds an MQTT subscriber. An application may bind the queue of a persistent one.
func (g *generator) addSession() {
	filter := func() string {
		f := g.filter()
		if g.dots && strings.Contains(f, "+") || g.omits("filters with dots") && strings.Contains(f, ".") {
			return g.name + "/#"
		}
		return f
	}
	m := g.subscribe(filter())
	if g.sessions = append(g.sessions, m); !m.clean && m.qos == 1 {
		g.bindQueue(m.queue(), pick(g, g.exchanges...), keyOf(filter()))
	}
	g.publish()
}

func (g *generator) setPolicy() {
	q := pick(g, g.inputs...)
	path, definition := pick(g, "policies/~/", "operator-policies/~/")+q.name, object{"max-length": 2 + g.IntN(5)}
	switch {
	case q.kind == "stream", q.kind == "classic" && g.priorities:
		definition = object{"max-length-bytes": 1 << 30}
	case q.kind == "quorum" && g.oneIn(2):
		definition = object{"delivery-limit": 1 + g.IntN(2)}
	}
	g.request("guest", "PUT", path, object{"pattern": "^" + q.name + "$", "apply-to": pick(g, "queues", "classic_queues", "quorum_queues"),
		"priority": g.IntN(3), "definition": definition})
	g.settle()
	g.request("guest", pick(g, "GET", "GET", "DELETE"), path, nil)
}

func (g *generator) purge() {
	if q := pick(g, g.inputs...); q.kind == "stream" {
		g.askStream(q.name)
	} else {
		g.perform(operation{"DELETE", "queues/~/" + q.name + "/contents", "/queues/" + q.name + "/messages", nil, nil,
			func(ch *amqp.Channel) (any, error) { return ch.QueuePurge(q.name, false) }})
	}
}

// inspect sends a request that changes nothing, because it only reads or is refused.
func (g *generator) inspect() {
	switch q, x := pick(g, g.inputs...), pick(g, g.exchanges[1:]...); g.IntN(7) {
	case 0:
		g.declareExchange(pick(g, x, "amq.mine"), "direct", object{"alternate-exchange": "other"})
	case 1:
		g.declareQueue(queue{g.newName("wrong"), "classic"}, pick(g, object{"x-max-length": int64(-1)}, object{"x-message-ttl": "soon"},
			object{"x-expires": int64(0)}, object{"x-dead-letter-routing-key": "k"}))
	case 2:
		g.bindQueue(q.name, "absent", "k")
	case 3:
		if q.kind != "stream" { // RabbitMQ counts its messages only now and then
			g.manage("guest", "GET", "/queues/"+q.name, nil)
		}
	default:
		g.request("guest", "GET", pick(g, "queues/~/"+q.name+"?disable_stats=true", "queues/~/"+q.name+"/bindings",
			"exchanges/~/"+x+"?disable_stats=true", "exchanges/~/"+x+"/bindings/source", "queues/~/absent"), nil)
	}
}
