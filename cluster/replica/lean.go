package replica

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/tasks"
)

// The node's store may take far less space than the size of a member's blocks (block.LeanLog). It
// shares bodies by itself, but only the member knows which records are settled. Each member decides
// that from the entries that it has applied. Those are committed, so no later engine needs the records.

// settledTimeouts is the number of Options.Timeout between two reports to the store.
const settledTimeouts = 10

// leanStore returns the node's store, or nil if that keeps every byte.
func (m *member) leanStore() block.LeanLog {
	if store, ok := m.store.(block.LeanLog); ok && store.Lean() {
		return store
	}
	return nil
}

// reportSettled calls member.reportSettled after changes, until the member closes.
func (g *Group) reportSettled() {
	var reported, copies uint64
	for tasks.SleepUnless(g.stop, settledTimeouts*g.opts.Timeout) {
		store, applied, copied := g.member.leanStore(), g.Applied(), g.member.copies.Load()
		if store != nil && (applied != reported || copied != copies) {
			g.member.reportSettled(store)
			reported, copies = applied, copied
		}
	}
}

// reportSettled tells the store which of its records are settled, once the entries that say so are
// synced here. The deletion of a block never overtakes its report; see member.remove.
func (m *member) reportSettled(store block.LeanLog) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for id, q := range m.state.queues {
		for _, b := range q.blocks.All() {
			if b.gone == nil || !b.whole() {
				continue
			}
			for _, d := range b.inStore(nil) {
				settled := b.settledIn(d.Base, d.Count)
				m.lag.After(m.state.index, func() { store.Settled(id, d, settled) })
			}
		}
	}
}

// whole reports whether the pieces of b have all its records, and so match its bitmap.
func (b *storedBlock) whole() bool {
	count := uint32(0)
	for _, p := range b.pieces {
		count += p.count
	}
	return count == b.desc.Count
}

// settledIn returns the bitmap for count records of b from offset base on.
func (b *storedBlock) settledIn(base uint64, count uint32) block.Settled {
	return block.Settled(b.gone).Part(uint32(base-b.desc.Base), count)
}

// unsettled estimates how many of some bytes of b a lean store has to keep.
func (b *storedBlock) unsettled(bytes int64) int64 {
	return bytes - bytes*int64(block.Settled(b.gone).Count(b.desc.Count))/int64(b.desc.Count)
}

// toCopy is state.inLog, with an estimate of the bytes that each block will add to the store.
func (m *member) toCopy(s *state, before uint64) []loggedBlock {
	list := s.inLog(before)
	if m.leanStore() == nil {
		return list
	}
	// However often its bodies are shared, an entry gives the store no more than its own length.
	entries := map[uint64]struct{ length, counted uint32 }{}
	for i, b := range list {
		var bytes int64
		for _, p := range b.pieces {
			if p.index == 0 {
				continue
			}
			e := entries[p.index]
			e.length = max(e.length, p.pos+p.size)
			n := min(p.size, e.length-e.counted)
			e.counted += n
			entries[p.index] = e
			bytes += int64(n)
		}
		list[i].bytes = b.unsettled(bytes)
	}
	return list
}
