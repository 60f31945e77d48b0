package cluster

import (
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestDeclareAfterRun has clients declare what goes with the run of their node right after the
// cluster has taken that for dead, as those do whose connections are closed for that and who come
// back at once.
func TestDeclareAfterRun(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	for range 5 {
		run := n.cluster.Run()
		n.propose(meta.EndOwner{Owner: run})
		a := n.connect()
		_, err := a.DeclareQueue(QueueSpec{Name: "exclusive", Exclusive: true})
		want(t, err, "")
		_, err = a.DeclareQueue(QueueSpec{Name: "transient"})
		want(t, err, "")
		testwait.Until(t, "another run", func() bool { return n.cluster.Run() != run })
		a.Close()
	}
}
