package peer

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// client is a clientLink without a connection. It counts the operations that would be sent.
type client struct {
	*clientLink
	messages int
}

// send has e come after d and returns how many entries are sent with it.
func (f *client) send(d time.Duration, e queuedOperation) int {
	time.Sleep(d)
	synctest.Wait()
	f.look()
	f.writes.hold()
	f.push(e)
	sent := 0
	f.writes.release(func() bool {
		if !f.coalesce() {
			sent = f.take()
		}
		return true
	})
	return sent
}

func (f *client) take() int {
	f.writer.take()
	n := len(f.writer.list)
	f.writer.at = n
	f.messages++
	return n
}

// look does what the writer does when it was called. It returns whether it was.
func (f *client) look() bool {
	select {
	case <-f.writes.wake:
		f.take()
		return true
	default:
		return false
	}
}

func TestCoalescing(t *testing.T) {
	const gap = coalesceGap / 2
	small := queuedOperation{pub: &queue.Publication{}}
	start := func() *client { return &client{clientLink: newClientLink(nil, nil, protocol)} }

	t.Run("steady", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := start()
			const count = 1000
			for range count {
				f.send(gap, small)
			}
			if most := minQuick + count/2 + 1; f.messages > most {
				t.Errorf("%d messages for %d entries, want at most %d", f.messages, count, most)
			}
			time.Sleep(coalesceTime)
			synctest.Wait()
			f.look()
			if n := len(f.pending); n > 0 {
				t.Errorf("%d entries are still waiting after %v", n, coalesceTime)
			}
		})
	})
	t.Run("confirmed", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := start()
			for i := range 2 * minQuick {
				if f.send(gap, queuedOperation{pub: &queue.Publication{Batch: &queue.Batch{}}}) != 1 {
					t.Fatalf("publication %d waits", i)
				}
			}
		})
	})
	t.Run("slow", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := start()
			for i := range 1000 {
				if n := f.send(coalesceGap+1, small); n != 1 {
					t.Fatalf("entry %d: %d are sent with it, want it alone and at once", i, n)
				}
			}
		})
	})
	t.Run("in turn with answers", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := start()
			const count = 100_000
			vain := 0
			for range count {
				if f.send(gap, small) == 0 { // the client waits for the answer
					time.Sleep(coalesceTime)
					synctest.Wait()
					if !f.look() {
						t.Fatalf("an entry is still waiting after %v", coalesceTime)
					}
					vain++
				}
			}
			if vain == 0 || time.Duration(vain) > 10+count*gap/maxPause {
				t.Errorf("%d of %d waited in vain, want a few at first and then one per %v", vain, count, maxPause)
			}
		})
	})
	t.Run("settlements", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := start()
			for range minQuick {
				f.send(gap, small)
			}
			if n := f.send(gap, small); n != 0 {
				t.Fatalf("%d entries are sent, want none yet", n)
			}
			if n := f.send(gap, queuedOperation{settle: &queue.Settlement{}}); n != 0 {
				t.Fatalf("%d entries are sent, want none yet", n)
			}
			if n := f.send(gap, small); n != 3 {
				t.Errorf("%d entries are sent with the second publication, want 3", n)
			}
			for range maxTogether - 1 {
				if n := f.send(gap, queuedOperation{settle: &queue.Settlement{}}); n != 0 {
					t.Fatalf("%d entries are sent, want none yet", n)
				}
			}
			if n := f.send(gap, queuedOperation{settle: &queue.Settlement{}}); n != maxTogether {
				t.Errorf("%d entries are sent, want %d", n, maxTogether)
			}
		})
	})
	t.Run("something that cannot wait", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := start()
			for range minQuick {
				f.send(gap, small)
			}
			if n := f.send(gap, queuedOperation{settle: &queue.Settlement{}, id: 1}); n != 1 {
				t.Errorf("%d entries are sent with a settlement that is to be answered, want 1", n)
			}
			if n := f.send(gap, small); n != 0 {
				t.Fatalf("%d entries are sent, want none yet", n)
			}
			f.push(queuedOperation{op: &peerv1.Operation{}})
			if !f.look() {
				t.Error("a call waits with a publication")
			}
		})
	})
}
