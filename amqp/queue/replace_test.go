package queue

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// replace asks QueryReplace, and returns the offsets of the answer.
func replace(t *testing.T, q *Queue, log *scriptLog, end bool, list ...Peeked) []uint64 {
	t.Helper()
	r := &enginev1.ReplaceRequest{Id: 1, End: end}
	for _, m := range list {
		r.Offsets, r.Fingerprints = append(r.Offsets, m.Offset), append(r.Fingerprints, m.Fingerprint())
	}
	var a Answer
	var err error
	go func() { a, err = q.Query(nil, Query{Kind: QueryReplace, Request: r}) }()
	synctest.Wait()
	log.flush(q)
	synctest.Wait()
	testmust.Succeed(t, err)
	return a.Response.(*enginev1.ReplaceResponse).GetOffsets()
}

func TestReplaceHoldsDeliveries(t *testing.T) {
	for _, late := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			log, s := newScriptLog(), newSink()
			q := newQueue(log, nil)
			defer q.Drop()
			publish(q, 0, 4, 8, false)
			list, _, err := q.Peek(PeekFrom{}, 4)
			testmust.Succeed(t, err)
			list[3].Record.Body = []byte("another message")
			equal(t, "reserved", replace(t, q, log, false, list...), []uint64{0, 1, 2})
			testmust.Succeed(t, q.Consume(&Consumer{Receiver: s, Prefetch: 1}))
			if err := q.Remove(1); !errors.Is(err, ErrNotWaiting) {
				t.Errorf("Remove of a reserved message: %v", err)
			}
			remaining, delivered, ready := []uint64{}, []uint64{2}, 1
			if late {
				time.Sleep(ReplaceTime + time.Second)
				remaining, delivered, ready = []uint64{0}, []uint64{0}, 2
			}
			equal(t, "not removed", replace(t, q, log, true, list[:2]...), remaining)
			equal(t, "deliveries", s.taken(), delivered)
			if st := status(t, q); st.Ready != ready {
				t.Errorf("late %t: %+v, want %d ready", late, st, ready)
			}
		})
	}
}

// The queue decides, so a publisher that comes between a mover's look and its copies changes nothing.
func TestMovedMessagesDisplaceNothing(t *testing.T) {
	for overflow := range BlockPublish + 1 {
		for _, limits := range [][2]int64{{3, None}, {None, 50}} {
			l := newEpochLog()
			q := leading(l, func(o *Options) {
				o.Settings, o.Router.DeadLetter = NoSettings, func(*DeadLetterBatch) { t.Error("a message was dead-lettered") }
				o.Settings.Overflow, o.Settings.MaxLength, o.Settings.MaxBytes, o.Settings.DeadLetters = overflow, limits[0], limits[1], true
			})
			q.Begin()
			publish(q, 0, 2, 16, true)
			p := &Publication{Batch: &Batch{First: 1, Last: 3}, Origin: &Origin{Publisher: true, Queue: 5, Run: 9, First: 1, Open: 1}}
			for _, size := range []int{16, 16, 1} { // the last must not overtake
				p.Block.Append(&block.Record{Flags: block.Resent, Properties: []byte{0, 0}, Body: make([]byte, size)})
			}
			p.Batch.Add()
			q.Publish(p)
			l.flush(q)
			if st := status(t, q); st.Ready != 3 || !slices.Equal(p.Batch.Refused(), []uint64{2, 3}) {
				t.Errorf("overflow %d, limits %v: %+v, refused %v; want 3 ready, and 2 and 3 refused", overflow, limits, st, p.Batch.Refused())
			}
			q.Drop()
		}
	}
}
