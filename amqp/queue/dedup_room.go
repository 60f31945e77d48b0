package queue

import (
	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/internal/share"
)

// Keys cannot be paged out, and forgetting one early would let a duplicate pass. So a queue whose
// tenant has used up its share of Memory.keys grants no room (room.go), and its publishers wait.

// replicatedKeyCost adds the copies in the index of a Raft group. A node has those of its own queues,
// and of about twice as many that others lead.
const replicatedKeyCost = dedup.KeyCost + 3*dedup.EntryLen

// keyMemory returns the arguments of Window.Charge.
func (q *Queue) keyMemory() (_ share.Holding, perKey int) {
	if perKey = dedup.KeyCost; q.opts.Replicated {
		perKey = replicatedKeyCost
	}
	return share.Holding{Pool: &q.opts.Memory.keys, Tenant: q.opts.Tenant}, perKey
}

// heedsShares is Features.Shares.
func (q *Queue) heedsShares() bool { return q.opts.Features.Shares != nil && q.opts.Features.Shares() }

// ShortOfKeys returns the tenants whose publishers must ask deduplicating queues for room. That
// begins at about half of a share, so that all nodes learn of it in time.
func (m *Memory) ShortOfKeys() []string { return m.keys.Large() }

// fitsKeys reports whether the queue may remember n more keys.
func (r *room) fitsKeys(n int) bool {
	q := r.q
	switch d := q.deduplicator; {
	case q.opts.Deduplication == nil:
		return true
	case d != nil:
		return d.window.HasRoom(n, d.now()) || !q.heedsShares()
	}
	return q.forwarder.sequencer.HasRoom(n) || !q.heedsShares()
}

// warnOfKeys logs that publishers wait for fitsKeys.
func (r *room) warnOfKeys() {
	q := r.q
	m, now := q.opts.Memory, q.opts.steady()
	if told := m.keysTold.Load(); now-told >= refusalPause && m.keysTold.CompareAndSwap(told, now) {
		q.opts.Logger.Warn("publishers wait: the vhost has used up its memory for deduplication keys", "vhost", q.opts.Tenant,
			"queue", q.opts.Name, "bytes", m.keys.Held(q.opts.Tenant), "remedy", "lower x-cache-size or x-cache-ttl, or raise memory.limit")
	}
}

// expireKeys frees the expired keys of a queue, which may get no more messages to push them out.
func (q *Queue) expireKeys() {
	switch d := q.deduplicator; {
	case !q.may(expire):
	case d == nil:
		q.forwarder.sequencer.Expire()
	case d.window.Expire(d.now()) && d.journal != nil:
		if op := d.journal.Tidy(d.window); op != nil {
			q.opts.Log.Submit(op)
		}
	}
}

// releaseShares gives back what an ended engine holds of its tenant's shares.
func (q *Queue) releaseShares() {
	q.pager.endTurn()
	if q.deduplicator != nil {
		q.deduplicator.window.Charge(share.Holding{}, 0)
	}
	if q.forwarder != nil {
		q.forwarder.sequencer.Charge(share.Holding{}, 0)
	}
	if q.groups != nil {
		q.groups.holding.Set(0)
	}
}
