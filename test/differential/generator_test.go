//go:build e2e

package differential

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// generator writes a program. It knows what the program has declared, but has no model of where
// the messages are: RabbitMQ is the model.
type generator struct {
	*rand.Rand
	program
	variant
	last       int // numbers names and messages
	exchanges  []string
	queues     []queue // without streams; a queue precedes the one for its dead letters
	inputs     []queue // the queues and streams to which clients publish
	sessions   []session
	quorum     bool // it may use quorum queues
	priorities bool // it has a queue with x-max-priority
	// dots lets MQTT clients publish topics with dots. Otherwise they may subscribe with "+", which
	// only on brokerd matches a level with a dot.
	dots bool
	// afterRestart has the scenes that use again what the first half has set up.
	afterRestart []func()
}

// variant adapts the programs to the comparison of two releases. It is zero for RabbitMQ.
type variant struct {
	restarts bool     // the nodes restart halfway
	omitted  []string // see fixes.yaml
}

func (v variant) omits(scene string) bool { return slices.Contains(v.omitted, scene) }

type queue struct{ name, kind string }

type target struct{ exchange, key string }

const urn = "urn:uuid:550e8400-e29b-41d4-a716-446655440000"

var longAgo = time.Unix(1_000_000_000, 0)

func newGenerator(name string, seed uint64) *generator {
	return &generator{Rand: rand.New(rand.NewPCG(seed, 0)), program: program{name: name, vhost: home}, exchanges: []string{"amq.topic"}}
}

// generate returns the program of a seed.
func generate(seed uint64, v variant) *program {
	g := newGenerator(fmt.Sprint("p", seed), seed)
	g.variant, g.quorum, g.dots = v, g.oneIn(2), seed%2 == 0
	if g.oneIn(8) {
		g.vhost = downstream
		g.federate()
		g.afterRestart = append(g.afterRestart, g.federate)
	} else if g.oneIn(4) {
		listen := func() { g.listen("queue.*", "exchange.*", "binding.created", "policy.*") }
		listen()
		g.afterRestart = append(g.afterRestart, listen)
	}
	for range 1 + g.IntN(2) {
		g.addExchange()
		g.addQueue()
	}
	scenes := 10 + g.IntN(8)
	for i := range scenes {
		if g.restarts && i == scenes/2 {
			g.restart()
		}
		pick(g, g.publish, g.publish, g.publish, g.publish, g.publish, g.publish, g.read, g.read, g.read, g.read, g.bind, g.inspect,
			pick(g, g.addSession, g.setPolicy), pick(g, g.shovel, g.expire, g.retry, g.overflow, g.purge))()
		g.settle()
		if !g.restarts && g.oneIn(4) {
			pick(g, g.transact, g.transact, g.singleActive, g.autoDelete)()
			g.settle()
		}
	}
	for _, q := range g.inputs {
		if q.kind == "stream" {
			g.readStream(q)
		}
	}
	for _, q := range g.queues {
		g.take(q, pick(g, readers...), all, "accept")
	}
	for _, m := range g.sessions {
		g.readMQTT(m)
	}
	g.readEvents()
	return &g.program
}

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func pick[T any](g *generator, list ...T) T { return list[g.IntN(len(list))] }

// maybe mostly returns the zero value.
func maybe[T any](g *generator, list ...T) (v T) {
	if g.oneIn(4) {
		v = pick(g, list...)
	}
	return v
}

// some returns about one in n of the entries.
func (g *generator) some(from object, n int) object {
	o := object{}
	for _, name := range slices.Sorted(maps.Keys(from)) {
		if g.oneIn(n) {
			o[name] = from[name]
		}
	}
	return o
}

// headers returns a few of the values, each under its name or with "x-" before it.
func (g *generator) headers(values object) object {
	both := object{"text": "é:\\ ", "x-text": ""}
	for name, v := range values {
		both[name], both["x-"+name] = v, v
	}
	o := g.some(both, 12)
	maps.Copy(o, g.some(object{"colour": pick(g, "red", "blue"), "size": "big"}, 2))
	return o
}

func (g *generator) newName(kind string) string {
	g.last++
	return fmt.Sprintf("%s-%s%d", g.name, kind, g.last)
}

func (g *generator) body(protocol string) []byte {
	g.last++
	b := fmt.Appendf(nil, "<%d %s>", g.last, protocol)
	if g.oneIn(30) {
		b = append(b, bytes.Repeat([]byte("é"), pick(g, 3000, 70000))...)
	}
	return b
}

// priority is never high for a quorum queue, where the order would depend on the times of arrival.
func (g *generator) priority() uint8 {
	if g.quorum {
		return maybe[uint8](g, 1, 4)
	}
	return maybe[uint8](g, 1, 4, 5, 9)
}

// Topics begin with the program's name, because all programs share amq.topic.
func (g *generator) topic() string {
	return g.name + pick(g, "/a", "/a", "/a/b", "/b", "/v1.0/b", "/ann@example.org", "//b")
}

func (g *generator) filter() string {
	return pick(g, g.topic(), g.name+"/#", g.name+pick(g, "/+", "/+/b", "/a/#", "/v1.0/#"))
}

var keyOf = strings.NewReplacer("/", ".", "+", "*").Replace

func (g *generator) key() string { return keyOf(g.topic()) }

func (g *generator) publish() {
	switch q, n := pick(g, g.inputs...), 1+g.IntN(4); {
	case q.kind == "stream" && g.oneIn(2):
		g.publishStream(q.name)
	case g.oneIn(4):
		topic := g.topic()
		if !g.dots {
			topic = strings.ReplaceAll(topic, ".", "/")
		}
		g.publishMQTT(topic, n)
	default:
		var targets []target
		for range n {
			targets = append(targets, pick(g, target{"", q.name}, target{"amq.topic", g.key()}, target{pick(g, g.exchanges...), g.key()}))
		}
		g.publishTo(targets...)
	}
}

func (g *generator) publishTo(targets ...target) {
	pick(g, g.publish091, g.publish091, g.publish10, g.publish10, g.publishSTOMP, g.publishHTTP)(targets)
}

// settle waits for requeues and dead letters. On RabbitMQ, asking the queues in this order is a
// barrier, and brokerd has to reach the same numbers.
func (g *generator) settle() {
	queues := g.queues
	g.await("count the messages", func(s *side) {
		for _, q := range queues {
			if g.restarts {
				s.awaitRest(q.name)
			}
			s.facts.note("messages in "+q.name, s.depth(q.name))
		}
	})
}
