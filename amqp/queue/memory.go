package queue

import (
	"sync"
	"sync/atomic"
)

// Memory is the node's budget for message bytes in queues. Queues page out what lies beyond their
// share.
type Memory struct {
	budget atomic.Int64 // see Budget
	// PerQueue bounds the bytes of stored messages that one queue caches in memory.
	PerQueue int64

	floor    int64 // bytes that a queue may keep even when the node is over budget
	resident atomic.Int64
	queues   sync.Map // *Queue -> struct{}

	surveying atomic.Int64 // bytes, see surveyBytes
}

// floorPerQueue is the default of Memory.floor.
const floorPerQueue = 256 << 10

// NewMemory returns a budget. Zero values stand for 1 GiB in all and 32 MiB a queue.
func NewMemory(budget, perQueue int64) *Memory {
	if budget <= 0 {
		budget = 1 << 30
	}
	if perQueue <= 0 {
		perQueue = 32 << 20
	}
	m := &Memory{PerQueue: perQueue, floor: floorPerQueue}
	m.budget.Store(budget)
	return m
}

// Budget returns the number of bytes that all queues of the node together may keep in memory.
func (m *Memory) Budget() int64 { return m.budget.Load() }

// SetBudget changes the budget. Queues over their share page out at the next Trim.
func (m *Memory) SetBudget(bytes int64) { m.budget.Store(bytes) }

// Resident returns the bytes of messages that all queues hold in memory.
func (m *Memory) Resident() int64 { return m.resident.Load() }

// Charge adds to Resident the bytes that streams cache. A negative number releases them.
func (m *Memory) Charge(bytes int64) { m.resident.Add(bytes) }

// share returns two thresholds for a queue's resident bytes. Above stored it frees blocks that the
// log holds. Above unstored it spills the others.
func (m *Memory) share() (stored, unstored int64) {
	r, budget := m.resident.Load(), m.Budget()
	switch {
	case r > budget:
		return m.floor, m.floor
	case r > budget/2:
		return min(m.PerQueue, 4*m.floor), 16 * m.floor
	default:
		return m.PerQueue, budget / 4
	}
}

// Trim asks every queue to page out what lies beyond its share. Call it now and then while Resident
// is above half the budget.
func (m *Memory) Trim() {
	if m.resident.Load() <= m.Budget()/2 {
		return
	}
	m.queues.Range(func(k, _ any) bool {
		q := k.(*Queue)
		q.post(&item{fn: q.pager.trim})
		return true
	})
}
