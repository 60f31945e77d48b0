package protocolsuite

import (
	"bytes"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Matrix sends messages from each protocol to each. The consumer rejects them, and gets them again
// from a dead-letter queue after a restart of the broker.
func Matrix(t *testing.T, drivers ...Driver) {
	bodies := [][]byte{nil, small, bytes.Repeat(small, 20_000)}
	dir := t.TempDir()
	each := func(phase string, run func(n *Node, from, to Driver, queue string)) {
		shared := openNode(t, dir)
		defer shared.stop()
		for _, from := range drivers {
			for _, to := range drivers {
				queue := strings.ReplaceAll(from.Title+" to "+to.Title, ".", "-") // also a topic of one level
				t.Run(queue+" "+phase, func(t *testing.T) { run(shared.serve(t, frontend.Options{}, drivers...), from, to, queue) })
			}
		}
	}
	receive := func(n *Node, from, to Driver, queue string) Client {
		var envelope []byte
		if from.Title == to.Title {
			envelope = from.Envelope
		}
		c := n.consumer(to, queue, 0)
		for _, body := range bodies {
			if got := n.expect(c, body, 1).Envelope; !bytes.Equal(got, envelope) {
				n.t.Errorf("got the envelope %q, want %q", got, envelope)
			}
		}
		return c
	}
	deadLetters := func(n *Node, to Driver, queue string) string {
		return n.declareFor(to, cluster.QueueSpec{Name: "dead " + queue, Durable: true})
	}
	each("before the restart", func(n *Node, from, to Driver, queue string) {
		dead := deadLetters(n, to, queue)
		queue = n.declareFor(to, cluster.QueueSpec{Name: queue, Durable: true, Arguments: deadLettersTo(dead)})
		entry := queue
		if to.Topics && !from.Topics { // the routing key must be the topic, not the queue's name
			entry = n.declareFor(from, cluster.QueueSpec{Name: "into " + topicOf(queue),
				Arguments: deadLettersTo(queue).Set("x-message-ttl", wire.Int64(0))})
		}
		p := n.dial(from, "guest")
		for _, body := range bodies {
			n.must(p.Publish(entry, body, 1))
		}
		c := receive(n, from, to, queue)
		if to.Topics { // another protocol rejects them in its place
			c.Close()
			testwait.Until(n.t, "requeued", func() bool { return n.ready(queue) == len(bodies) })
			c = receive(n, from, Local(), queue)
		}
		n.must(c.Settle(false))
		testwait.Until(n.t, "dead-lettered", func() bool { return n.ready(dead) == len(bodies) })
	})
	each("after the restart", func(n *Node, from, to Driver, queue string) { receive(n, from, to, deadLetters(n, to, queue)) })
}

func deadLettersTo(queue string) wire.Table {
	return wire.Table{
		{Name: "x-dead-letter-exchange", Value: wire.String("amq.topic")},
		{Name: "x-dead-letter-routing-key", Value: wire.String(topicOf(queue))},
	}
}
