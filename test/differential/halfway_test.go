//go:build e2e

package differential

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
)

// The scenes in this file are only in the programs that compare two releases.

// restart marks where the nodes restart. The clients read what is due and leave before it, and
// return after it. Messages, objects and persistent sessions stay.
func (g *generator) restart() {
	g.rivalPolicies()
	for _, m := range g.sessions {
		g.readMQTT(m)
		g.add("disconnect "+m.id, func(s *side) {
			check(s.sessions[m.id].Send(wiremqtt.Ack{Type: wiremqtt.TypeDisconnect}.Append(nil, m.version)))
			must(io.Copy(io.Discard, s.sessions[m.id]))
			if !m.clean && m.qos == 1 {
				s.depth(m.queue())
				s.routed(target{"amq.topic", m.id}, amqp.Publishing{Body: []byte("<0 offline>"), DeliveryMode: amqp.Persistent})
			}
		})
	}
	g.readEvents()
	g.add("THE NODES RESTART", func(s *side) {
		check(s.conn.Close())
		s.events = nil
	})
	g.half = len(g.steps)

	for _, m := range g.sessions {
		g.add("connect "+m.id, func(s *side) {
			if s.sessions[m.id] = s.dialMQTT(m); m.clean {
				check(s.sessions[m.id].Subscribe(m.qos, m.filter, m.id))
			}
		})
	}
	for _, scene := range g.afterRestart {
		scene()
	}
	g.settle()
}

// rivalPolicies fills a queue that one or two policies match. Each may have a key for another type
// of queue, which decides whether it applies.
func (g *generator) rivalPolicies() {
	q := g.newQueue(pick(g, "classic", "quorum", "quorum"), object{})
	for priority := range pick(g, 1, 2, 2) {
		definition := pick(g, object{}, object{"queue-version": 2}, object{"queue-version": 2}, object{"queue-mode": "lazy"},
			object{"delivery-limit": 50}, object{"max-age": "1D"})
		definition["max-length"] = 4 - 2*priority
		g.request("guest", "PUT", "policies/~/"+g.newName("rival"),
			object{"pattern": "^" + q.name + "$", "apply-to": "queues", "priority": priority, "definition": definition})
	}
	fill := func(n int) {
		for range n {
			g.mark(target{key: q.name})
		}
		g.add("look at "+q.name, func(s *side) {
			s.awaitLengthLimit(q.name)
			s.facts.note("messages under the policies of "+q.name, fmt.Sprint(s.depth(q.name), " by ", s.describe(q.name).GetPolicy()))
		})
	}
	fill(5)
	g.queues, g.afterRestart = append(g.queues, q), slices.Insert(g.afterRestart, 0, func() { fill(1) })
}

// awaitLengthLimit waits until a queue is within the max-length of its policy. After a restart, it
// drops its head only once it has read that from the disk. A policy with a key for another type of
// queue may be listed and set no limit, so only the effective definition counts.
func (s *side) awaitLengthLimit(queue string) {
	_, answer := s.call("guest", "GET", "queues/~/"+queue, nil)
	definition, _ := answer.(object)["effective_policy_definition"].(object)
	if limit, ok := definition["max-length"].(json.Number); ok {
		until("length limit in "+queue, func() bool { return int64(s.depth(queue)) <= must(limit.Int64()) })
	}
}
