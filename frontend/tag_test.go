package frontend

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testfront"
)

type nothingKept struct{ block.Log }

func (nothingKept) DropQueue(uint64) {}

// TestTagOfDeletedQueue uses the tag of a consumer again whose queue was deleted: the client knows
// that, and need not wait until the queue has said so.
func TestTagOfDeletedQueue(t *testing.T) {
	r := newRig(t, &testfront.Recorder{})
	d := r.open(1).Deliveries
	consume := func(id uint64) error {
		q := queue.New(queue.Options{ID: id, Log: nothingKept{}})
		t.Cleanup(q.Drop)
		r.Queue("q", q)
		return d.Consume("q", Subscription{Tag: "t", Patient: true})
	}
	if err := consume(1); err != nil {
		t.Fatal(err)
	}
	first := d.consumers["t"]
	if err := consume(2); err == nil {
		t.Fatal("two consumers with one tag")
	}
	r.Deleted = 1
	if err := consume(2); err != nil {
		t.Fatal(err)
	}
	second := d.consumers["t"]
	first.Cancelled(&first.Consumer)
	if d.consumers["t"] != second {
		t.Error("the end of the first consumer has ended the second one")
	}
	r.Deleted = 2
	second.Cancelled(&second.Consumer)
	if d.consumers["t"] != nil {
		t.Error("the tag is in use, though its queue has said that it is deleted")
	}
}
