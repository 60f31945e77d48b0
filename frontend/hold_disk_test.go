package frontend

import (
	"sync/atomic"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestClaimsOfDiskRoom(t *testing.T) {
	const limit = 1 << 20
	r := &rations{budget: budget.New(1<<30, budget.Patience)}
	r.disk.share = func() (_, _ int64) { return limit, limit }
	stalled, fresh := &flow{rations: r}, &flow{rations: r}
	stalled.add(limit / 2)

	busy := r.disk.claim(demand{1 << 10, true}, stalled)
	if busy.Over == nil || busy.Blocked {
		t.Fatalf("a connection with half of the room in flight gets %+v, want it to wait for its turn", busy)
	}
	if w := r.disk.claim(demand{limit / 2, true}, fresh); w.Over != nil {
		t.Errorf("an idle connection waits behind another one: %+v", w)
	}
	if w := r.disk.claim(demand{1, true}, fresh); w.Over == nil {
		t.Error("more than the room is in flight")
	}
	if w := r.disk.claim(demand{}, stalled); w.Over != nil {
		t.Error("a transient message waits for the disk")
	}
	if w := r.disk.claim(demand{limit + 1, true}, fresh); !w.Blocked {
		t.Errorf("a replicated message that exceeds the room gets %+v, want it blocked", w)
	}
	if w := r.disk.claim(demand{limit + 1, false}, fresh); w.Over != nil {
		t.Error("a message that the store can refuse waits for ever")
	}
	stalled.Done(limit / 2)
	if !tasks.Closed(busy.Over) {
		t.Error("a confirm does not wake those that wait")
	}
}

func TestLargeMessageMayExceedTheShare(t *testing.T) {
	const share = 1 << 20
	for _, size := range []int64{share * 3 / 4, share + 1, 2 * share} {
		r := &rations{budget: budget.New(1<<30, budget.Patience)}
		r.disk.share = func() (_, _ int64) { return share, 5 * share }
		busy, fresh := &flow{rations: r}, &flow{rations: r}
		busy.add(share / 2)
		if w := r.disk.claim(demand{size, true}, fresh); w.Over != nil {
			t.Errorf("%d bytes wait although the disk has room: %+v", size, w)
		}
		if w := r.disk.claim(demand{size, true}, fresh); w.Over == nil || w.Blocked {
			t.Errorf("a second message of %d bytes gets %+v, want it to wait for its turn", size, w)
		}
	}
}

// With room for one message at a time, all arrive in order, and no claim is left over.
func TestMessagesTakeTurnsAtTheDisk(t *testing.T) {
	const n, size = 40, 100 << 10
	var asked atomic.Int64
	s := startServer(t, Options{DiskShare: func() (_, _ int64) {
		asked.Add(1)
		return size * 3 / 2, size * 3 / 2
	}})
	conn, err := amqp.Dial("amqp://guest:guest@" + s.Addr + "/")
	check(err)
	defer conn.Close()
	for _, inTx := range []bool{false, true} {
		ch, err := conn.Channel()
		check(err)
		_, err = ch.QueueDeclare(t.Name(), true, false, false, false, nil)
		check(err)
		deliveries, err := ch.Consume(t.Name(), "", true, false, false, false, nil)
		check(err)
		if inTx {
			check(ch.Tx())
		}
		for i := range n {
			check(ch.Publish("", t.Name(), false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Priority: uint8(i), Body: make([]byte, size)}))
			if inTx {
				check(ch.TxCommit())
			}
		}
		for i := range n {
			if d := <-deliveries; int(d.Priority) != i {
				t.Fatalf("message %d arrives in place %d", d.Priority, i)
			}
		}
		testwait.Until(t, "nothing is in flight", func() bool { return s.rations.disk.flying.Load() == 0 && s.held() == 0 })
		if asked.Swap(0) < n {
			t.Errorf("in a transaction: %t; messages have passed without a look at the room", inTx)
		}
		_, err = ch.QueueDelete(t.Name(), false, false, false)
		check(err)
	}
}
