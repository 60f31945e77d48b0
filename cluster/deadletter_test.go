package cluster

import (
	"encoding/binary"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
)

// TestLettersInLineOutliveTheirExchange sends what was routed while its target could not be
// reached, after the queue it comes from has lost its dead-letter exchange.
func TestLettersInLineOutliveTheirExchange(t *testing.T) {
	t.Parallel()
	for name, arguments := range map[string]wire.Table{"deleted": table("x-dead-letter-exchange", "deleted"), "not set any more": nil} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t)
			a := n.connect()
			for _, q := range []QueueSpec{{Name: "source", Arguments: arguments}, {Name: "target"}} {
				_, err := a.DeclareQueue(q)
				must(t, err)
			}
			r := block.Record{Exchange: []byte("x"), RoutingKey: []byte("k"), Properties: (&wire.Properties{}).Append(nil),
				Body: binary.BigEndian.AppendUint64(nil, 7)}
			answer := make(chan bool, 1)
			n.deadLetter(n.engines.get(n.State().Queue("/", "source").ID), &queue.DeadLetterBatch{
				Reason: deadletter.Expired, To: n.State().Queue("/", "target").ID, Records: []queue.DeadLetter{{Record: block.AppendRecord(nil, &r)}},
				Done: func() { answer <- true }, Failed: func(bool) { answer <- false },
			})
			if !<-answer {
				t.Fatal("the letter did not arrive")
			}
			h, err := a.QueueForRead("target")
			must(t, err)
			if s, err := h.Status(); err != nil || s.Ready != 1 {
				t.Fatalf("%d messages at the target, %v; want 1", s.Ready, err)
			}
			if got, _ := n.take(a, "target"); got != 7 {
				t.Errorf("got message %d, want 7", got)
			}
		})
	}
}
