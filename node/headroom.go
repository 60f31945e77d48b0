package node

import "runtime/metrics"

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

// divideMemory adapts the budgets to the memory that is left, and lets the queues follow. A third of
// the runtime's limit stays free for garbage. A simulated node has no heap of its own.
func (n *Node) divideMemory(h *headroom) {
	if n.cfg.Machine.Simulator == nil {
		b := n.server.Budget()
		clients := b.Input() + b.Output.Used()
		left := RuntimeLimit(b.Memory())*2/3 - h.look(clients+n.memory.Resident())
		n.memory.SetLeft(left - clients)
		b.SetSpare(left - n.memory.Resident()/2) // the queues need a moment to make way
	}
	n.memory.Trim()
	n.broker.WatchKeys()
}
