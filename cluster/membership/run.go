package membership

import (
	"context"
	"errors"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// A run lasts from a node's start until it stops or is declared down. Exclusive and transient
// queues belong to a run, so the cluster can delete them by ending it.

// Run returns this node's current run.
func (c *Cluster) Run() meta.Owner { return *c.owner.Load() }

// Missed returns the number of earlier runs of which the data directory has no record. If it is not
// 0, the directory is a stale copy.
func (c *Cluster) Missed() uint64 { return c.missed }

// beginRun starts this node's next run. last is the previous run of this process, or 0. It returns
// ErrRemoved if there was one and the cluster no longer lists the node.
func (c *Cluster) beginRun(ctx context.Context, last uint64) error {
	// Open has caught up with the leader. Runs that the loop begins and loses are not missed.
	if before := RunOf(c.meta.State(), c.opts.NodeID); last == 0 && c.opts.LastRun > 0 && before > c.opts.LastRun {
		c.missed = before - c.opts.LastRun
	}
	c.keepExchanges(ctx, c.opts.NodeID)
	for {
		s := c.meta.State()
		if last > 0 && s.Node(c.opts.NodeID) == nil {
			return ErrRemoved
		}
		// Never fall back to run 1, which would register a removed node again.
		start := meta.StartNode{Node: c.opts.NodeID, Run: max(last, RunOf(s, c.opts.NodeID)) + 1}
		if c.opts.NoteRun != nil {
			if err := c.opts.NoteRun(start.Run); err != nil {
				return err
			}
		}
		r, err := c.ProposeWithRetry(ctx, "start of this node", start)
		if errors.Is(err, meta.ErrTooNew) {
			start.Run = 0
			r, err = c.ProposeWithRetry(ctx, "start of this node", start)
		}
		if errors.Is(err, meta.ErrOwnerEnded) {
			continue // the cluster ended the run meanwhile, and the state now shows it
		}
		if err == nil {
			c.owner.Store(&meta.Owner{Node: c.opts.NodeID, Incarnation: r.Incarnation})
			c.nodes.change(func() bool { return true }) // see awaitRun
		}
		return err
	}
}

// EndRun ends the current run, which deletes what it owns. If wait is true, it waits until the
// other nodes have applied that.
func (c *Cluster) EndRun(ctx context.Context, wait bool) {
	if c.State().Node(c.opts.NodeID) == nil {
		return // it was removed, and owns nothing any more
	}
	// Leave time for the rest of the shutdown: nodes that stop together lose their majority.
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	c.keepExchanges(ctx, c.opts.NodeID)
	end, err := c.meta.Propose(ctx, meta.EndOwner{Owner: c.Run()})
	if err != nil {
		c.log.Warn("what this node owned stays until its next start", "node", c.opts.NodeID, "error", err)
		return
	}
	if wait {
		c.WaitApplied(ctx, end.Index) // so that the others know why the links go down
	}
}

// keepExchanges reassigns the transient exchanges of a node whose run is ending, if another node is
// running.
func (c *Cluster) keepExchanges(ctx context.Context, node string) {
	if !c.meta.State().NeedsKeepExchanges(node) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.opts.CommitTimeout)
	defer cancel()
	if _, err := c.meta.Propose(ctx, meta.KeepExchanges{Node: node}); err != nil {
		c.log.Warn("the transient exchanges of a node may go with it", "node", c.NodeName(node), "error", err)
	}
}

// endTimeout bounds the last change of a node that stops.
const endTimeout = 2 * time.Second

// InRun commits a change that creates something owned by a run. If the cluster has ended that run,
// InRun retries in the next one: clients may return before a node that was declared down has
// started it. It also retries if the run was that of another node, which has been removed. propose
// returns the run that it used.
func (c *Cluster) InRun(propose func() (meta.Owner, meta.Result, error)) (meta.Result, error) {
	ctx, cancel := context.WithTimeout(c.tasks.Staying(), c.opts.CommitTimeout)
	defer cancel()
	for {
		run, r, err := propose()
		removed := errors.Is(err, meta.ErrNoNode) && run.Node != c.opts.NodeID && c.State().Node(run.Node) == nil
		if removed && ctx.Err() == nil {
			continue
		}
		if !errors.Is(err, meta.ErrOwnerEnded) || !c.awaitRun(ctx, run) {
			return r, err
		}
	}
}

// awaitRun waits until this node's run differs from over. It returns false if ctx ends first.
func (c *Cluster) awaitRun(ctx context.Context, over meta.Owner) bool {
	for ctx.Err() == nil {
		c.nodes.mu.Lock()
		moved := c.nodes.moved
		c.nodes.mu.Unlock()
		if c.Run() != over {
			return true
		}
		tasks.Await(moved, ctx.Done())
	}
	return false
}

// Ended reports whether n shows that the cluster has ended this node's current run, and deleted
// what it owned. If so, it starts another run in the background. It does not block.
func (c *Cluster) Ended(n *meta.Node) bool {
	run := c.Run()
	if n.Name != c.opts.NodeID || n.Incarnation != run.Incarnation || !n.Ended {
		return false
	}
	c.tasks.Spawn(func() { c.revive(run) })
	return true
}

// revive begins another run of this node after one that the cluster has ended.
func (c *Cluster) revive(ended meta.Owner) {
	c.log.Warn("the cluster took this node for dead; its exclusive and transient queues are gone", "run", ended.Incarnation)
	err := c.beginRun(c.tasks.Staying(), ended.Incarnation)
	// checkStanding reports a removal.
	if err != nil && !errors.Is(err, ErrRemoved) && c.tasks.Staying().Err() == nil {
		c.log.Error("a new run of this node could not begin; it gets no exclusive and transient queues", "error", err)
	}
}

// RunOf returns the number of the latest run of a node, 0 if it had none or is not known.
func RunOf(s *meta.State, node string) uint64 {
	if n := s.Node(node); n != nil {
		return n.Incarnation
	}
	return 0
}
