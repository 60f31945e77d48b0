package queue

import (
	"errors"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/internal/invariant"
)

// checkedPerRound is the average number of blocks, ranges and consumers that checkInvariants visits
// in a round. It skips rounds of a larger queue, so that tests do not take quadratic time.
const checkedPerRound = 16

// checkInvariants panics if the queue's state is inconsistent. The runner calls it between rounds
// if invariant.Checking is set. It does not allocate, so tests that count allocations can run it.
func (q *Queue) checkInvariants() {
	if q.uncheckedRounds--; q.uncheckedRounds >= 0 {
		return
	}
	size, ready, sums := len(q.consumers.list), 0, blockSums{}
	for _, l := range q.backlog.subqueues {
		l.check(&sums)
		ready += l.ready
		size += 1 + l.idx.len() + len(l.requeued) + len(l.backList.entries)
	}
	if gs := q.groups; gs != nil {
		gs.check()
		sums.resident += gs.charged
		size += len(gs.known.slots)
	}
	q.uncheckedRounds = int32(size / checkedPerRound)

	q.assert(ready == q.backlog.readyN, "readyN is the sum of the subqueues")
	q.assert(sums.delayed == q.retries.count, "retries.count is the sum of the blocks")
	q.assert(sums.deadLetters == q.deadLetters.count+q.undo.count, "deadLetters.count is the sum of the blocks")
	q.assert(sums.resident == q.pager.resident, "pager.resident is the sum of the blocks")
	// unackedN can be greater: a client may still hold a message that was lost to damage. It is
	// too low after an acknowledgement from before a restart, which the queue tolerates.
	held := sums.live - ready - sums.delayed
	q.assert(0 <= held && held <= q.backlog.unackedN || q.oversettled,
		"a live message is ready, delayed or unacknowledged")
	q.assert(q.life.ended() || q.opts.Delays || q.books.balance() == uint64(sums.live), "the books balance")
	q.assert(q.life.allowed == q.life.permissions(), "only transitions change the lifecycle")
	q.assert(q.parked == nil || (!q.life.ended() && !q.may(accept)), "only a paused or frozen queue parks items")
	q.assert(!q.life.emptied() || sums == blockSums{}, "an ended engine holds no messages")

	q.assert(noWrite.op.Owner == nil && noWrite.with == nil && noWrite.waiters == nil, "a stored segment is not written again")

	cs := &q.consumers
	for i, c := range cs.list {
		q.assert(c.attached && c.place == i, "a consumer knows its place in the list")
		q.assert(c.restraint == unrestrained || !c.waiting, "a restrained consumer is not served")
		q.assert(!c.Exclusive || len(cs.list) == 1, "an exclusive consumer is alone")
		q.assert(!c.waiting || !q.opts.SingleActive || c == cs.active, "only the active consumer is served")
	}
}

// blockSums recomputes the counts of a queue from its blocks.
type blockSums struct {
	live, delayed, deadLetters int
	resident                   int64
}

// allWithClients reports whether the blocks show every message of r as delivered and not settled.
func (bl *backlog) allWithClients(r Range) bool {
	l, held := bl.of(r.First), uint64(0)
	l.eachLive(r, func(b *memBlock, lo, hi uint32) {
		for i := lo; i <= hi && !l.waits(b, i); i++ {
			held++
		}
	})
	return held == r.Last-r.First+1
}

func (l *subqueue) check(sums *blockSums) {
	q := l.q
	q.assert(l.seen <= l.curOff && l.curOff <= l.next, "seen <= curOff <= next")
	q.assert(l.seen <= l.committed, "only committed messages are delivered")
	if q.opts.Replicated && q.totals[msgstat.Discarded] == 0 { // dropping the head also advances seen
		q.assert(l.seen&serialMask <= max(q.mark.stored, q.mark.found, q.mark.restored+1), "the delivered mark is above all deliveries")
	}
	for r := range l.eachRequeued {
		q.assert(r.First <= r.Last && r.Last < l.curOff, "requeued messages are below curOff")
	}
	end, dead := l.next&^serialMask, 0
	for i := range l.idx.len() {
		b := l.idx.at(i)
		q.assert(b.subqueue == l && end <= b.base && b.end() <= l.next, "blocks are in offset order")
		q.assert(b.sealed != (b == l.tail), "only the tail block is unsealed")
		if end = b.end(); b.dead {
			dead++
		} else {
			b.check(sums)
		}
	}
	q.assert(dead == l.idx.dead, "index.dead counts the dead blocks")
}

func (b *memBlock) check(sums *blockSums) {
	q, last := b.subqueue.q, b.count-1
	q.assert(b.ackedN == b.acked.countRange(0, last), "ackedN counts acked")
	q.assert(b.deadLetteringN == int(b.deadLettering.countRange(0, last)), "deadLetteringN counts deadLettering")
	for i, w := range b.deadLettering {
		q.assert(w&^b.acked[i] == 0, "dead letters have left the queue")
	}
	q.assert(b.live() > 0 || b.deadLetteringN > 0, "an empty block is released")
	q.assert(b.buf == nil || b.packed == nil, "a packed block has no buf")
	q.assert(b.buf == nil || len(b.buf)+len(b.tail) == b.size, "size is the length of the records")
	q.assert(len(b.places) <= len(b.failures), "a message at the back has a delivery count")
	q.assert((b.minDeadline != 0) == (b.heapAt > 0 && q.expiry.deadlines[b.heapAt-1] == b),
		"a block with a deadline is in the heap")
	if b.retries != nil {
		sums.delayed += int(b.retries.waits.countRange(0, last))
	}
	sums.live += int(b.live())
	sums.deadLetters += b.deadLetteringN
	sums.resident += int64(b.inMemory() + backCost*len(b.places))
}

func (gs *groups) check() {
	q, listed, bytes := gs.q, 0, 0
	for g := range gs.known.values {
		q.assert(g.readyLists != nil || g.inFlight > 0 || g.waits > 0, "an idle group is forgotten")
		blocked := g.waits > 0 || g.inFlight > 0 && (g.holder == nil || g.inFlight >= gs.MaxInFlight)
		for n := g.readyLists; n != nil; n = n.next {
			q.assert(n.len() > 0 && n.head == n.lowest(), "a ready list knows its lowest entry")
			q.assert((n.heap != nil) == (!blocked || g.committing), "a ready list is in a heap unless a message blocks it")
			q.assert(blocked || n.heap.holder == g.holder, "only its holder takes from a group")
			listed, bytes = listed+n.len(), bytes+readyListCost+n.bytes()
		}
	}
	q.assert(listed == gs.listed && bytes == gs.readyListBytes, "listed and readyListBytes are the sums of the lists")
}

func (q *Queue) assert(holds bool, rule string) {
	if !holds {
		invariant.Broken(q.String()+" breaks an invariant", errors.New(rule))
	}
}
