package queue

import (
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// When a connection with thousands of consumers has room again, all their queues load a block. Only a
// few can deliver before it is full, and the others shed theirs unread. So a queue that has to load a
// block again takes turns with those of its tenant, and keeps the block during its turn.

const (
	// reloadTurns is how many queues of a tenant have their turn at a time.
	reloadTurns = 128
	// turnTime ends a turn without a delivery.
	turnTime = time.Second
	// waryLoads is how many loads need a turn after one was in vain.
	waryLoads = 8
)

// reloading is the part of pager that avoids loads in vain.
type reloading struct {
	serving bool      // messages are being taken for a consumer
	wary    uint8     // loads that still need a turn
	unread  uint64    // the end of the last block loaded for a consumer; 0 after a delivery
	turn    *loadTurn // awaited, current or over; may be nil
}

type loadTurn struct {
	begun, over atomic.Bool
	used        chan struct{} // closed at the next delivery
}

func (t *loadTurn) current() bool { return t != nil && t.begun.Load() && !t.over.Load() }

// loadable returns how many blocks may be loaded from b on. After 0, the runner gets another round.
func (pg *pager) loadable(b *memBlock) int {
	switch {
	case !pg.serving || b.size > largeMessage:
		return aheadBlocks
	case pg.turn != nil && !pg.turn.begun.Load():
		return 0
	case pg.turn != nil && (pg.turn.current() || pg.unread == 0): // a late runner must not miss every turn
		pg.unread = b.end()
		return 1
	case pg.unread == b.end() && pg.mem.Resident() > pg.mem.room()/2:
		pg.wary = waryLoads
	}
	if pg.wary == 0 {
		pg.unread = b.end()
		return aheadBlocks
	}
	pg.wary--
	pg.unread, pg.turn = 0, &loadTurn{used: make(chan struct{})}
	go pg.q.takeTurn(pg.turn)
	return 0
}

// takeTurn waits for t, and lasts until it is over.
func (q *Queue) takeTurn(t *loadTurn) {
	shared, _ := q.pager.mem.turns.LoadOrStore(q.opts.Tenant, make(chan struct{}, reloadTurns))
	turns := shared.(chan struct{})
	select {
	case turns <- struct{}{}:
		defer func() { <-turns }()
	case <-t.used: // the queue may have stalled again in the same round
	}
	t.begun.Store(true)
	q.post(&item{fn: func() {}})
	tasks.SleepUnless(t.used, turnTime)
	t.over.Store(true)
}

// endTurn follows a delivery, or the end of the queue.
func (pg *pager) endTurn() {
	if pg.unread = 0; pg.turn != nil {
		close(pg.turn.used)
		pg.turn = nil
	}
}
