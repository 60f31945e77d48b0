package node

import (
	"runtime"
	"runtime/metrics"
	"sync"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/share"
	"github.com/brokerd/brokerd/internal/tasks"
)

// headroom measures the memory that the node cannot give back: that of queues, connections, channels,
// consumers, keys and indexes. It is the live heap without what the budgets count, so nothing is
// left out. Cached messages, input and output share the rest.
type headroom struct {
	cycles  uint64 // of the garbage collector, at the last look
	counted int64  // by the budgets, at the last look
	fixed   int64
}

// look returns that memory in bytes, as of the last collection.
func (h *headroom) look(counted int64) int64 {
	s := []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(s)
	if cycles := s[0].Value.Uint64(); cycles != h.cycles {
		h.cycles, h.fixed = cycles, max(int64(s[1].Value.Uint64()+s[2].Value.Uint64())-max(counted, h.counted), 0)
	}
	h.counted = counted
	return h.fixed
}

// left returns what that memory leaves of a limit. A third of the runtime's limit stays free for garbage.
func (h *headroom) left(limit, counted int64) int64 { return RuntimeLimit(limit)*2/3 - h.look(counted) }

// divideMemory adapts the budgets to the memory that is left, and lets the queues follow.
// A simulated node has no heap of its own.
func (n *Node) divideMemory(h *headroom) {
	if n.cfg.Machine.Simulator == nil {
		b := n.server.Budget()
		clients := b.Input() + b.Output.Used()
		left := h.left(b.Memory(), clients+n.memory.Resident())
		n.memory.SetLeft(left - clients)
		n.server.SetSpare(left - n.memory.Resident()/2) // the queues need a moment to make way
	}
	n.memory.Trim()
	n.broker.WatchKeys()
}

// lender lets vhosts exceed their shares by the memory that is left.
type lender struct {
	n *Node

	mu        sync.Mutex
	h         headroom
	lastCycle uint64
	lastLimit int64
	retryAt   int64 // use of the pool from which a collection is worth forcing again
}

// lend renews the loan. mu is held.
func (l *lender) lend() {
	n := l.n
	limit := n.input.Memory()
	left := l.h.left(limit, n.input.Input()+n.input.Output.Used()+n.memory.Resident())
	if l.h.cycles == l.lastCycle && limit == l.lastLimit {
		return // the same bytes must not be lent twice
	}
	l.lastCycle, l.lastLimit = l.h.cycles, limit
	n.memory.Lend(left)
}

// measure is a share.Lender that forces a collection. After one that was of no use, the pool has to
// grow first. It may well do so: a file that does not fit at once can fit step by step.
func (l *lender) measure(fits func() bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if pool := &l.n.memory.Objects; pool.Used() >= l.retryAt && !fits() {
		runtime.GC()
		if l.lend(); !fits() {
			l.retryAt = pool.Used() + pool.Size()/8
		}
	}
	return fits()
}

// lendMemory renews the loan at intervals until the node stops. The import of definitions uses up a
// loan faster than that, so until imported is called, the node measures again before it refuses.
func (n *Node) lendMemory() (imported func()) {
	if n.cfg.Machine.Simulator != nil {
		return func() {}
	}
	l := &lender{n: n}
	l.lend()
	n.watch.Go(func() {
		tick := clock.NewTicker(watchInterval)
		defer tick.Stop()
		for tasks.Await(tick.C(), n.stopWatch) {
			l.mu.Lock()
			l.lend()
			l.mu.Unlock()
		}
	})
	objects := &n.memory.Objects
	objects.SetLender(new(share.Lender(l.measure)))
	return func() {
		for _, vhost := range objects.Large() {
			objects.Fits(vhost, objects.Size()/8) // leaves its first clients some room
		}
		objects.SetLender(nil)
	}
}
