package queue

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// behindQueue is a drop-head queue whose node is behind until catchUp.
type behindQueue struct {
	*Queue
	log   *scriptLog
	now   atomic.Int64
	ready atomic.Pointer[func()]

	mu      sync.Mutex
	letters map[deadletter.Reason][]uint64
}

func newBehindQueue(limit int64, memory *Memory) *behindQueue {
	b := &behindQueue{log: newScriptLog(), letters: map[deadletter.Reason][]uint64{}}
	b.now.Store(1)
	o := Options{ID: 1, Durable: true, Log: b.log, Memory: memory, Settings: NoSettings, Now: b.now.Load}
	o.Settings.MaxLength, o.Settings.DeadLetters = limit, true
	o.Router.Outdated = func(f func()) bool { return b.ready.CompareAndSwap(nil, &f) }
	o.Router.DeadLetter = func(l *DeadLetterBatch) {
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, r := range l.Records {
			b.letters[l.Reason] = append(b.letters[l.Reason], ids(Piece{Records: r.Record, Tail: r.Tail, Count: 1})...)
		}
		l.Done()
	}
	b.Queue = New(o)
	return b
}

// await waits for the number of ready messages, and requires that no dead letter has left.
func (b *behindQueue) await(t *testing.T, ready int) {
	t.Helper()
	testwait.Until(t, fmt.Sprint(ready, " messages are ready"), func() bool {
		b.log.flush(b.Queue)
		return status(t, b.Queue).Ready == ready
	})
	if n := b.routed(); n > 0 {
		t.Fatalf("%d letters went before the routes were current", n)
	}
}

func (b *behindQueue) routed() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.letters[deadletter.MaxLen]) + len(b.letters[deadletter.Expired])
}

// catchUp waits until the letters have left.
func (b *behindQueue) catchUp(t *testing.T, letters int) {
	t.Helper()
	(*b.ready.Load())()
	testwait.Until(t, "the letters go", func() bool {
		b.log.flush(b.Queue)
		return b.routed() >= letters
	})
}

func TestDropHeadKeepsItsLimitWhileTheNodeIsBehind(t *testing.T) {
	t.Parallel()
	for _, memory := range []*Memory{NewMemory(0, 0), tiny()} {
		b := newBehindQueue(3, memory)
		publish(b.Queue, 1, 4, 1000, true)
		for id := uint64(4); id < 40; id += 2 {
			publish(b.Queue, id, id+2, 1000, true)
			b.await(t, 3)
		}
		b.catchUp(t, 36)
		equal(t, "dead letters", b.letters[deadletter.MaxLen], span(1, 37))
		b.StepDown()
	}
}

// TestExpiredMessagesMakeRoomWhileTheNodeIsBehind has them expire on the disk, behind a head that lives.
func TestExpiredMessagesMakeRoomWhileTheNodeIsBehind(t *testing.T) {
	t.Parallel()
	b := newBehindQueue(20, tiny())
	defer b.StepDown()
	for id := uint64(1); id <= 20; id++ {
		r := rec(id, 10000, true)
		if id > 10 {
			r.Deadline = 1 << 40
		}
		var blk block.Block
		blk.Append(r)
		b.Publish(&Publication{Block: blk})
		b.await(t, int(id))
	}
	b.now.Store(1 << 41)
	publish(b.Queue, 21, 33, 10000, true)
	b.await(t, 20)
	b.catchUp(t, 12)
	equal(t, "expired", b.letters[deadletter.Expired], span(11, 21))
	equal(t, "dropped", b.letters[deadletter.MaxLen], span(1, 3))
}

// The change that the node has missed may end the limit together with its route.
func TestWaitingLettersTakeTheirFormerRoute(t *testing.T) {
	t.Parallel()
	for _, memory := range []*Memory{NewMemory(0, 0), tiny()} {
		b := newBehindQueue(3, memory)
		for id := uint64(1); id <= 20; id++ {
			publish(b.Queue, id, id+1, 10000, true)
			b.await(t, min(int(id), 3))
		}
		b.Reconfigure(NoSettings, b.opts.Router.DeadLetter, func() {})
		b.Configure(NoSettings) // a later change leaves them their route
		testwait.Until(t, "the letters go", func() bool {
			b.log.flush(b.Queue)
			return status(t, b.Queue).DeadLetters == 0 && b.routed() >= 17
		})
		equal(t, "dead letters", b.letters[deadletter.MaxLen], span(1, 18))
		b.call(func() {
			if b.deadLetters.former != nil {
				t.Error("the queue keeps the former route after its last letter")
			}
		})
		b.StepDown()
	}
}
