package queue

import (
	"testing"
	"testing/synctest"
)

// crowdedSink loses its room to other queues while this one loads a block.
type crowdedSink struct{ *sink }

func (crowdedSink) Unreserve(*Consumer, int) {}

func TestReloadedBlockStaysUntilItIsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, m := newScriptLog(), tiny()
		m.Charge(2 * aheadBytes) // of other queues
		q := newQueue(l, m)
		defer q.Stop()
		publish(q, 0, 5, 10_000, true)
		l.flush(q)
		s := crowdedSink{new(sink)}
		c := consume(t, q, s)
		for range 4 {
			synctest.Wait()
			s.room = 1
			q.Wake(c)
		}
		if synctest.Wait(); len(s.taken()) != 1 || l.loads != 2 {
			t.Errorf("%d loads gave %d deliveries, want 2 and 1", l.loads, len(s.taken()))
		}
	})
}
