package queue

import (
	"testing"
	"testing/synctest"
)

func TestRepeatedRestoreIsNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{opts: Options{ID: 1, Durable: true, Settings: NoSettings}, log: newScriptLog()}
		s.start()
		defer s.stop()
		<-put(s.q, rec(0, 8, true)).completed
		s.opts.Settings.Frozen = true
		s.q.Configure(s.opts.Settings)
		s.q.Restorer().Begin(new(Batch))
		synctest.Wait()
		if b, _ := s.q.Books(); b.Present != 0 || b.Left != [bookedExits]uint64{ExitConsumed: 1} {
			t.Errorf("got the books %+v, want an empty queue without a loss", b)
		}
	})
}
