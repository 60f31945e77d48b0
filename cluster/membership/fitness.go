package membership

import (
	"maps"
	"slices"
)

// A node that is unfit takes no part in its cluster until the cause is gone. It closes its links and
// its Raft connections, which needs no disk. The other nodes therefore elect new leaders at once, and
// take over its shovels and federation links after NodeTimeout. For its classic queues it is awaited
// like any absent node (outage.go). It serves no client and routes nothing; see currency.
//
// A node that is alone can miss no change and has no successor, so it only reports the cause.

// Cause is a kind of reason for which a node is unfit. It is a label of a metric.
type Cause string

// The causes.
const (
	CauseDisk   Cause = "disk"   // the disk hangs or fails
	CauseBehind Cause = "behind" // the metadata does not catch up
	CauseForked Cause = "forked" // the metadata differs from that of the other nodes
)

// Causes lists all causes, the gravest first.
var Causes = []Cause{CauseForked, CauseDisk, CauseBehind}

// Unfitness is why a node is unfit. Its text is for operators.
type Unfitness struct {
	Cause Cause
	Err   error
}

func (u *Unfitness) Error() string { return u.Err.Error() }
func (u *Unfitness) Unwrap() error { return u.Err }

// SetUnfit declares this node unfit for a cause, or takes that back if why is nil. The node serves
// again when no cause is left and its metadata has caught up. SetUnfit does not block, and may be
// called at any time after New.
func (c *Cluster) SetUnfit(cause Cause, why error) {
	c.judging.Lock()
	defer c.judging.Unlock()
	had := c.causes[cause] != nil
	if why == nil && !had {
		return
	}
	c.causes[cause] = why
	maps.DeleteFunc(c.causes, func(_ Cause, err error) bool { return err == nil })
	var now *Unfitness
	if i := slices.IndexFunc(Causes, func(k Cause) bool { return c.causes[k] != nil }); i >= 0 {
		now = &Unfitness{Causes[i], c.causes[Causes[i]]}
	}
	c.unfit.Store(now)
	withdraws := now != nil && c.network != nil && (c.State() == nil || !c.Alone())
	if withdraws != c.withdrawn.Swap(withdraws) {
		c.currency.noteWithdrawal()
		c.network.Withdraw(withdraws)
		if withdraws && c.opts.Withdrawn != nil {
			c.opts.Withdrawn(now)
		}
	}
	switch {
	case why != nil && !had:
		c.log.Error("this node is unfit to serve", "cause", cause, "reason", why, "leaves_its_work_to_others", withdraws)
	case now == nil:
		c.log.Info("this node is fit again", "cause", cause)
	}
}

// Unfit returns the gravest reason for which this node is unfit, or nil. That includes metadata
// that has been keeping clients waiting for some time. It does not block.
func (c *Cluster) Unfit() *Unfitness {
	if u := c.unfit.Load(); u != nil {
		return u
	}
	if c.currency.lagging.Load() {
		return &Unfitness{CauseBehind, errLagging}
	}
	return nil
}

// Withdrawn reports whether this node has closed its links because it is unfit.
func (c *Cluster) Withdrawn() bool { return c.withdrawn.Load() }

// withdrawal returns why this node has withdrawn from its cluster, or nil.
func (c *Cluster) withdrawal() error {
	if u := c.unfit.Load(); u != nil && c.withdrawn.Load() {
		return u
	}
	return nil
}
