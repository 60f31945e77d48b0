package queue

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// limitedToFour runs a test with each kind of limit, set to four messages of 10 bytes.
func limitedToFour(t *testing.T, overflow Overflow, test func(*testing.T, *Queue)) {
	onFakeTime(t, func(o *Options) { o.Settings.Overflow, o.Settings.MaxLength = overflow, 4 }, test)
	onFakeTime(t, func(o *Options) { o.Settings.Overflow, o.Settings.MaxBytes = overflow, 40 }, test)
}

func TestRoomIsGrantedOnce(t *testing.T) {
	limitedToFour(t, BlockPublish, func(t *testing.T, q *Queue) {
		ask := func(what string, r RoomRequest, n, want int) {
			t.Helper()
			r.Sizes = slices.Repeat([]uint32{10}, n)
			a, err := q.Query(nil, Query{Kind: QueryRoom, Room: r})
			expectSame(t, what, []any{a.Granted, err}, []any{want, nil})
		}
		settle := func(how Outcome) {
			p, _, _, _ := q.Get(false)
			q.Settle(&Settlement{Outcome: how, Ranges: []Range{{p.First, p.First}}})
		}
		plain, worker := RoomRequest{}, RoomRequest{Worker: true}
		ask("a probe", plain, 0, 1)
		ask("an empty queue", plain, 3, 3)
		publish(q, 0, 2, 10, true)
		ask("with two messages and one grant", plain, 3, 1)
		expectSame(t, "blocking", q.Waits().Blocking, false)
		time.Sleep(grantLife * time.Millisecond)
		ask("while the grants last", plain, 1, 0)
		expectSame(t, "blocking", q.Waits().Blocking, true)
		time.Sleep(time.Millisecond)
		ask("after the grants", plain, 3, 2)
		publish(q, 2, 4, 10, true)
		ask("a probe of a full queue", plain, 0, 0)
		ask("a wait in vain", RoomRequest{Wait: true}, 1, 0)
		time.AfterFunc(roomWait/2, func() { settle(Ack) })
		ask("a wait for a consumer", RoomRequest{Wait: true}, 2, 1)
		ask("a worker", worker, 3, 1)
		publish(q, 4, 12, 10, true)
		for _, how := range []Outcome{Ack, Drop} {
			ask("a worker in an overfull queue", worker, 3, 0)
			settle(how)
			ask("a worker that has settled", worker, 3, 1)
		}
		time.Sleep(fullFor * time.Millisecond)
		expectSame(t, "blocking", q.Waits().Blocking, false)
	})
}

// What a restore puts beyond a limit raises that limit, until consumers have taken it.
func TestSurplusOnlyShrinks(t *testing.T) {
	limitedToFour(t, DropHead, func(t *testing.T, q *Queue) {
		p := &Publication{Batch: &Batch{}}
		for id := range uint64(7) {
			p.Block.Append(rec(id, 10, true))
		}
		p.Batch.Add()
		q.Restorer().Add(p, SavedRun{}, false)
		for _, want := range []int{7, 6, 5, 4, 4} {
			settled(q) // the surplus is measured once a round
			publish(q, 10, 12, 10, true)
			expectSame(t, "ready, and over the limit", []any{status(t, q).Ready, q.Restorer().OverLimit()}, []any{want, want > 4})
			_, _, _, err := q.Get(true)
			testmust.Succeed(t, err)
		}
	})
}

func TestAdoptDropsNothing(t *testing.T) {
	limitedToFour(t, DropHead, func(t *testing.T, q *Queue) {
		publish(q, 0, 1, 10, true)
		var p Publication
		for id := range uint64(6) {
			p.Block.Append(rec(1+id, 10, true))
		}
		taken := make(chan uint64)
		q.Restorer().Adopt(&Update{Blocks: []SavedBlock{{Count: 6, Records: p.Block.Records}}}, func(n uint64, _ error) { taken <- n })
		expectSame(t, "adopted", <-taken, 3)
		s := newSink()
		consume(t, q, s)
		synctest.Wait()
		equal(t, "messages", s.taken(), span(0, 4))
	})
}

// The messages that fit keep their numbers, so a failed write refuses the right ones.
func TestFailedWriteOfPartlyRefusedBlock(t *testing.T) {
	onFakeTime(t, func(o *Options) { o.Settings.Overflow, o.Settings.MaxBytes = RejectPublish, 40 }, func(t *testing.T, q *Queue) {
		synctest.Wait()
		q.opts.Log.(*scriptLog).fail = func(*block.Op) error { return errDisk }
		a := put(q, rec(1, 50, true), rec(2, 10, true), rec(3, 10, true))
		<-a.completed
		equal(t, "refused", slices.Compact(slices.Sorted(slices.Values(a.batch.Refused()))), span(1, 4))
	})
}
