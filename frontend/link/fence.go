package link

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/cluster/membership"
)

// fence keeps a node from working on jobs that the others may have given to another node. Two
// consumers of one source would mix up its order, with no mark on any message.
type fence struct {
	cluster     *membership.Cluster
	nodeTimeout time.Duration
	contact     time.Time // when the node last knew that its jobs were its own; only the loop uses it
	// expiry is the earliest time at which the others can take this node for dead. It is nil on a
	// node that is the only voter.
	expiry atomic.Pointer[time.Time]
}

// check reports whether the node must stop its jobs. After a gap in the contact, reaching a majority
// is not enough: the node's metadata may still name it as the owner of jobs that have moved.
func (f *fence) check(ctx context.Context) (fenced bool) {
	now := time.Now()
	gap := now.Sub(f.contact) > f.nodeTimeout/4
	if !f.hasMajority() || gap && !f.alone() && !f.catchUp(ctx) {
		return gap
	}
	f.contact = now
	return false
}

func (f *fence) alone() bool {
	voters := f.cluster.Meta().Voters()
	return len(voters) == 1 && voters[0] == f.cluster.NodeID()
}

func (f *fence) hasMajority() bool {
	c := f.cluster
	voters, reached := c.Meta().Voters(), 0
	for _, id := range voters {
		if id == c.NodeID() || c.Reachable(id) && !c.Silent(id) {
			reached++
		}
	}
	return 2*reached > len(voters)
}

func (f *fence) catchUp(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, f.nodeTimeout/2)
	defer cancel()
	return f.cluster.Meta().ReadIndex(ctx) == nil
}

// renew lets pumps go on. Jobs that the node has lost must have been stopped since the last check.
func (f *fence) renew() {
	if expiry := f.contact.Add(f.nodeTimeout); f.alone() {
		f.expiry.Store(nil)
	} else {
		f.expiry.Store(&expiry)
	}
}

// expired stops the pumps of a suspended process, which can wake before the supervisor's loop does.
// f may be nil.
func (f *fence) expired() bool {
	if f == nil {
		return false
	}
	expiry := f.expiry.Load()
	return expiry != nil && time.Until(*expiry) < 0
}
