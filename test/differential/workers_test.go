//go:build e2e

package differential

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// The scenes in this file compare who gets how much. A slow worker holds its jobs until the
// scene lets it go on, so the results do not depend on the machine's speed.

// leastHeld is what both brokers send a consumer without prefetch, if the queue has that much.
const leastHeld = 2000

func (s *side) worker(q queue, prefetch int) *rawClient {
	c := s.dialRaw(0)
	c.qos(prefetch, false)
	c.consume(q)
	return c
}

// share lets slow workers take from a backlog. A fast one does the rest, and then their jobs as they
// die one by one.
func (g *generator) share() {
	q, b := g.newQueue(g.queueKind(), object{}), g.backlog()
	slow := make([]int, 1+g.IntN(3))
	for i := range slow {
		slow[i] = max(1, g.prefetch())
	}
	fast, death := pick(g, 0, g.around(counts, 32, 4096)), pick(g, deaths...)
	g.burst(target{key: q.name}, b)
	g.add(fmt.Sprintf("hold %v jobs, work with prefetch %d, and let each holder go: it %s", slow, fast, death), func(s *side) {
		left := b.count
		var holders []*rawClient
		for _, prefetch := range slow {
			if left == 0 {
				break
			}
			c := s.worker(q, prefetch)
			c.await(min(prefetch, left))
			c.readAhead(q)
			left -= len(c.inbox)
			holders = append(holders, c)
		}
		c := s.worker(q, fast)
		if fast == 0 && q.kind == "classic" {
			c.await(left)
		}
		c.await(min(cmp.Or(fast, leastHeld), left))
		c.readAhead(q)
		s.facts.note(fmt.Sprintf("load jobs held of a %s queue with prefetch %d", q.kind, fast), len(c.inbox))
		s.facts.note("messages for the fast worker", runs(numbers(c.work(left, 25))))
		for i, holder := range slices.Backward(holders) { // only the last may have room for more
			holder.die(death)
			again := c.work(len(holder.inbox), 25)
			s.facts.note(fmt.Sprint("messages for holder ", i), runs(numbers(holder.inbox)))
			s.facts.note(fmt.Sprint("messages from holder ", i), runs(numbers(again)))
			s.facts.note(fmt.Sprint("load redelivered from holder ", i), !slices.ContainsFunc(again, func(j job) bool { return !j.redelivered }))
		}
		c.leave(q)
		s.facts.note("messages left", s.depth(q.name)+len(c.inbox))
	})
}

// spread sends a burst to idle workers. It stays below what a classic queue of RabbitMQ sends a
// channel at once, because beyond that the faster channel gets more.
func (g *generator) spread() {
	q := g.newQueue(g.queueKind(), object{})
	prefetches := make([]int, 2+g.IntN(4))
	b := jobs{count: min(200, pick(g, len(prefetches), g.around(counts, 0, 200))), size: 16, transient: g.oneIn(2)}
	room := 0
	for i := range prefetches {
		prefetches[i] = g.prefetch()
		room += cmp.Or(prefetches[i], b.count)
	}
	weigh(&g.program, fmt.Sprintf("publish %v to workers with prefetch %v", b, prefetches), func(s *side) (held []int) {
		var workers []*rawClient
		for _, prefetch := range prefetches {
			workers = append(workers, s.worker(q, prefetch))
		}
		s.burst(target{key: q.name}, b)
		until("delivery of the burst", func() bool {
			sum := 0
			held = nil
			for _, c := range workers {
				c.ready(q)
				held = append(held, len(c.inbox))
				sum += len(c.inbox)
			}
			return sum >= min(room, b.count)
		})
		return held
	}, func(rabbit, brokerd []int, differ report) {
		// The last round may end at another worker, and a turn of brokerd grows with the backlog.
		for i := range rabbit {
			if max(rabbit[i]-brokerd[i], brokerd[i]-rabbit[i]) > 1+b.count/16 {
				differ("load jobs for each worker", rabbit, brokerd)
			}
		}
	})
}

