package chaos

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// isQuorum reports whether a queue is replicated. Clients of streams are promised the same.
func (c *checker) isQuorum(queue string) bool {
	t := c.traits[queue]
	return t != nil && (t.Quorum || t.Stream)
}

// checkInterrupts looks for clients of quorum queues that were told of a fault: by a nack, the end
// of a consumer, or that of a channel. None is, unless its own node ends. No fault lasts as long as
// publishers wait for a majority.
func (c *checker) checkInterrupts() {
	for i := range c.ops {
		op := &c.ops[i]
		if op.Outcome != Fail || op.Kind != Publish && op.Kind != Append && op.Kind != Interrupt || !c.isQuorum(op.Name) || c.left(op) {
			continue
		}
		// Others may have got what a client held when its node did not say so in time. Then its
		// transaction must not succeed.
		if strings.Contains(op.Error, "partial tx completion") && c.lostLinks(op.Start, op.End) {
			continue
		}
		if strings.Contains(op.Error, "has no leader at the moment") && c.divided(op) {
			continue
		}
		c.violate("interrupted", fmt.Sprintf("a client of quorum queue %s was told of a fault of other nodes\n    %s", op.Name, op.line()))
	}
}

// left says whether the node of a client was leaving, or ended, during an operation.
func (c *checker) left(op *Op) bool {
	for _, f := range c.ends {
		if f.Start <= op.End && op.Start <= f.End+int64(DisturbedFor) && (f.Fault.Kind.killsAll() || f.Fault.Node == op.Node) {
			return true
		}
	}
	return false
}

// callTime is more than a client waits for a leader before its node refuses what it asks for.
const callTime = 15 * time.Second

// divided says whether the node of a client may have been without a majority, or without a link to
// the leader, shortly before op: while links were disturbed, or more than one node was away. A leader
// whose disk hangs is replaced only after store.stall_timeout, which is nearly all of a call's time.
func (c *checker) divided(op *Op) bool {
	away := map[int]bool{}
	for i := range c.ops {
		f := &c.ops[i]
		if f.Kind != FaultDone || f.Fault.Kind.track() == upkeep || f.Start > op.End || c.backAt(f)+int64(callTime) < op.End {
			continue
		}
		if f.Fault.Kind.track() == links || f.Fault.Kind.killsAll() || f.Fault.Kind == Freeze {
			return true
		}
		away[f.Fault.Node] = true
	}
	return len(away) > 1
}

// recoveryWait is how long after a power cut or a rollback a member may wait for an absent one before
// it votes.
const recoveryWait = 30 * time.Second

// backAt returns when a fault was over. A node that has lost its disk has no copy of anything
// before it serves clients again, for which it needs a majority of the others.
func (c *checker) backAt(f *Op) int64 {
	if f.Fault.Kind == PowerCut || f.Fault.Kind == Blackout || f.Fault.Kind == Rollback {
		return f.End + int64(recoveryWait)
	}
	if !f.Fault.Kind.destroys() {
		return f.End
	}
	back := int64(math.MaxInt64 / 2)
	for i := range c.ops {
		if op := &c.ops[i]; op.Node == f.Fault.Node && op.Kind != FaultDone && op.Outcome == OK && op.Start > f.End {
			back = min(back, op.End)
		}
	}
	return back
}
