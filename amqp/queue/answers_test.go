package queue

import (
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// behind has ask wait in the inbox behind what publish gives the queue, so that both are handled in
// one run, and returns when ask has.
func behind(t *testing.T, q *Queue, publish, ask func()) {
	t.Helper()
	busy, free := make(chan struct{}), make(chan struct{})
	q.post(&item{fn: func() { close(busy); <-free }})
	<-busy
	publish()
	last := q.in.items.Newest()
	done := make(chan struct{})
	go func() { ask(); close(done) }()
	testwait.Until(t, "the question", func() bool { return q.in.items.Newest() != last })
	close(free)
	testwait.Returned(t, "the answer", func() { <-done })
}

// Answers that came with messages beyond the queue's limit do not count those.
func TestAnswersWithinLimits(t *testing.T) {
	set := NoSettings
	set.MaxLength = 10
	for name, count := range map[string]func(*Queue) (int, error){
		"declare": func(q *Queue) (int, error) { s, err := q.Status(); return s.Ready, err },
		"purge":   func(q *Queue) (int, error) { return q.Purge() },
		"delete":  func(q *Queue) (int, error) { return q.PrepareDelete(false, false) },
	} {
		t.Run(name, func(t *testing.T) {
			q := New(Options{ID: 1, Log: newScriptLog(), Settings: set})
			defer q.Drop()
			behind(t, q, func() { publish(q, 0, 60, 8, false) }, func() {
				if n, err := count(q); n != 10 || err != nil {
					t.Errorf("%d messages, error %v, want 10", n, err)
				}
			})
		})
	}
}

// A message with no time at all that its consumer gives back at once is not delivered again.
func TestNoTimeRequeued(t *testing.T) {
	for _, letters := range []bool{false, true} {
		set := NoSettings
		set.DeadLetters = letters
		var dead []*DeadLetterBatch
		q := New(Options{ID: 1, Log: newScriptLog(), Settings: set, Now: func() int64 { return 1000 },
			Router: Router{DeadLetter: func(l *DeadLetterBatch) { dead = append(dead, l); l.Done() }}})
		s := newSink()
		c := consume(t, q, s)
		p := &Publication{}
		for id := range uint64(3) {
			r := rec(id, 8, false)
			if r.Arrived = 1000; id != 1 {
				r.Deadline = 1000
			}
			p.Block.Append(r)
		}
		q.Publish(p)
		settled(q)
		equal(t, "delivered", s.taken(), []uint64{0, 1, 2})
		q.Settle(&Settlement{Consumer: c, Outcome: Requeue, Ranges: []Range{{0, 2}}})
		if st := status(t, q); st.Ready != 0 || st.Unacked != 1 {
			t.Errorf("letters %v: %+v", letters, st)
		}
		equal(t, "delivered in the end", s.taken(), []uint64{0, 1, 2, 1})
		q.call(func() {
			if n := len(dead); (n == 1) != letters || letters && len(dead[0].Records) != 2 {
				t.Errorf("letters %v: got %d times", letters, n)
			}
		})
		q.Drop()
	}
}
