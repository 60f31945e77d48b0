package membership

import (
	"context"
	"errors"
	"log/slog"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

type actorKey struct{}

// WithActor returns a context that attributes changes, and their events, to user.
func WithActor(ctx context.Context, user string) context.Context {
	return context.WithValue(ctx, actorKey{}, user)
}

// ActorOf returns the user set by WithActor, or "".
func ActorOf(ctx context.Context) string {
	actor, _ := ctx.Value(actorKey{}).(string)
	return actor
}

// Propose commits a change for the actor of ctx, and returns once all nodes that can be reached
// have applied it.
func (c *Cluster) Propose(ctx context.Context, change meta.Command) (meta.Result, error) {
	return c.ProposeAs(ctx, ActorOf(ctx), change)
}

// ProposeAs is Propose for the user actor, whose name goes into the events; empty stands for the
// broker itself.
func (c *Cluster) ProposeAs(ctx context.Context, actor string, change meta.Command) (meta.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, c.opts.CommitTimeout)
	defer cancel()
	r, err := c.attempt(ctx, actor, change)
	for backoff := new(tasks.Backoff); errors.Is(err, meta.ErrLeadershipLost) && repeatable(change) && backoff.Wait(ctx); {
		r, err = c.attempt(ctx, actor, change)
	}
	if err != nil {
		return r, c.nodes.explain(err)
	}
	c.nodes.waitApplied(ctx, r.Index, ofTopology(change)) // the client may use the change on another node at once
	return r, nil
}

// attempt proposes a change once.
func (c *Cluster) attempt(ctx context.Context, actor string, change meta.Command) (meta.Result, error) {
	before, named := c.State(), ""
	if c.opts.LoggedActor != nil {
		named = c.opts.LoggedActor(ctx, actor, change)
	}
	r, err := c.meta.ProposeAs(ctx, named, change)
	if c.opts.Proposed != nil {
		c.opts.Proposed(ctx, actor, before, change, r, err)
	}
	return r, err
}

// repeatable reports whether a change may be proposed again if the leader is lost before its answer.
// These are the changes of clients, whose connection would otherwise end. Each has the same outcome
// when it is applied twice, but then does not report that it has created the object, or reports
// that the object to delete is missing.
func repeatable(change meta.Command) bool {
	switch change.(type) {
	case meta.DeclareQueue, meta.DeclareExchange, meta.DeclareReplicaGroup, meta.Bind, meta.Unbind, meta.DeleteQueue, meta.DeleteExchange:
		return true
	}
	return false
}

// ProposeUntilDone commits an idempotent change on behalf of the broker. If the first attempt
// fails, it retries in the background until it succeeds or the node closes. what describes the
// change in the log.
func (c *Cluster) ProposeUntilDone(what string, change meta.Command) {
	_, err := c.ProposeAs(c.tasks.Context(), "", change)
	if err == nil || c.tasks.Context().Err() != nil {
		return
	}
	c.log.Warn("change of metadata failed, trying on", "change", what, "error", err)
	c.tasks.Spawn(func() {
		for backoff := new(tasks.Backoff); backoff.Wait(c.tasks.Context()); {
			if _, err := c.ProposeAs(c.tasks.Context(), "", change); err == nil {
				return
			}
		}
	})
}

// ProposeWithRetry commits an idempotent change, and retries across leader changes. An error means
// that ctx has ended or that the change will never be applied. what describes the change in the
// log.
func (c *Cluster) ProposeWithRetry(ctx context.Context, what string, change meta.Command) (meta.Result, error) {
	return proposeWithRetry(ctx, c.log.With("change", what), func() (meta.Result, error) {
		attempt, cancel := context.WithTimeout(ctx, c.opts.CommitTimeout)
		defer cancel()
		return c.attempt(attempt, "", change)
	})
}

// CatchUp waits until this node has applied everything committed before the call. If no majority is
// reachable, the error names the missing nodes.
func (c *Cluster) CatchUp(ctx context.Context) error { return c.nodes.explain(c.meta.ReadIndex(ctx)) }

// WaitApplied waits until every reachable node has applied the metadata up to index. It gives up on
// nodes that make no progress.
func (c *Cluster) WaitApplied(ctx context.Context, index uint64) {
	c.nodes.waitApplied(ctx, index, false)
}

// WaitVisible waits until no client of any node can find an older topology than this node has now.
func (c *Cluster) WaitVisible(ctx context.Context) { c.nodes.waitApplied(ctx, c.State().Index(), true) }

// proposeWithRetry calls propose until the outcome is known or ctx ends.
func proposeWithRetry(ctx context.Context, log *slog.Logger, propose func() (meta.Result, error)) (meta.Result, error) {
	for backoff := new(tasks.Backoff); ; {
		r, err := propose()
		if !errors.Is(err, meta.ErrLeadershipLost) && !errors.Is(err, meta.ErrTimeout) {
			return r, err
		}
		if ctx.Err() == nil {
			log.Warn("whether the metadata was changed is not known, trying again", "error", err)
		}
		if !backoff.Wait(ctx) {
			return r, err
		}
	}
}
