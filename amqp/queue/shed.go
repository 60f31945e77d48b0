package queue

import (
	"cmp"
	"slices"
	"sync/atomic"
)

// Paging alone leaves each queue the blocks that it needs next, and its open tail. Thousands of
// queues would fill any memory with these. So when memory is tight, the largest queues shed them too.

// Trim asks the queues to give back what lies beyond their shares. Call it a few times a second.
func (m *Memory) Trim() {
	paging := m.Resident() > m.room()/2
	keys := m.trims.Add(1)%keyTrims == 0 && m.keys.Used() > m.keys.Size()/8
	if !paging && !keys {
		return
	}
	type holder struct {
		q     *Queue
		bytes int64
	}
	var over []holder
	stored, _ := m.share()
	for k := range m.queues.Range {
		q := k.(*Queue)
		if keys && q.opts.Deduplication != nil {
			q.post(&item{fn: q.expireKeys})
		}
		if n := q.counters.resident.Load(); paging && n > stored {
			over = append(over, holder{q, n})
		}
	}
	if m.excess.Store(0); m.tight(0) {
		m.excess.Store(m.Resident() - m.room()*5/8)
	}
	slices.SortFunc(over, func(a, b holder) int { return cmp.Compare(b.bytes, a.bytes) })
	for _, h := range over {
		if !h.q.pager.trimDue.Swap(true) {
			h.q.post(&item{fn: func() {}})
		}
	}
}

// keyTrims is the number of calls of Trim between two searches for expired keys.
const keyTrims = 8

// shedding is the part of pager that gives back memory at the end of a round. By then consumers have
// been offered the blocks that were loaded for them. For those that had no room, see reload.go.
type shedding struct {
	trimDue atomic.Bool // set by Memory.Trim
	forced  bool        // pageOut spares no block
	last    *memBlock   // loaded in this round, or nil
	cold    *memBlock   // paged out in this round, or nil
}

// endRound answers Memory.Trim. Far over the budget, it does not wait for that.
func (pg *pager) endRound() {
	m, last := pg.mem, pg.last
	pg.last = nil
	switch {
	case pg.trimDue.Load():
		pg.trimDue.Store(false)
		before := pg.resident
		pg.forced = m.excess.Load() > 0 && pg.mayShed()
		// A tail that is sealed early makes a small block, so it goes last.
		if pg.trim(); pg.forced && pg.resident == before && pg.spilling == 0 {
			m.excess.Add(-pg.sealTails())
		} else {
			m.excess.Add(pg.resident - before)
		}
	case pg.resident > 0 && m.Resident() > m.room()+aheadBytes && pg.mayShed():
		if pg.forced = true; last != nil {
			pg.pageOut(last)
		}
		pg.sealTails()
	}
	pg.forced = false
	if b := pg.cold; b != nil {
		pg.cold = nil
		b.subqueue.join(b)
	}
}

// mayShed is false while a search is under way, which may need several blocks at once.
func (pg *pager) mayShed() bool {
	q := pg.q
	return q.may(shed) && !q.opts.Delays && (!q.stalled || q.awaitsMark) && !pg.turn.current()
}

// sealTails pages out the tails if they exceed the queue's share, and returns their bytes.
func (pg *pager) sealTails() (bytes int64) {
	for _, l := range pg.q.backlog.subqueues {
		if l.tail != nil {
			bytes += int64(l.tail.size)
		}
	}
	if bytes <= pg.mem.least() {
		return 0
	}
	for _, l := range pg.q.backlog.subqueues {
		if l.tail != nil {
			l.seal()
		}
	}
	return bytes
}
