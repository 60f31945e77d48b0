package node

import (
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// tidyInterval is how often the node looks for memory to give back.
	tidyInterval = 3 * time.Second
	// The tolerated excess is a number of bytes plus a fraction of the live memory, because the
	// cost of a collection grows with that.
	spareMemory, sparePart = 32 << 20, 4
)

// tidier returns memory to the system after a burst. The Go runtime does so only after a
// collection, and an idle process does not collect for two minutes.
type tidier struct {
	besides   int64  // what was in use besides messages after the last collection of ours
	allocated uint64 // in all, when the node looked last
}

// tidyUp runs a tidier until the node stops.
func (n *Node) tidyUp() {
	tick := clock.NewTicker(tidyInterval)
	defer tick.Stop()
	for t := new(tidier); tasks.Await(tick.C(), n.stopWatch); {
		t.look(n.memoryUsed(), n.memory.Resident())
	}
}

// look is called now and then with the memory in use, and that of messages, in bytes.
func (t *tidier) look(used, messages int64) {
	block.TrimBuffers()
	s := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(s)
	if t.due(used, messages, s[0].Value.Uint64()) {
		debug.FreeOSMemory()
		t.besides = max(memoryInUse()-messages, 0)
	}
}

// due reports whether enough memory is idle. allocated is the total of all allocations so far.
func (t *tidier) due(used, messages int64, allocated uint64) bool {
	lately := int64(allocated - t.allocated)
	t.allocated = allocated
	needed := t.besides + messages
	spare := used - needed
	return spare >= spareMemory+needed/sparePart && lately <= spare
}
