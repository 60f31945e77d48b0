package protocolsuite

import (
	"bytes"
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
				queue := from.Title + " to " + to.Title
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
	each("before the restart", func(n *Node, from, to Driver, queue string) {
		n.declare(cluster.QueueSpec{Name: "dead " + queue, Durable: true})
		n.declare(cluster.QueueSpec{Name: queue, Durable: true, Arguments: wire.Table{
			{Name: "x-dead-letter-exchange", Value: wire.String("")},
			{Name: "x-dead-letter-routing-key", Value: wire.String("dead " + queue)},
		}})
		p := n.dial(from, "guest")
		for _, body := range bodies {
			n.must(p.Publish(queue, body, 1))
		}
		n.must(receive(n, from, to, queue).Settle(false))
		testwait.Until(n.t, "dead-lettered", func() bool { return n.ready("dead "+queue) == len(bodies) })
	})
	each("after the restart", func(n *Node, from, to Driver, queue string) { receive(n, from, to, "dead "+queue) })
}
