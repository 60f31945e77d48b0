package node

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	// answerAfter spares a quick start the second server on its socket.
	answerAfter = 500 * time.Millisecond
	// pingAfter exceeds a normal restart. Clients start when ping succeeds, so it must not be early.
	pingAfter = 5 * time.Second
)

// startStep is a part of the start that may take long.
type startStep struct {
	doing string
	began time.Time
}

// What a starting node says that it does.
const (
	stepRoom        = "the disk is full, and it waits until the program that fills it has stopped, or space is freed"
	stepStore       = "it opens its message store"
	stepCluster     = "it loads its metadata and its queues"
	stepDefinitions = "it sets up its logins, definitions and listeners"
)

func (n *Node) beginStep(doing string) { n.step.Store(&startStep{doing, time.Now()}) }

// awaited says what the start waits for.
func (n *Node) awaited() string {
	doing := n.step.Load().doing
	if b := n.clustered.Load(); b != nil {
		return cmp.Or(b.Cluster().OpenAwaits(), doing)
	}
	return doing
}

// answerWhileStarting answers each call on the admin socket with what the node waits for, until the
// returned function is called. That may be called more than once.
func (n *Node) answerWhileStarting() (stop func()) {
	n.beginStep(stepStore)
	// With cluster.initial_wait the other members may be started only after ping has succeeded here.
	othersWait := n.cfg.Cluster.InitialWait != 0 && n.dir.LastRun() != 0
	api := &admin.Stopped{
		Nodes:   []*adminv1.Node{{Id: n.dir.NodeID(), Name: n.cfg.Node.Name, Asked: true}},
		Machine: n.cfg.Machine,
		Control: func(context.Context, adminv1.NodeAction) error { return errors.New(n.awaited()) },
		Join:    func(context.Context, string) ([]string, error) { return nil, errors.New(n.awaited()) },
		Starting: func() (string, bool) {
			step := n.step.Load()
			overdue := step.doing == stepCluster && time.Since(step.began) >= pingAfter
			return "the node is not running yet: " + n.awaited(), othersWait && overdue
		},
	}
	done := make(chan struct{})
	var served sync.WaitGroup
	served.Go(func() {
		if !tasks.SleepUnless(done, answerAfter) {
			return
		}
		if err := api.Listen(n.dir.Path()); err != nil {
			n.log.Warn("brokerctl gets no answer until the node has started", "error", err)
			return
		}
		<-done
		api.Release()()
	})
	return sync.OnceFunc(func() {
		close(done)
		served.Wait()
	})
}
