//go:build e2e

package differential

import (
	"fmt"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

// reading says how many messages a client takes, and what it does with them.
type reading struct {
	queue    string
	count    int
	marker   string   // if set, the body of the last message
	outcomes []string // used in turn
}

// all is more than any program publishes.
const all = 1000

func (r reading) wantsMore(got []received) bool {
	n := len(got)
	return n < r.count && (r.marker == "" || n == 0 || !strings.Contains(got[n-1].body, r.marker))
}

func (r reading) outcome(i int) string { return r.outcomes[i%len(r.outcomes)] }

type reader struct {
	protocol, how string
	read          func(*side, reading) []received
	outcomes      []string
}

var (
	outcomes091 = []string{"accept", "reject", "release", "fail", "abandon"}
	consumers   = []reader{
		{"amqp091", "consume", read091, outcomes091},
		{"amqp10", "consume", read10, []string{"accept", "reject", "release", "fail", "abandon", "annotate", "give up"}},
		{"stomp", "consume", readSTOMP, []string{"accept", "reject", "abandon"}},
	}
	readers       = append([]reader{{"amqp091", "get", get091, outcomes091}, {"http", "get", readHTTP, outcomes091[:4]}}, consumers...)
	streamReaders = append([]reader{{"stream", "consume", readStream, nil}}, consumers...)
)

func (g *generator) read() {
	if q := pick(g, g.inputs...); q.kind == "stream" {
		g.readStream(q)
		return
	}
	g.readSome(pick(g, g.queues...), pick(g, readers...))
}

func (g *generator) readSome(q queue, r reader) {
	count := 1 + g.IntN(4)
	if r.protocol == "stomp" {
		count = all
	}
	first, second := pick(g, r.outcomes...), pick(g, r.outcomes...)
	// RabbitMQ's quorum queues redeliver in the order of the requeues. That is the original order
	// only if one consumer holds all messages, and requeues in one way.
	if q.kind == "quorum" && r.how == "get" {
		if count = 1; requeues(first) {
			first = "reject"
		}
	} else if q.kind == "quorum" && (requeues(first) || requeues(second)) {
		if count = all; requeues(first) && requeues(second) {
			second = first
		}
	}
	g.take(q, r, count, first, second)
}

func requeues(outcome string) bool {
	return !slices.Contains([]string{"accept", "reject", "give up"}, outcome)
}

func (g *generator) take(q queue, r reader, count int, outcomes ...string) {
	g.add(fmt.Sprintf("%s up to %d of %s over %s, and %s", r.how, count, q.name, r.protocol, strings.Join(outcomes, ", ")), func(s *side) {
		if n := min(count, s.depth(q.name)); n > 0 {
			how := reading{queue: q.name, count: n, outcomes: outcomes}
			list := r.read(s, how)
			if !g.restarts && !s.model {
				s.discount(q, r.protocol, how, list)
			}
			s.facts.noteMessages(r.protocol+" "+q.kind, list)
		}
	})
}

// discount takes out of brokerd's delivery-count the failures that differences.yaml lists for quorum
// queues, so that the rest must equal RabbitMQ's. The right count of a classic queue gets a name, which
// that file accepts. It then records the failures of this reading.
func (s *side) discount(q queue, protocol string, r reading, list []received) {
	if protocol != "amqp10" {
		return
	}
	for i, m := range list {
		name := label.FindString(m.body)
		annotations, _ := m.fields["annotations"].(object)
		died, _ := annotations[":x-last-death-queue"].(string)
		if own := s.classicFailures[q.name+name]; own > 0 && m.fields["delivery-count"] == verbatim(fmt.Sprintf("uint(%d)", own)) {
			m.fields["delivery-count"] = verbatim("its failures")
		} else if extra := s.extraFailures[q.name+name] + s.extraFailures[died+name]; extra > 0 {
			var n int
			must(fmt.Sscanf(fmt.Sprint(m.fields["delivery-count"]), "uint(%d)", &n))
			m.fields["delivery-count"] = verbatim(fmt.Sprintf("uint(%d)", n-extra))
			if n == extra {
				delete(m.fields, "delivery-count")
			}
		}
		if outcome := r.outcome(i); q.kind == "quorum" && (outcome == "give up" || outcome == "abandon") {
			s.extraFailures[q.name+name]++
		} else if q.kind == "classic" && (outcome == "fail" || outcome == "abandon") {
			s.classicFailures[q.name+name]++
		}
	}
}

// mark publishes a marker, and returns a reading that ends with it.
func (g *generator) mark(to target) reading {
	body := g.body("amqp091")
	g.add(fmt.Sprintf("publish the marker %s to %v", show(body), to), func(s *side) {
		s.facts.note("marker routed", s.routed(to, amqp.Publishing{Body: body, DeliveryMode: amqp.Persistent}))
	})
	return reading{to.key, all, string(body), []string{"abandon"}}
}

func (g *generator) readStream(q queue) {
	r, whole := pick(g, streamReaders...), g.mark(target{key: q.name})
	g.add("read "+q.name+" over "+r.protocol, func(s *side) { s.facts.noteMessages(r.protocol+" stream", r.read(s, whole)) })
}
