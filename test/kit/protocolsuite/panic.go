package protocolsuite

import (
	"sync/atomic"

	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/contain"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// faulty is a protocol whose clients panic if they connect while bug is set.
type faulty struct {
	frontend.Protocol
	bug *atomic.Bool
}

func (f faulty) NewClient(c *frontend.Conn) frontend.Client {
	client := f.Protocol.NewClient(c)
	if f.bug.Load() {
		return faultyClient{client, f.bug}
	}
	return client
}

// faultyClient panics in its first Parse after the bug is cleared, with that input half done.
type faultyClient struct {
	frontend.Client
	connecting *atomic.Bool
}

func (f faultyClient) Parse() (int, error) {
	need, err := f.Client.Parse()
	if !f.connecting.Load() {
		panic(contain.Drill("while parsing"))
	}
	return need, err
}

// panics checks that a bug ends only the connection that meets it, and frees what that held.
func panics(shared *Node, d Driver, queue string) {
	if d.Protocol == nil {
		shared.t.Skip("a client inside the node works on its caller's goroutine")
	}
	var bug atomic.Bool
	d.Protocol = faulty{d.Protocol, &bug}
	n := shared.serve(shared.t, frontend.Options{}, d)
	bystander, before := n.dial(d, "guest"), contain.Connection.Count()
	bug.Store(true)
	unlucky := n.consumer(d, queue, 0)
	n.must(bystander.Publish(queue, small, 1))
	n.expect(unlucky, small, 1)
	bug.Store(false)
	_ = unlucky.Publish("nowhere", small, 1) // any input meets the bug, and the count shows that
	testwait.Until(n.t, "closed", func() bool { return n.Server.Stats().Connections == 1 })
	if got := contain.Connection.Count() - before; got != 1 {
		n.t.Errorf("%d panics counted, want 1", got)
	}
	n.must(bystander.Publish(queue, small, 1))
	n.expect(n.consumer(d, queue, 0), small, 2)
}
