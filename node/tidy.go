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
	// spareMemory is what the process may hold beyond what it needed, in bytes and as a part of that: collecting garbage costs time for
	// everything that is not.
	spareMemory, sparePart = 32 << 20, 4
)

// tidier gives memory back to the machine after a burst. The Go runtime does so only after a collection, and a node that has nothing to do any
// more does not collect for two minutes.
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

// due reports whether there is enough to give back that is not being used. allocated is how much was allocated in all.
func (t *tidier) due(used, messages int64, allocated uint64) bool {
	lately := int64(allocated - t.allocated)
	t.allocated = allocated
	needed := t.besides + messages
	spare := used - needed
	return spare >= spareMemory+needed/sparePart && lately <= spare
}
