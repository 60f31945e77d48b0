//go:build linux

package chaos

import (
	"fmt"
	"math/rand/v2"
	"time"
)

const (
	groupedPrefix = "grouped-"
	groupsInQueue = 5
	// A consumer works for up to groupWork on a message, and sometimes for groupLifetime, so that it
	// holds the message through a change of leader and others expire behind it.
	groupWork     = 20 * time.Millisecond
	groupLifetime = 1500 * time.Millisecond
)

// groupedQueues is stableQueues for Options.Groups.
func groupedQueues(node int, quorumOnly bool) map[string]Traits {
	queues := map[string]Traits{}
	for _, p := range places(quorumOnly) {
		if p.node() == node {
			queues[p.queue(groupedPrefix)] = Traits{Quorum: p.isQuorum(), Grouped: true, Letters: lettersQueue(p), Lifetime: groupLifetime}
			queues[lettersQueue(p.after(Nodes-1))] = Traits{Quorum: p.isQuorum()}
		}
	}
	return queues
}

// startGroups gives each node a publisher, and a consumer of each queue with groups. One consumer of
// each queue is slow at every message, so that a change of leader nearly always finds a held group.
func (w *workers) startGroups() {
	next := func(rng *rand.Rand) Op {
		return Op{Name: w.place(rng).queue(groupedPrefix), Group: fmt.Sprint("g", rng.IntN(groupsInQueue))}
	}
	stream := uint64(9000)
	for _, n := range w.nodes {
		stream++
		w.done.Go((&publisher{w: w, s: w.session("group-publisher", n), rng: w.rng(stream), next: next}).run)
		for _, p := range places(w.quorumOnly) {
			stream++
			queue := p.queue(groupedPrefix)
			w.done.Go((&consumer{w: w, s: w.session("consumer-"+queue, n), rng: w.rng(stream), queue: queue,
				slow: n.index == p.after(1).node()}).run)
		}
	}
}

// takeGrouped is take for a queue with groups.
func (c *consumer) takeGrouped(d delivery) bool {
	settled, work := Acked, time.Duration(c.rng.Int64N(int64(groupWork)))
	switch n := c.rng.IntN(100); {
	case c.slow, n == 11:
		work = groupLifetime
	case n < 8:
		settled = Requeued
	case n < 10:
		settled = Rejected
	case n == 10:
		settled = Dropped
	}
	pause(c.w.ctx, work)
	d.worked = c.s.history.Now()
	return c.settle(settled, d) && settled != Dropped
}
