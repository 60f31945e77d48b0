package frontend

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
)

type nothingKept struct{ block.Log }

func (nothingKept) DropQueue(uint64) {}

// TestTagOfDeletedQueue uses the tag of a consumer again whose queue was deleted: the client knows that, and need not wait until the queue has
// said so.
func TestTagOfDeletedQueue(t *testing.T) {
	r := newRig(t, &recorder{})
	r.c.caps.consumerCancelNotify = false
	d := r.open(1).del
	consume := func(id uint64) error {
		q := queue.New(queue.Options{ID: id, Log: nothingKept{}})
		t.Cleanup(q.Drop)
		_, err := d.consume(q, "q", &wire.BasicConsume{ConsumerTag: "t"}, cluster.ConsumeArguments{Timeout: queue.None})
		return err
	}
	if err := consume(1); err != nil {
		t.Fatal(err)
	}
	first := d.consumers["t"]
	if err := consume(2); err == nil {
		t.Fatal("two consumers with one tag")
	}
	r.deleted = 1
	if err := consume(2); err != nil {
		t.Fatal(err)
	}
	second := d.consumers["t"]
	first.Cancelled(&first.Consumer)
	if d.consumers["t"] != second {
		t.Error("the end of the first consumer has ended the second one")
	}
	r.deleted = 2
	second.Cancelled(&second.Consumer)
	if d.consumers["t"] != nil {
		t.Error("the tag is in use, though its queue has said that it is deleted")
	}
}