// crash has a worker die on one job of a backlog, until the delivery limit removes that job.
func (g *generator) crash() {
	b := jobs{count: pick(g, g.around(counts, 0, 1024), g.around(counts, 2000, 4096)), size: 16}
	limit, arguments := 20, object{}
	if b.count > 500 || g.oneIn(2) { // the default limit would deliver a long backlog 21 times
		limit = g.IntN(4)
		arguments["x-delivery-limit"] = int64(limit)
	}
	q := g.newQueue("quorum", arguments)
	bad, prefetch, death := pick(g, 0, g.IntN(10), g.IntN(b.count))%b.count, pick(g, 0, g.prefetch()), pick(g, deaths...)
	if b.count > 500 && prefetch > 0 {
		prefetch = max(prefetch, 32) // each refill is a round of RabbitMQ's log
	}
	g.burst(target{key: q.name}, b)
	text := fmt.Sprintf("work with prefetch %d; on job %d the worker %s", prefetch, bad, death)
	g.add(text, func(s *side) {
		done := make([]bool, b.count+1)
		for attempt := range limit + 1 {
			c := s.worker(q, prefetch)
			for j := c.take(); j.number != bad; j = c.take() {
				done[j.number] = true
				c.ack(j)
			}
			if attempt == 0 { // later ones may come alone
				c.await(min(cmp.Or(prefetch, leastHeld), b.count-bad) - 1)
			}
			c.readAhead(q)
			c.die(death)
			s.depth(q.name)
		}
		s.burst(target{key: q.name}, jobs{first: b.count, count: 1}) // marks the end
		c := s.worker(q, prefetch)
		for !done[b.count] || c.ready(q)+len(c.inbox) > 0 {
			j := c.take()
			done[j.number] = true
			c.ack(j)
		}
		s.facts.note("messages beyond the delivery limit", done[bad])
		lost := 0
		for n := range b.count {
			if !done[n] && n != bad {
				lost++
			}
		}
		s.facts.note(fmt.Sprint("load jobs lost with the bad one at a limit of ", limit), lost)
	})
}

// turns is how a worker's queues have fared.
type turns struct {
	served []int // the deliveries of each backlog
	waits  []int // for each single job, the deliveries that came before it; sorted
}

// takeTurns has one worker consume several queues under one prefetch limit. Single jobs arrive in
// one queue, and the others have backlogs. The worker frees one place at a time.
func (g *generator) takeTurns() {
	const singles, deliveries = 15, 300
	prefetch, pause := pick(g, 1, 2, 4, 4, 8, 16, g.around(counts, 0, 64)), g.IntN(4)
	queues := make([]queue, 2+g.IntN(3))
	urgent := g.IntN(len(queues))
	for i := range queues {
		queues[i] = g.newQueue("classic", object{}) // RabbitMQ has no shared limit for other types
		if i != urgent {
			g.burst(target{key: queues[i].name}, jobs{count: prefetch + deliveries + g.around(counts, 0, 400), size: 16})
		}
	}
	text := fmt.Sprintf("consume all with a global prefetch of %d; %s gets a job %d deliveries after its last", prefetch, queues[urgent].name, pause)
	weigh(&g.program, text, func(s *side) (t turns) {
		c, p := s.dialRaw(0), s.dialPublisher()
		c.qos(prefetch, true)
		for _, q := range queues {
			c.consume(q)
		}
		c.await(prefetch)
		t.served = make([]int, len(queues))
		// step finishes the oldest job, and returns the queue that gets its place.
		step := func() int {
			for _, q := range queues {
				c.ready(q) // each queue has run since the last step
			}
			time.Sleep(2 * time.Millisecond) // the job, during which the broker falls idle
			c.ack(c.take())
			c.await(prefetch)
			i := slices.Index(queues, queue{c.inbox[prefetch-1].queue, "classic"})
			t.served[i]++
			return i
		}
		for steps := 0; len(t.waits) < singles && steps < deliveries; {
			p.publish(target{key: queues[urgent].name}, jobs{count: 1})
			wait := 0
			for steps+wait < deliveries && step() != urgent {
				wait++
			}
			t.waits = append(t.waits, wait)
			for range pause {
				step()
			}
			steps += wait + 1 + pause
		}
		s.facts.note("load jobs held under a global prefetch", len(c.inbox))
		c.die("closes its channel")
		t.served = slices.Delete(t.served, urgent, urgent+1)
		slices.Sort(t.waits)
		return t
	}, func(rabbit, brokerd turns, differ report) {
		// RabbitMQ wakes the queues in a random order, so its luck must not tighten a bound. Strict
		// turns stay well within both.
		typical := func(t turns) int { return t.waits[len(t.waits)/2] }
		if typical(brokerd) > 2*max(typical(rabbit), len(queues)) {
			differ("load deliveries before a single job", rabbit.waits, brokerd.waits)
		}
		starved := func(t turns) bool { return 4*(slices.Min(t.served)+2) < slices.Max(t.served) }
		if starved(brokerd) && !starved(rabbit) {
			differ("load deliveries of each backlog", rabbit.served, brokerd.served)
		}
	})
}
