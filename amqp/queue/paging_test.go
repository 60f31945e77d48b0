package queue

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
)

func TestSharesShrinkAsMemoryFills(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		left, queues, resident int64
		stored, unstored       int64
		tight                  bool
	}{
		{64 * mib, 1, 32 * mib, 8 * mib, 16 * mib, false},
		{64 * mib, 1, 32*mib + 1, mib, 4 * mib, false},
		{64 * mib, 1, 48 * mib, mib, 4 * mib, false},
		{64 * mib, 1, 48*mib + 1, mib / 4, mib / 4, true},
		{64 * mib, 1024, 60 * mib, mib / 32, mib / 32, true},
		{32 * mib, 1, 0, 8 * mib, 8 * mib, false},
		{0, 1, 0, 8 * mib, 4 * mib, false},
	} {
		m := NewMemory(64*mib, 8*mib)
		m.SetLeft(c.left)
		m.Charge(c.resident)
		m.count.Store(c.queues)
		stored, unstored := m.share()
		expectSame(t, fmt.Sprintf("%+v", c), []any{stored, unstored, m.tight(0), !m.mayReadAhead(aheadBytes)},
			[]any{c.stored, c.unstored, c.tight, c.tight})
	}
}

// A queue over its share keeps the blocks that come next, and reads each of the others once.
func TestBacklogIsReadAheadOnce(t *testing.T) {
	onFakeTime(t, func(o *Options) { o.Memory = NewMemory(0, 1) }, func(t *testing.T, q *Queue) {
		const blocks = 4 * aheadBlocks
		log, size := q.opts.Log.(*scriptLog), int64(rec(0, block.TargetLen, true).Len())
		for id := range uint64(blocks) {
			publish(q, id, id+1, block.TargetLen, true)
			synctest.Wait()
		}
		expectSame(t, "blocks in memory", q.Counters().Resident/size, aheadBlocks)
		for id := range int64(blocks) {
			p, _, _, _ := q.Get(true)
			expectSame(t, "message", ids(p), []int64{id})
			synctest.Wait()
			if n := q.Counters().Resident / size; n < min(2, blocks-1-id) || n > 2*aheadBlocks {
				t.Fatalf("%d blocks are in memory after message %d", n, id)
			}
		}
		expectSame(t, "loads", log.loads, blocks-aheadBlocks)
	})
}

// leftAtRest describes what a queue still waits for, although its log has completed all ops.
func leftAtRest(q *Queue, log *scriptLog) (left []string) {
	q.call(func() {
		log.mu.Lock()
		defer log.mu.Unlock()
		if len(log.pending)+len(log.claimed) > 0 {
			return
		}
		for _, l := range q.backlog.subqueues {
			l.eachBlock(l.all(), func(b *memBlock, _, _ uint32) {
				if b.inflight != 0 {
					left = append(left, fmt.Sprint(b.inflight, " writes of block ", b.base))
				}
			})
		}
		if q.pager.spilling != 0 {
			left = append(left, fmt.Sprint(q.pager.spilling, " spills"))
		}
		for c := range q.consumers.left {
			if c.unacked == 0 {
				left = append(left, "a cancelled consumer without deliveries")
			}
		}
	})
	return left
}

// Damage costs only the unreadable messages, wherever it begins and ends among requeued and fresh ones.
func TestDamageAmongRequeuedMessages(t *testing.T) {
	for lo := range uint32(8) {
		for hi := lo; hi < 8; hi++ {
			onFakeTime(t, func(*Options) {}, func(t *testing.T, q *Queue) {
				c, s := consume(t, q, &sink{room: 7}), newSink()
				publish(q, 0, 1, block.TargetLen, false) // so that the next block begins at offset 1
				publish(q, 1, 9, 8, false)
				synctest.Wait()
				q.Settle(&Settlement{Consumer: c, Outcome: Requeue, Ranges: []Range{{2, 5}}})
				q.call(func() {
					b, _ := q.backlog.locate(1)
					b.subqueue.lose(b, lo, hi)
				})
				want := slices.DeleteFunc([]uint64{2, 3, 4, 5, 7, 8}, func(id uint64) bool { return uint64(lo) < id && id <= uint64(hi+1) })
				expectSame(t, "ready", status(t, q).Ready, len(want))
				consume(t, q, s)
				synctest.Wait()
				equal(t, fmt.Sprint("without the records ", lo, " to ", hi), s.taken(), want)
			})
		}
	}
}
