package queue

import (
	"testing"

	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestRepeatedRequeueCountsOnce(t *testing.T) {
	for _, stored := range []bool{false, true} {
		clock, l, s := newClock(1000), newEpochLog(), newSink()
		retry := func(o *Options) {
			o.Settings, o.Now = NoSettings, clock.now
			o.Settings.Retry = Retry{Failed: true, Min: 60_000, Max: 600_000}
		}
		q := leading(l, retry)
		q.Begin()
		publish(q, 0, 1, 16, true)
		c := consume(t, q, s)
		l.flush(q)
		offset, due := s.offsets[0], int64(62_000)
		if stored {
			returned(q, c, Requeue, offset, offset)
			q.call(q.log.flushAcked)
			l.flush(q)
			due = 61_000
		}
		q, _ = failover(q, l, 0, retry)
		for range 2 {
			clock.Add(1000)
			_, err := q.Query(nil, Query{Kind: QueryRecount, Request: &enginev1.RecountRequest{
				Requeues: []*enginev1.Requeue{{First: offset, Last: offset, Outcome: uint32(Requeue)}}}})
			testmust.Succeed(t, err)
		}
		if list, _, err := q.PeekDelayed(PeekFrom{}, 1); len(list) != 1 || list[0].Failures != 1 || list[0].Due() != due {
			t.Errorf("stored %t: got %+v (%v), want one failure and a retry at %d", stored, list, err, due)
		}
		q.Drop()
	}
}
