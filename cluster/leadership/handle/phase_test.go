package handle

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
)

// TestPhases takes a handle through sequences of calls, and then looks at what a client gets.
func TestPhases(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ calls, publish, call string }{
		{"", "waits", "waits"},
		{"lead", "sent", "sent"},
		{"lead lose", "waits", "waits"},
		{"lose await", "waits", "fails"},
		{"lose await lose", "waits", "fails"},
		{"lose await lead", "sent", "sent"},
		{"lose await abandon", "fails", "fails"},
		{"lose abandon await", "fails", "fails"},
		{"lose abandon lose", "fails", "fails"},
		{"lose abandon lead", "sent", "sent"},
		{"lose lead abandon", "sent", "sent"},
		{"lead yield lead", "waits", "waits"},
		{"lead yield lose abandon", "waits", "waits"},
		{"lead yield restore lead", "sent", "sent"},
		{"lead restore", "sent", "sent"},
		{"yield drop restore lead", "confirmed", "gone"},
		{"drop close yield", "confirmed", "gone"},
		{"close drop lead", "fails", "fails"},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := &Options{Run: 1}
			o.SetDefaults()
			q, leader := New(theQueue, o), &postbox{engineID: 1}
			defer q.Close()
			var turn uint64
			calls := map[string]func(){
				"lead":    func() { q.Lead(leader, func() {}) },
				"lose":    func() { turn = q.Lose(nil) },
				"await":   func() { q.AwaitLeader(turn) },
				"abandon": func() { q.Abandon(turn) },
				"yield":   q.Yield,
				"restore": func() { q.Restore(nil) },
				"drop":    q.Drop,
				"close":   q.Close,
			}
			for name := range strings.FieldsSeq(c.calls) {
				calls[name]()
			}

			publish := "waits"
			p := &queue.Publication{Batch: &queue.Batch{Complete: func(b *queue.Batch) {
				publish = "confirmed"
				if b.Lost() {
					publish = "fails"
				}
			}}}
			p.Block.Append(&block.Record{Arrived: 1, Properties: []byte{0, 0}})
			p.Batch.Add()
			q.Publish(p)
			synctest.Wait()
			if len(leader.got) > 0 {
				publish = "sent"
			}

			began := time.Now()
			err := q.askWithin(time.Second, func(Leader, uint64) error { return nil })
			call := map[error]string{nil: "sent", queue.ErrGone: "gone", queue.ErrUnavailable: "fails"}[err]
			if time.Since(began) > 0 {
				call = "waits"
			}
			if publish != c.publish || call != c.call {
				t.Errorf("after %q: publish %s, call %s; want %s, %s", c.calls, publish, call, c.publish, c.call)
			}
		})
	}
}

// cancellations counts how often its consumer is cancelled.
type cancellations struct {
	queue.Receiver
	n int
}

func (c *cancellations) Cancelled(*queue.Consumer) { c.n++ }

// The consumers of a queue that is deleted while it moves learn that, although they have no engine.
func TestDeletionDuringAMoveCancelsConsumers(t *testing.T) {
	t.Parallel()
	o := &Options{Run: 1}
	o.SetDefaults()
	q, client := New(theQueue, o), new(cancellations)
	defer q.Close()
	q.Yield()
	q.Drop()
	q.Restore(&queue.HandoffState{Consumers: []*queue.Consumer{{Receiver: client}}})
	if client.n != 1 {
		t.Errorf("the consumer was cancelled %d times", client.n)
	}
}
