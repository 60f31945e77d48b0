package queue

import "testing"

// TestByteLimitAfterRestart recovers blocks whose large messages are gone. By their average size, the
// small ones that are left would exceed the limit.
func TestByteLimitAfterRestart(t *testing.T) {
	for name, overflow := range map[string]Overflow{"drop-head": DropHead, "reject-publish": RejectPublish} {
		t.Run(name, func(t *testing.T) {
			const blocks = 12
			l := newScriptLog()
			q := New(Options{ID: 1, Durable: true, Log: l, Settings: NoSettings})
			c := consume(t, q, newSink())
			for id := uint64(0); id < 2*blocks; id += 2 {
				p := &Publication{}
				p.Block.Append(rec(id, 5000, true))
				p.Block.Append(rec(id+1, 10, true))
				q.Publish(p)
				l.flush(q)
				ack(q, c, id, id)
			}
			l.flush(q)
			q.Stop()
			l.claim(1000)
			l.finish()

			set := NoSettings
			set.MaxBytes, set.Overflow = 10*(blocks+1), overflow
			q = New(Options{ID: 1, Durable: true, Log: l, Settings: set, Recovered: l.recovered(true)})
			defer q.Drop()
			for i, want := range []int{blocks, blocks + 1, blocks + 1} {
				l.flush(q)
				if got := status(t, q).Ready; got != want {
					t.Fatalf("%d messages after %d more were published, want %d", got, i, want)
				}
				publish(q, 100, 101, 10, true)
			}
		})
	}
}
