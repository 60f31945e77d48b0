package cluster

import (
	"context"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Verdict is a Keeper's decision about a queue that is about to delete itself.
type Verdict int

const (
	// VerdictDelete lets the queue go.
	VerdictDelete Verdict = iota
	// VerdictWait postpones the decision.
	VerdictWait
	// VerdictKeep makes the queue stay until it is used again.
	VerdictKeep
)

// Keeper speaks for users of a queue that this cluster does not see, such as its consumers at a
// broker that is being migrated. It is called on the queue's leader when the queue has lost its last
// consumer or has expired. It returns nil if it has no say, and otherwise a function that is called
// until its verdict is not VerdictWait, or the queue is in use again.
type Keeper func(q *meta.Queue, expired bool) func(context.Context) Verdict

// keeperPause is the pause after the verdict VerdictWait.
const keeperPause = 2 * time.Second

// SetKeeper installs the only Keeper.
func (b *Broker) SetKeeper(k Keeper) { b.deleter.keeper.Store(&k) }

func (d *deleter) judge(q *meta.Queue, expired bool) func(context.Context) Verdict {
	if k := d.keeper.Load(); k != nil {
		if judge := (*k)(q, expired); judge != nil {
			return judge
		}
	}
	return func(context.Context) Verdict { return VerdictDelete }
}

// deleteUnlessKept deletes an auto-delete queue whose deletion is pending, if the Keeper agrees.
func (d *deleter) deleteUnlessKept(e *engine) {
	// Requests for the queue wait for the first verdict, for CommitTimeout at most.
	ctx, cancel := context.WithTimeout(d.tasks.Staying(), d.finder.timeout/4)
	defer cancel()
	judge, turn := d.judge(e.def, false), e.desertions.Add(1)
	verdict := judge(ctx)
	if verdict == VerdictDelete {
		d.deleteUnused(e)
		return
	}
	e.endDeletion()
	deserted := func() bool {
		status, err := e.queue.Status()
		return err == nil && status.Consumers == 0 && e.desertions.Load() == turn
	}
	for verdict == VerdictWait {
		if !tasks.Sleep(d.tasks.Staying(), keeperPause) || !deserted() {
			return
		}
		verdict = judge(d.tasks.Staying())
	}
	if verdict == VerdictDelete && deserted() && e.leave() {
		d.deleteUnused(e)
	}
}
