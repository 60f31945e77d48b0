//go:build e2e

package differential

import (
	"fmt"
	"slices"
	"sync"
	"testing"
)

// counts are the limits and batch sizes of either broker, in messages.
var counts = []int{
	10,     // RabbitMQ: MQTT's prefetch
	32,     // RabbitMQ: a channel's commands to a quorum queue
	64,     // brokerd: a consumer's turn
	200,    // RabbitMQ: a classic queue's unsent deliveries
	256,    // RabbitMQ: a channel's messages to a stream; brokerd: the least credit of AMQP 1.0
	400,    // RabbitMQ: the credit between its processes
	1000,   // brokerd: a batch of dead letters, and a peek
	1024,   // brokerd: a batch of expired messages, and runs of acknowledgements
	2000,   // RabbitMQ: what a quorum queue sends a consumer without prefetch
	2048,   // RabbitMQ: a classic queue's messages in memory
	4096,   // RabbitMQ: a segment of an index or a log; brokerd: the window of delivery marks
	8192,   // RabbitMQ: the interval of snapshots
	10_000, // brokerd: a get over HTTP
	16_384, // brokerd: a consumer's window between nodes
	32_768, // brokerd: the backlog that slows publishers
}

// sizes are the same for bodies, in bytes.
var sizes = []int{
	4096,         // RabbitMQ: what a classic queue stores by itself
	32 << 10,     // brokerd: a small window between nodes
	64 << 10,     // brokerd: a block
	frameMax - 8, // a frame's payload
	1 << 20,      // brokerd: a window between nodes, and a batch of dead letters
}

// mostBytes bounds the bodies of one backlog.
const mostBytes = 5 << 20

// around draws a number at or beside one of the limits from least to most, or up to half beyond it.
func (g *generator) around(limits []int, least, most int) int {
	limit := pick(g, slices.DeleteFunc(slices.Clone(limits), func(n int) bool { return n < least || n > most })...)
	return limit + pick(g, -1, 0, 1, 2+g.IntN(limit/2), 2+g.IntN(limit/2))
}

// backlog draws jobs. Long backlogs are rare, because they take RabbitMQ seconds.
func (g *generator) backlog() jobs {
	b := jobs{size: 16, transient: g.oneIn(3)}
	switch {
	case g.oneIn(10):
		b.count = g.around(counts, 8192, 32_768)
	case g.oneIn(4):
		b.size = g.around(sizes, 0, 1<<20)
		b.count = min(g.around(counts, 0, 1024), mostBytes/b.size)
	default:
		b.count = g.around(counts, 0, 4096)
	}
	return b
}

// prefetch draws a limit, or 0 for none.
func (g *generator) prefetch() int {
	return pick(g, 0, 0, 1+g.IntN(8), g.around(counts, 0, 400), g.around(counts, 0, 4096))
}

// generateLoad returns the program of a seed: a scene that works, and one that waits.
func generateLoad(seed uint64) *program {
	g := newGenerator(fmt.Sprint("l", seed), seed)
	g.quorum = true
	pick(g, g.overfill, g.overfill, g.dump, g.share, g.spread, g.crash, g.crash, g.takeTurns, g.takeTurns, g.catchUp, g.pollAtOnce)()
	for i, s := range g.steps {
		g.steps[i].run = func(on *side) {
			working <- struct{}{}
			defer func() { <-working }()
			s.run(on)
		}
	}
	if g.oneIn(40) { // it takes over half a minute
		g.stopReading()
	} else {
		pick(g, g.fallSilent, g.fallSilent, g.fallSilent, g.fallSilent, g.stallLogin, g.holdJob, g.outliveTTL,
			pick(g, g.leaveUnused, g.delayWill), g.observe, g.observe)()
	}
	return &g.program
}

// working admits a few working steps at a time, so that those that wait see their clocks on time.
var working = make(chan struct{}, 4)

// playLoads runs many programs at once, whatever -parallel says, because they mostly wait.
func playLoads(t *testing.T, one, three pair, known table) {
	var all sync.WaitGroup
	slots := make(chan struct{}, 40)
	for seed := *firstSeed; seed < *firstSeed+*loads; seed++ {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { generateLoad(seed).play(t, either(seed%2 == 0, one, three), known) })
		})
	}
	all.Wait()
}
