//go:build e2e && linux

package differential

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// day is one fault, and the programs that meet it.
type day struct {
	fault
	victim int // the node
	length time.Duration
	plans  []*plan
}

// plan is the program of a bad day: clients of AMQP 0-9-1 in a vhost of their own. Its one exchange
// routes to each queue by the queue's name, and to all but the late ones by the key "all".
type plan struct {
	vhost      string
	victim     int
	durable    bool // the exchange
	queues     []plannedQueue
	publishers []plannedPublisher
	messages   []plannedMessage // in the order of sending
}

type plannedQueue struct {
	name, kind string
	home       int  // the node through which it is declared
	late       bool // it is declared during the fault, on another node
	// The queue has a client of its own on this node. It is the owner of an exclusive queue.
	node int
	// acks says how that client consumes: "automatic", "prompt", "late" for only after the fault, or
	// "" for not at all.
	acks string
}

type plannedPublisher struct {
	node     int
	confirms bool
}

type plannedMessage struct {
	body      string
	stage     string // before, during or after
	publisher int
	target
	persistent bool
}

const planExchange = "x"

var queueKinds = []string{"classic", "classic", "quorum", "quorum", "transient", "exclusive", "auto-delete"}

// newDay returns the day of a seed. Consecutive seeds take turns through the faults. In two of
// four such rounds the lengths are the extremes, first those that cost least and show most.
func newDay(seed uint64, programs int, longest time.Duration) *day {
	const shortest = 3 * time.Second
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1))}
	n := uint64(len(faults))
	d := &day{fault: faults[(seed-1)%n], victim: g.IntN(3)}
	d.length = (shortest + time.Duration(g.Int64N(int64(max(0, longest-shortest))+1))).Round(time.Second)
	if round := (seed - 1) / n % 4; round < 2 {
		d.length = either((d.effect == silences) == (round == 0), longest, shortest)
	}
	for i := range programs {
		d.plans = append(d.plans, g.newPlan(fmt.Sprintf("day%d-%d", seed, i+1), d.victim))
	}
	return d
}

func (g *generator) newPlan(vhost string, victim int) *plan {
	p := &plan{vhost: vhost, victim: victim, durable: !g.oneIn(3)}
	anyNode := func() int { return pick(g, victim, 0, 1, 2) }
	for i := range 4 + g.IntN(3) {
		q := plannedQueue{kind: pick(g, queueKinds...), home: anyNode(), node: anyNode(), acks: pick(g, "", "", "automatic", "prompt", "late")}
		q.name = fmt.Sprint(q.kind, i+1)
		if q.late = i == 0 && g.oneIn(2); q.late {
			q.home = (victim + 1 + g.IntN(2)) % 3
		}
		if q.late || q.kind == "exclusive" {
			q.node = q.home
		}
		if q.kind == "auto-delete" && q.acks == "" {
			q.acks = "prompt"
		}
		p.queues = append(p.queues, q)
	}
	for node := range 3 {
		p.publishers = append(p.publishers, plannedPublisher{node, g.oneIn(2)})
	}
	add := func(stage string, publisher int, to target) {
		p.messages = append(p.messages, plannedMessage{fmt.Sprint("m", len(p.messages)+1), stage, publisher, to, !g.oneIn(3)})
	}
	for _, stage := range []string{"before", "during", "after"} {
		for range either(stage == "during", 40, 10) {
			q := pick(g, p.queues...)
			if q.late && stage != "after" {
				q = p.queues[1]
			}
			add(stage, g.IntN(3), pick(g, target{"", q.name}, target{planExchange, q.name}, target{planExchange, "all"}))
		}
	}
	for publisher := range p.publishers {
		for _, q := range p.queues {
			add("after", publisher, target{"", q.name})
		}
	}
	return p
}

func (m plannedMessage) reaches(q plannedQueue) bool {
	return m.key == q.name || m.key == "all" && !q.late
}

// traits describes a queue and its consumer. "The node" is the victim. A client is "across" if either
// it or its queue is on that node, but not both.
func (p *plan) traits(q plannedQueue) []string {
	consumes := q.acks != ""
	return chosen(map[string]bool{"queue on the node": q.home == p.victim, "automatic acks": q.acks == "automatic",
		"consumer on the node": consumes && q.node == p.victim, "consumer across": consumes && p.across(q.node, q)})
}

func (p *plan) messageTraits(m plannedMessage, q plannedQueue, confirmed bool) []string {
	node := p.publishers[m.publisher].node
	return append(p.traits(q), chosen(map[string]bool{"sent " + m.stage: true, "unconfirmed": !confirmed,
		"publisher on the node": node == p.victim, "publisher across": p.across(node, q)})...)
}

func (p *plan) across(node int, q plannedQueue) bool {
	return (node == p.victim) != (q.home == p.victim)
}

func chosen(all map[string]bool) (names []string) {
	for name, applies := range all {
		if applies {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
