package replica

import (
	"bytes"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
)

// leanNodeStore claims to be lean if its world says so, and keeps all bytes.
type leanNodeStore struct {
	*nodeStore
	lean bool
}

func (s leanNodeStore) Lean() bool                              { return s.lean }
func (leanNodeStore) Settled(uint64, block.Desc, block.Settled) {}

func TestOldMessagesKeepNoJournal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := (&world{keep: longLog, lean: true}).open(t, 1)
		var left []*block.Op
		for i := range uint64(24) {
			op, gone := put(20*i, 20, 10<<10), block.Settled{1<<20 - 1 - 1<<(i%20)}
			w.do(op)
			w.do(&block.Op{Kind: block.OpGone, Queue: queueID, Desc: op.Desc, Gone: gone})
			thin := &block.Op{Desc: op.Desc, Records: bytes.Clone(op.Records)}
			gone.Blank(thin.Records)
			left = append(left, thin)
		}
		time.Sleep((restTimeouts + 2) * time.Second)
		w.expectSmall(left)
	})
}

// A transfer hopes that the queues share their large bodies. If they do not, it must not fill the
// disk again and again.
func TestTransferToALeanStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 10 << 10
		var room, asked atomic.Int64
		m := &member{state: newState(), room: func() int64 {
			if asked.Add(1) == 3 { // in the first transfer
				return 0
			}
			return room.Load()
		}}
		w := (&world{keep: longLog, lean: true}).open(t, 1)
		for queue := range uint64(8) {
			op := put(0, 1, size)
			op.Queue = queueID + queue
			w.do(op)
		}
		n, _ := w.leader(nil)
		from, store := n.group.member, newNodeStore(n.disk)
		m.store, m.lag = leanNodeStore{store, true}, from.lag
		sent, err := from.cloneWithParts()
		must(t, err)
		for i, step := range []struct {
			room       int64
			puts, kept int
		}{{2 * size, 2, 0}, {2 * size, 2, 0}, {3 * size, 10, 8}} {
			room.Store(step.room)
			_, err := m.receive(newOutgoing(from, sent))
			if store.puts != step.puts || len(store.now) != step.kept || (err == nil) != (step.kept > 0) {
				t.Errorf("transfer %d: %d puts, %d kept, %v; want %+v", i, store.puts, len(store.now), err, step)
			}
		}
	})
}
