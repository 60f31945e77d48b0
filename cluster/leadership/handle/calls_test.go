package handle

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// twoMessages returns a publication with the numbers 7 and 8, and what its publisher owes.
func twoMessages() (*queue.Publication, *debt) {
	p := &queue.Publication{Batch: &queue.Batch{First: 7, Last: 8, Complete: func(b *queue.Batch) { b.Completed = true }}}
	p.Block.Append(&block.Record{})
	p.Block.Append(&block.Record{})
	owed := debt(p.Block.Size())
	p.Flow = &owed
	p.Batch.Add()
	return p, &owed
}

// A handle that has ended answers like Unavailable: only a deleted queue refuses nothing.
func TestEndedHandlesAnswer(t *testing.T) {
	o := &Options{Run: 1}
	o.SetDefaults()
	for why, want := range map[error]string{queue.ErrGone: "true [] 0 false true", queue.ErrUnavailable: "true [7 8] 0 true true"} {
		ended := New(theQueue, o)
		if why == queue.ErrGone {
			ended.Drop()
		}
		ended.Close()
		for _, h := range []queue.Handle{ended, Unavailable{Err: why}} {
			p, owed := twoMessages()
			h.Publish(p)
			var failed, done bool
			h.Settle(&queue.Settlement{Ranges: []queue.Range{{}}, Failed: func(error) { failed = true }, Done: func() { done = true }})
			if got := fmt.Sprint(p.Batch.Completed, p.Batch.Refused(), *owed, failed, done); got != want {
				t.Errorf("%T after %v: completed, refused, owed, failed and done are %s, want %s", h, why, got, want)
			}
		}
	}
}

// The handle does not keep what its sender retains. It passes that on or refuses it at once.
func TestRetainedPublicationsDoNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		forwarded := 0
		o := &Options{Run: 1, ForwardDeadLetters: func(queue.Handle, *queue.Publication) { forwarded++ }}
		o.SetDefaults()
		q := New(theQueue, o)
		l := leadScripted(q)
		publish := func(from *queue.Origin, want string) {
			t.Helper()
			p, _ := twoMessages()
			p.SenderRetains, p.Origin = true, from
			q.Publish(p)
			if got := fmt.Sprint(len(l.take()), forwarded, p.Batch.Refused()); got != want {
				t.Errorf("sent, forwarded and refused are %s, want %s", got, want)
			}
		}
		publish(&queue.Origin{}, "1 0 []")
		publish(nil, "0 1 []")
		q.Lose(l)
		publish(&queue.Origin{}, "0 1 [7 8]")
		q.Close()
		publish(nil, "0 1 [7 8]")
	})
}

// calledLeader lists the calls that it gets.
type calledLeader struct {
	countingLink
	calls []string
}

func (l *calledLeader) Touch()                              { l.calls = append(l.calls, "touch") }
func (l *calledLeader) Resume()                             { l.calls = append(l.calls, "resume") }
func (l *calledLeader) Wake(*queue.Consumer)                { l.calls = append(l.calls, "wake") }
func (*calledLeader) PrepareDelete(bool, bool) (int, error) { return 0, nil }

func TestCallsReachTheRightLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &Options{Run: 1}
		o.SetDefaults()
		q, first, next, c := New(theQueue, o), &calledLeader{}, &calledLeader{}, &queue.Consumer{Receiver: &told{}}
		dropped := make(chan bool, 1)
		q.AfterDrop(func() { dropped <- true })
		time.AfterFunc(o.CallTimeout/2, func() { q.Lead(first, func() {}) })
		testmust.Succeed(t, q.Consume(c))
		_, err := q.PrepareDelete(false, false)
		testmust.Succeed(t, err)
		q.Lose(first)
		if q.HasLeader() || q.Attached(nil) {
			t.Error("the handle has not lost its leader")
		}
		q.Lead(next, func() {})
		synctest.Wait()
		q.Resume()
		q.Touch()
		q.Wake(c)
		got := fmt.Sprint(first.calls, next.calls, q.HasLeader(), q.Attached(first), q.Attached(next), len(dropped))
		if want := "[resume] [touch wake] true false true 0"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		q.Drop()
		<-dropped
	})
}

func TestCommitOfVoidDeliveriesFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &Options{Run: 1}
		o.SetDefaults()
		q, c := consumed(t, o, 1)
		q.Lose(nil)
		leadScripted(q)
		for _, ranges := range [][]queue.Range{nil, {{First: 9, Last: 9}}, {{First: 5, Last: 6}}} {
			failed := false
			q.Settle(&queue.Settlement{Consumer: c, Ranges: ranges, Failed: func(error) { failed = true }})
			if failed != (ranges != nil) {
				t.Errorf("settling %v while only 5 is held: failed is %t", ranges, failed)
			}
		}
	})
}
