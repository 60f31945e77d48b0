package cluster

import (
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestDeclareBehindEndOfConnection commits the declare of an exclusive queue when its connection
// has ended, as after a link that hung.
func TestDeclareBehindEndOfConnection(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	ended, open := n.connect(), n.connect()
	for name, a := range map[string]*Access{"late": ended, "in use": open} {
		_, err := a.DeclareQueue(QueueSpec{Name: name, Exclusive: true})
		must(t, err)
	}
	q := n.State().Queue("/", "late")
	ended.Close()
	r, err := n.Meta().Propose(t.Context(), meta.DeclareQueue{Queue: meta.Queue{VHost: q.VHost, Name: q.Name, Type: q.Type, Exclusive: true,
		Leader: q.Leader, Owner: q.Owner, Connection: q.Connection}})
	if must(t, err); !r.Created {
		t.Fatal("the late declare has made no queue")
	}
	testwait.Until(t, "the queue to be deleted", func() bool { return n.State().Queue("/", "late") == nil })
	if n.State().Queue("/", "in use") == nil {
		t.Error("the queue of the open connection is gone")
	}
}
