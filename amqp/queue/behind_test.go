package queue

import "testing"

// told is the Flow of a publisher that keeps what it hears.
type told struct{ behind bool }

func (f *told) Done(int)           {}
func (f *told) Behind(behind bool) { f.behind = behind }

// A publisher hears that the queue is behind when there are consumers, and more is left than they
// can take for a while.
func TestBehind(t *testing.T) {
	for name, c := range map[string]struct{ size, enough int }{"many": {16, maxAhead + 1}, "large": {1 << 20, maxAheadBytes>>20 + 2}} {
		t.Run(name, func(t *testing.T) {
			q := New(Options{ID: 1, Log: newScriptLog()})
			flow := &told{}
			next := uint64(0)
			// hears publishes n messages one after the other, and returns what the publisher has
			// heard last.
			hears := func(n int) bool {
				for range n {
					p := &Publication{Flow: flow}
					p.Block.Append(rec(next, c.size, false))
					next++
					q.Publish(p)
				}
				settled(q)
				return flow.behind
			}
			if hears(c.enough + 1) {
				t.Error("behind without a consumer")
			}
			w := &Consumer{Prefetch: 1, Receiver: nobody{}}
			if err := q.Consume(w); err != nil {
				t.Fatal(err)
			}
			settled(q)
			if !hears(1) {
				t.Error("not behind with a backlog and a slow consumer")
			}
			if _, err := q.Purge(); err != nil {
				t.Fatal(err)
			}
			settled(q)
			if hears(1) {
				t.Error("behind without a backlog")
			}
		})
	}
}

// nobody is a Receiver that takes everything and settles nothing.
type nobody struct{}

func (nobody) Reserve(_ *Consumer, n int) int { return n }
func (nobody) Unreserve(*Consumer, int)       {}
func (nobody) Deliver(*Consumer, []Piece)     {}
func (nobody) Flush(*Consumer, bool)          {}
func (nobody) Cancelled(*Consumer)            {}
