package node

import (
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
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
	next      time.Time
	besides   int64  // what was in use besides messages after the last collection of ours
	allocated uint64 // in all, when the node looked last
}

// look is called now and then with the memory in use, and that of messages, in bytes.
func (t *tidier) look(now time.Time, used, messages int64) {
	if now.Before(t.next) {
		return
	}
	t.next = now.Add(tidyInterval)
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
