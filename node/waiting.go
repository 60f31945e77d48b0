package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// pingAfter exceeds a normal restart. Clients start when ping succeeds, so it must not be early.
const pingAfter = 5 * time.Second

// answerPings lets a member that waits for a majority answer as a stopped node does, until the
// returned function is called. With cluster.initial_wait the other members may be started only
// after ping has succeeded here.
func (n *Node) answerPings() (stop func()) {
	if n.cfg.Cluster.InitialWait == 0 || n.dir.LastRun() == 0 {
		return func() {}
	}
	waiting := errors.New("it waits for a majority of its cluster, and then starts by itself")
	stopped := &admin.Stopped{
		Nodes:   []*adminv1.Node{{Id: n.dir.NodeID(), Name: n.cfg.Node.Name, Asked: true}},
		Reason:  "the node is not running yet: " + waiting.Error(),
		Machine: n.cfg.Machine,
		Control: func(context.Context, adminv1.NodeAction) error { return waiting },
		Join:    func(context.Context, string) ([]string, error) { return nil, waiting },
	}
	done := make(chan struct{})
	var served sync.WaitGroup
	served.Go(func() {
		if !tasks.SleepUnless(done, pingAfter) {
			return
		}
		if err := stopped.Listen(n.dir.Path()); err != nil {
			n.log.Warn("ping is not answered until the node has started", "error", err)
			return
		}
		<-done
		stopped.Release()()
	})
	return func() {
		close(done)
		served.Wait()
	}
}
