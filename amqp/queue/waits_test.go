package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
)

func TestOldestMessageOnDisk(t *testing.T) {
	onFakeTime(t, func(o *Options) { o.Memory = NewMemory(1, 1) }, func(t *testing.T, q *Queue) {
		for id := range uint64(3 * block.TargetLen / 5000) {
			r := rec(id, 5000, true)
			r.Arrived = fakeNow() - 1000 + int64(id)
			r.Properties = (&wire.Properties{Timestamp: 70 + id}).Append(nil)
			<-put(q, r).completed
		}
		consume(t, q, newSink())
		for first := range uint64(3) {
			synctest.Wait()
			q.opts.Memory.Trim()
			for range 2 { // the first may guess
				synctest.Wait()
				q.Sample(fakeNow())
				time.Sleep(10 * time.Millisecond)
			}
			expectSame(t, "oldest and standing", []int64{q.Waits().Oldest, q.Waits().Standing}, []uint64{1000 - first + 20*(first+1), 20})
			expectSame(t, "timestamp", q.Waits().HeadTimestamp, 70+first)
			ack(q, nil, first, first)
		}
	})
}

func TestRetryQueueIsRecognized(t *testing.T) {
	for ttl, want := range map[int64]bool{None: false, 0: true, 2 * longDelay: true} {
		onFakeTime(t, func(o *Options) {
			o.Settings.MessageTTL, o.Settings.DeadLetters = ttl, true
			o.Router.DeadLetter = func(l *DeadLetterBatch) { l.Done() }
		}, func(t *testing.T, q *Queue) {
			r := rec(1, 8, true)
			r.Arrived = fakeNow()
			<-put(q, r).completed
			synctest.Wait()
			q.Sample(fakeNow())
			time.Sleep((longDelay - 1) * time.Millisecond)
			expectSame(t, "at first", q.Waits().Delays, want)
			time.Sleep(time.Millisecond)
			expectSame(t, "after a long wait", q.Waits().Delays, ttl == 0)
		})
	}
}
