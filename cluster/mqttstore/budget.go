package mqttstore

import (
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
)

const (
	// valueOverhead is about the memory of the indexes of one stored value, on its leader.
	valueOverhead = 512
	// A Budget has a reserve of 1/reserveShare beyond its limit, for the holders of less than
	// 1/modestShare of it. A few large vhosts then cannot shut out the others.
	reserveShare = 4
	modestShare  = 128
)

// Budget bounds the memory of all stores of which a node has a copy. The node's engines share it.
// It only refuses growth, so stores that exceed it stay whole.
type Budget struct {
	// Limit returns the bound in bytes, or 0 for none. It must not block.
	Limit func() int64
	// Stored returns the number and bytes of the committed states in those copies. It must not block.
	Stored func() (count int, bytes int64)

	pending atomic.Int64 // admitted and not committed yet
}

// Used returns the bytes that count against the limit.
func (b *Budget) Used() int64 {
	pending := b.pending.Load() // first, so that a commit in between is not missed
	count, bytes := b.Stored()
	return pending + bytes + int64(count)*valueOverhead
}

// intake is what an engine holds for one request until the log has committed it. It implements
// block.OpOwner.
type intake struct {
	budget   *Budget
	measured bool
	used     int64 // Budget.Used before the first admission
	admitted int64
	retained []*retained
}

// admit reports whether the node has memory for a value of size bytes, and reserves it. held is
// what the asker has already.
func (in *intake) admit(held int64, size int) bool {
	limit := in.budget.Limit()
	if limit == 0 {
		return true
	}
	if !in.measured {
		in.measured, in.used = true, in.budget.Used()
	}
	if held < limit/modestShare {
		limit += limit / reserveShare
	}
	cost := int64(size + valueOverhead)
	if in.used+in.admitted+cost > limit {
		return false
	}
	in.admitted += cost
	in.budget.pending.Add(cost)
	return true
}

// Claim implements block.OpOwner.
func (*intake) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner.
func (in *intake) Done(_ *block.Op, err error) {
	if in.budget.pending.Add(-in.admitted); err == nil {
		for _, r := range in.retained {
			r.uncommitted.Store(nil)
		}
	}
}

// closeIntake follows the last write of a request.
func (e *Engine) closeIntake() {
	if e.intake.admitted > 0 || len(e.intake.retained) > 0 {
		e.opts.Log.Submit(&block.Op{Kind: block.OpBarrier, Queue: e.opts.ID, Owner: new(e.intake)})
	}
	e.intake = intake{budget: e.opts.Budget}
}
