package frontend

import (
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/diskroom"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// roomOf returns the room of a single node.
func roomOf(bytes int64) *diskroom.Room {
	r := diskroom.New("node", func() bool { return true })
	r.SetOwn(bytes)
	return r
}

func TestFlowKeepsALoanUntilItsMessageArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const room, size = 8 << 20, 6 << 20
		r := &rations{budget: budget.New(1<<30, budget.Patience), disk: roomOf(room)}
		f, claim := &flow{rations: r}, r.disk.Claim(diskroom.Demand{Bytes: size, Replicated: true})
		if claim.Try(f.idle) != nil {
			t.Fatal("the message waits although the disk has room")
		}
		f.add(size)
		f.adopt(claim)
		time.Sleep(time.Minute) // of fake time, in which the queue has no leader
		if share, _ := r.disk.Limits(); share != room-size || r.disk.Flying() != 0 {
			t.Errorf("%d bytes count against a share of %d, want none and the rest of the room", r.disk.Flying(), share)
		}
		f.Done(size)
		time.Sleep(time.Minute) // of fake time, in which the loan ends
		if share, _ := r.disk.Limits(); share != room || r.disk.Flying() != 0 {
			t.Errorf("afterwards, %d bytes count against a share of %d", r.disk.Flying(), share)
		}
	})
}

// With room for one message at a time, all arrive in order, and no claim is left over.
func TestMessagesTakeTurnsAtTheDisk(t *testing.T) {
	const n, size = 40, 100 << 10
	s := startServer(t, Options{DiskRoom: roomOf(size * 5 / 2)})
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
		testwait.Until(t, "nothing is in flight", func() bool { return s.rations.disk.Flying() == 0 && s.held() == 0 })
		_, err = ch.QueueDelete(t.Name(), false, false, false)
		check(err)
	}
}
