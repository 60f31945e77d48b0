package rabbit

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/node/config/rabbit"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// RabbitMQ's operator stops a pod only after await_online_quorum_plus_one and drain have ended, and
// gives each seven days. In the image, both therefore fail as soon as waiting cannot help.

const (
	// futileAfter is how long no node must be staying. It outlasts an election and a stale announcement.
	futileAfter   = 10 * time.Second
	announcePause = time.Second
)

var (
	errAllStop = client.Problemf(client.ExitTemporary, "waiting cannot help: every node is down or about to stop")
	errTooFew  = errors.New("waiting cannot help: two members cannot spare one")
)

// stopHook runs work, and in the image interrupts it once no node of the cluster is staying.
func stopHook(work func(*ctl.Call) error) func(*ctl.Call) error {
	return func(c *ctl.Call) error {
		if !rabbit.InImage() {
			return work(c)
		}
		ctx, cancel := context.WithCancelCause(c.Ctx)
		c.Ctx = ctx
		watcher := *c
		var watching sync.WaitGroup
		watching.Go(func() {
			for last := time.Now(); ctx.Err() == nil; tasks.Sleep(ctx, announcePause) {
				if anyStays(watcher) {
					last = time.Now()
				} else if time.Since(last) >= futileAfter {
					cancel(errAllStop)
				}
			}
		})
		err := work(c)
		cancel(nil)
		watching.Wait()
		if err != nil && errors.Is(context.Cause(ctx), errAllStop) {
			return errAllStop
		}
		return err
	}
}

// anyStays announces that the node is about to stop, and reports whether a node runs that has not
// done so. In doubt one does.
func anyStays(c ctl.Call) bool {
	var cancel context.CancelFunc
	c.Ctx, cancel = context.WithTimeout(c.Ctx, futileAfter)
	defer cancel()
	_, others, err := c.Self()
	if err != nil { // also if --node names another one
		return client.ExitCode(err) != client.ExitUnavailable
	}
	// If this fails, the others keep waiting for this node.
	_, _ = c.Nodes().ControlNode(c.Ctx, &adminv1.ControlNodeRequest{Action: adminv1.NodeAction_NODE_ACTION_ANNOUNCE_STOP})
	for _, n := range others {
		if n.GetState() != adminv1.NodeState_NODE_STATE_UNREACHABLE && n.GetState() != adminv1.NodeState_NODE_STATE_STOPPED {
			if s, err := c.NodeStatus(n.GetId()); err != nil || !s.GetStopAnnounced() {
				return true
			}
		}
	}
	return false
}

// awaitExpendable builds await_online_quorum_plus_one.
func awaitExpendable(a *ctl.App) *cobra.Command {
	cmd := await(a, "await_online_quorum_plus_one", "wait until the cluster can do without the node", "--timeout 60", expendable)
	if !rabbit.InImage() {
		return cmd
	}
	return command(a, ctl.Verb{Use: cmd.Use, Short: cmd.Short, Example: cmd.Example, Args: cmd.Args, Run: stopHook(func(c *ctl.Call) error {
		return repeat(c.Ctx, cmp.Or(time.Duration(a.Timeout), awaitTimeout), func() error { return expendable(c) }, errTooFew)
	})})
}
