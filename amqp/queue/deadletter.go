package queue

import (
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/tasks"
)

// deadLetters tracks the discarded messages that their targets have not stored yet.
type deadLetters struct {
	q         *Queue
	drops     []*drop // waiting to be routed, in order
	count     int     // sum of memBlock.deadLetteringN, less the kept messages
	bytes     int64   // their body bytes, valid while backlog.countBytes is set
	inFlight  int     // the part of count that awaits an answer from a target
	routing   int     // bytes passed to the dead-letter exchange and not yet stored
	senders   map[uint64]*sender
	unrouted  []*drop  // matched no queue, see KeepUnrouted; retried by rerouting
	samples   []Sample // of unrouted
	routes    any      // the routes under which the first of unrouted matched no queue
	rerouting backoff
	outdated  bool          // see Router.Outdated
	updated   func()        // its argument, which is allocated once
	drained   chan struct{} // closed when nothing is in flight; nil without a waiter
	pause     *time.Timer   // ends Queue.PauseTransit; nil outside of it
	transit   Transit
	orphans   map[uint64]KeptReason // by offset, see orphan

	// former routes what is left from before the dead-letter exchange was removed; see changeRoute.
	former func(*DeadLetterBatch)

	order    uint64       // of the latest death, see death.order
	lastDead uint64       // its offset
	found    []foundDeath // recovered or restored, and not yet routed
}

// DeadLetterBatch holds discarded messages for the dead-letter exchange. They have left the queue,
// but its log keeps them until Done is called or the ops from Source are stored.
type DeadLetterBatch struct {
	Reason  deadletter.Reason
	Records []DeadLetter
	// To is the ID of the only target if the records were deferred with SendLater. It is 0 if they
	// must be routed.
	To uint64
	// Done must be called once, from any goroutine, when all targets have stored the records or
	// there is no target. It never blocks.
	Done func()
	// Refused replaces Done if the queue To refused the records with these ascending indexes. Gone
	// replaces Done if that queue no longer exists. Both are nil if To is 0.
	Refused func(indexes []uint64)
	Gone    func()
	// Failed replaces Done if the records were not stored. With lost, the queue To was unreachable
	// and they are resent. Otherwise they are sent as new ones after a pause.
	Failed func(lost bool)

	origin Origin // of Records[0], if To is set
	queue  *Queue
	at     []run    // location of each record if To is 0; of a refused one only after SendLater
	later  []uint32 // number of deferred targets of each record; nil if there are none
	lost   []Loss   // see Lose
	// refused marks messages that the full queue never accepted. batch is counted down when they
	// are stored, and is nil if their publisher does not wait.
	refused bool
	batch   *Batch
}

// Source returns the ops that remove the records with these ascending indexes from the queue's log.
// They belong in the Publication to the records' only target. Call it only during
// Router.DeadLetter.
func (l *DeadLetterBatch) Source(indexes []int) (ops []*block.Op) {
	if l.queue == nil || l.refused || l.Apart() {
		return nil
	}
	var runs []run // in one block
	for _, i := range indexes {
		r := l.at[i]
		if len(runs) > 0 && runs[0].blk != r.blk {
			ops = append(ops, l.queue.deadLetters.removal(runs)...)
			runs = runs[:0]
		}
		runs = appendRun(runs, r)
	}
	if len(runs) > 0 {
		ops = append(ops, l.queue.deadLetters.removal(runs)...)
	}
	return ops
}

// DeadLetter is one encoded record; see block.Parse. Its bytes stay valid and unchanged.
type DeadLetter struct {
	Record, Tail []byte
	Failures     uint16 // deliveries that failed in this queue; see Features.CountsLetters
}

// run is the records [lo, hi] of a block.
type run struct {
	blk    *memBlock
	lo, hi uint32
}

// appendRun appends r to runs, or extends the last run if r continues it.
func appendRun(runs []run, r run) []run {
	if n := len(runs); n > 0 && runs[n-1].blk == r.blk && runs[n-1].hi+1 == r.lo {
		runs[n-1].hi = r.hi
		return runs
	}
	return append(runs, r)
}

// Dead letters are routed in the order of their deaths, whatever the reason. One that must be
// loaded first delays the later ones, but not consumers.

// drop is a group of dead letters that waits to be routed.
type drop struct {
	ranges []Range
	reason deadletter.Reason
	look   *memBlock // if set, its expired records are added once it is loaded
	// seen means that neither this drop nor an earlier one waits for a look; see finishLooks.
	seen bool
}

const (
	// maxRouting bounds the bytes of dead letters in flight to local queues. The log reads faster
	// than it writes, so a long backlog that expires at once would otherwise fill the memory and
	// delay all other writes.
	maxRouting = 16 << 20
	// routedTogether is the size in bytes at which a batch of waiting dead letters is full.
	routedTogether = 1 << 20
	// unstoredRetries is the pause before routeAgain, in units of retryDelay. It is long, because each
	// attempt can leave duplicates with the targets.
	unstoredRetries = 10
)

// discard removes the records of runs, which no longer count as ready or unacknowledged. If there
// is a dead-letter exchange they go there, at once if they are in memory and no others wait.
func (dl *deadLetters) discard(reason deadletter.Reason, runs []run) {
	dl.q.countDiscarded(reason, runs)
	if len(runs) == 0 || dl.forget(reason, runs) {
		return
	}
	resident := true
	for _, r := range runs {
		dl.markDeadLettering(r, reason)
		resident = resident && r.blk.resident()
	}
	if resident && len(dl.drops) == 0 && dl.mayRoute() {
		dl.route(reason, runs)
		return
	}
	dl.drops = addDrop(dl.drops, reason, runs...)
}

// mayRoute reports whether more records may be passed to the dead-letter exchange now.
func (dl *deadLetters) mayRoute() bool {
	if dl.routing >= dl.window() || !dl.q.may(deadLetter) {
		return false
	}
	return !dl.q.set.DeadLetters || dl.routesCurrent()
}

// window returns the bytes that may be in flight. Many queues can expire at once, so each has only one
// batch while the node's memory for messages is tight.
func (dl *deadLetters) window() int {
	if dl.routing >= routedTogether && dl.q.pager.mem.tight(0) {
		return routedTogether
	}
	return maxRouting
}

// changeRoute prepares for the settings s. If they end the dead-letter exchange, the dead letters that the
// queue still holds are left to former. They may have to be loaded first, or wait for the end of a pause.
func (dl *deadLetters) changeRoute(s *Settings, former func(*DeadLetterBatch)) {
	switch {
	case s.DeadLetters:
		dl.former = nil
	case dl.q.set.DeadLetters && dl.count > 0:
		dl.former = former
	}
}

// router returns the function that routes dead letters now, or nil if there is none.
func (dl *deadLetters) router() func(*DeadLetterBatch) {
	if dl.q.set.DeadLetters {
		return dl.q.opts.Router.DeadLetter
	}
	return dl.former
}

// routesCurrent reports whether the Router would find all targets now.
func (dl *deadLetters) routesCurrent() bool { return dl.q.may(trustRoutes) && !dl.routesOutdated() }

// routesOutdated asks Router.Outdated, unless it has yet to call back.
func (dl *deadLetters) routesOutdated() bool {
	if q := dl.q; !dl.outdated && q.opts.Router.Outdated != nil {
		if dl.updated == nil {
			dl.updated = func() { q.post(&item{fn: func() { dl.outdated = false }}) }
		}
		dl.outdated = q.opts.Router.Outdated(dl.updated)
	}
	return dl.outdated
}

// forget deletes the records of runs and returns true if there is no dead-letter exchange.
func (dl *deadLetters) forget(reason deadletter.Reason, runs []run) bool {
	q := dl.q
	if q.set.DeadLetters && q.opts.Router.DeadLetter != nil {
		return false
	}
	for _, r := range runs {
		if !r.blk.dead {
			q.undo.remove(r.blk, r.lo, r.hi, KeptReason(reason))
		}
	}
	return true
}

func (d *drop) add(runs []run) {
	for _, r := range runs {
		d.ranges = appendRange(d.ranges, r.blk.offsets(r.lo, r.hi))
	}
}

// lookLater reserves a position in drops for the expired records of b, which must be loaded first.
func (dl *deadLetters) lookLater(b *memBlock) {
	if b.overdue == nil {
		b.overdue = &drop{look: b, reason: deadletter.Expired}
		dl.drops = append(dl.drops, b.overdue)
	}
}

// expired discards expired records of b, at the position that lookLater reserved if there is one.
func (dl *deadLetters) expired(b *memBlock, runs []run) {
	d := b.overdue
	if d == nil {
		dl.discard(deadletter.Expired, runs)
		return
	}
	d.look, b.overdue = nil, nil
	dl.q.countDiscarded(deadletter.Expired, runs)
	if dl.forget(deadletter.Expired, runs) {
		return
	}
	for _, r := range runs {
		dl.markDeadLettering(r, deadletter.Expired)
	}
	d.add(runs)
}

// drop discards r, which no longer counts as ready or unacknowledged.
func (dl *deadLetters) drop(r Range, reason deadletter.Reason) {
	var runs []run
	dl.q.backlog.of(r.First).eachLive(r, func(b *memBlock, lo, hi uint32) { runs = append(runs, run{b, lo, hi}) })
	dl.discard(reason, runs)
}

// serveDrops routes waiting dead letters until it reaches one that is not in memory.
func (dl *deadLetters) serveDrops() {
	q := dl.q
	for len(dl.drops) > 0 {
		if !dl.mayRoute() {
			return // whatever changes that wakes the runner
		}
		d := dl.drops[0]
		if b := d.look; b != nil && !b.dead {
			if !b.resident() {
				b.subqueue.loadOne(b)
				return // the end of the load wakes the runner
			}
			q.expiry.expireIn(b, q.opts.Now())
		}
		runs, missing := dl.residentRuns(d)
		if len(runs) > 0 {
			dl.route(d.reason, runs)
		}
		if missing != nil {
			missing.subqueue.loadOne(missing)
			return
		}
		if len(d.ranges) > 0 {
			continue
		}
		dl.drops[0] = nil
		dl.drops = dl.drops[1:]
	}
	dl.drops = nil
	q.consumers.checkUnused()
}

// goFirst reports whether the length limit must wait for the drops. It usually does, so that a long
// backlog is loaded only as fast as its dead letters leave. But the wait for current routes has no known
// end. The queue then keeps its limit, and what it drops waits with the others.
func (dl *deadLetters) goFirst() bool {
	if len(dl.drops) == 0 {
		return false
	}
	awaitsRoutes := dl.q.set.DeadLetters && dl.q.may(deadLetter) && !dl.routesCurrent()
	return !awaitsRoutes || !dl.finishLooks()
}

// finishLooks takes the expired records out of the blocks that drops wait for, because they must not
// count towards the length limit. It returns false if it has to load one, which wakes the runner.
func (dl *deadLetters) finishLooks() bool {
	q, first := dl.q, len(dl.drops)
	for first > 0 && !dl.drops[first-1].seen {
		first--
	}
	for _, d := range dl.drops[first:] {
		if b := d.look; b != nil && !b.dead {
			if !b.resident() {
				b.subqueue.loadOne(b)
				return false
			}
			q.expiry.expireIn(b, q.opts.Now())
			q.pager.pageOut(b)
		}
		d.seen = true
	}
	return true
}

// residentRuns removes up to one batch of records from the front of d. It stops at the first block
// that is not in memory and returns it.
func (dl *deadLetters) residentRuns(d *drop) (runs []run, missing *memBlock) {
	for size := 0; len(d.ranges) > 0; d.ranges = d.ranges[1:] {
		r := &d.ranges[0]
		idx := &dl.q.backlog.of(r.First).idx
		for i := idx.find(r.First); i < idx.len() && idx.at(i).base <= r.Last; i++ {
			b := idx.at(i)
			r.First = max(r.First, b.base)
			switch {
			case b.dead:
				continue
			case !b.resident():
				return runs, b
			case size >= routedTogether:
				return runs, nil
			}
			runs = append(runs, run{b, uint32(r.First - b.base), uint32(min(r.Last, b.end()-1) - b.base)})
			size += b.size
			r.First = b.end()
		}
	}
	return runs, nil
}

// loadOne loads b unless a load is in progress, whose end also wakes the runner.
func (l *subqueue) loadOne(b *memBlock) {
	if !l.loading {
		l.startLoad(b, 1)
	}
}

// route passes marked records, which must be in memory, to the dead-letter exchange.
func (dl *deadLetters) route(reason deadletter.Reason, runs []run) {
	q := dl.q
	for _, r := range runs {
		dl.sendOff(r)
	}
	router := dl.router()
	if router == nil { // the exchange was removed, and no former route was given
		q.books.stranded(runs...)
		for _, r := range runs {
			dl.orphan(r, KeptReason(reason))
		}
		dl.deadLettered(runs)
		return
	}
	l, size := &DeadLetterBatch{Reason: reason, queue: q}, 0
	for _, r := range runs {
		pos := r.blk.position(r.lo)
		for i := r.lo; i <= r.hi; i++ {
			letter := r.blk.letter(i, pos, reason)
			size += len(letter.Record) + len(letter.Tail)
			l.Records = append(l.Records, letter)
			l.at = append(l.at, run{r.blk, i, i})
			pos += block.RecordLen(r.blk.buf[pos:])
		}
	}
	q.watchRetries(l)
	// Done is often called before DeadLetter returns, because all records were deferred or have no
	// target. That case skips the inbox.
	var early atomic.Bool
	dl.routing += size
	l.Done = func() {
		if early.Swap(true) {
			q.post(&item{fn: func() {
				dl.routing -= size
				q.books.routed(l.lost)
				dl.deadLettered(runs)
			}})
		}
	}
	l.Failed = func(bool) {
		q.after(unstoredRetries*retryDelay, func() {
			dl.routing -= size
			if !planted.On(planted.ForgetRefusals) {
				dl.routeAgain(reason, runs)
			}
		})
	}
	router(l)
	done := early.Swap(true)
	if done {
		dl.routing -= size
		q.books.routed(l.lost)
	}
	dl.routed(l, runs, done)
}

// routeAgain takes back records in flight that a target has failed to store for good.
func (dl *deadLetters) routeAgain(reason deadletter.Reason, runs []run) {
	if dl.q.life.ended() {
		return
	}
	for _, r := range runs {
		n := int(r.hi - r.lo + 1)
		dl.inFlight -= n
		r.blk.leaving -= n
	}
	dl.drops = append(addDrop(nil, reason, runs...), dl.drops...)
	dl.signalDrained()
}

// routed accounts for the deferred targets of l, which holds the records of runs. done means that
// l.Done was already called.
func (dl *deadLetters) routed(l *DeadLetterBatch, runs []run, done bool) {
	q := dl.q
	if l.later == nil {
		if done {
			dl.deadLettered(runs)
		}
		return
	}
	var safe []run
	for i, n := range l.later {
		r := l.at[i]
		switch {
		case !done:
			r.blk.owe(r.lo, n)
		case n > 0:
			r.blk.owe(r.lo, n-1)
		default:
			safe = appendRun(safe, r)
		}
	}
	if !done {
		return
	}
	for _, r := range runs {
		n := int(r.hi - r.lo + 1)
		dl.inFlight -= n
		r.blk.leaving -= n
	}
	for _, r := range safe {
		dl.safe(r.blk, r.lo, r.hi)
	}
	for _, r := range runs {
		q.log.merge(r.blk)
		q.pager.pageOut(r.blk)
	}
	dl.signalDrained()
}

// letter returns record i of b, which is in memory at pos.
func (b *memBlock) letter(i uint32, pos int, reason deadletter.Reason) DeadLetter {
	end := min(pos+block.RecordLen(b.buf[pos:]), len(b.buf))
	q, n := b.subqueue.q, b.annotations[i]
	if q.set.CountsApart {
		n = n.with(q.countAnnotations(b.attemptsOf(i), true))
	}
	return DeadLetter{n.apply(b.buf[pos:end:end], b.tail), b.keepTail(), q.letterCount(b.attemptsOf(i), reason)}
}

// removal returns the ops that record runs as gone in the log. All runs are in one block.
func (dl *deadLetters) removal(runs []run) (ops []*block.Op) {
	b := runs[0].blk
	for _, s := range b.segments() {
		var gone bitset
		for _, r := range runs {
			lo, hi := max(r.lo, s.first), min(r.hi, s.first+s.n-1)
			if lo <= hi {
				gone.setRange(lo-s.first, hi-s.first, s.n)
			}
		}
		if gone == nil {
			continue
		}
		o := dl.q.log.newAckedOp(s, gone)
		o.moves = true
		ops = append(ops, &o.op)
		s.markAcked()
	}
	return ops
}

// tally counts n records of b from index lo as dead letters. A negative n subtracts them.
func (dl *deadLetters) tally(b *memBlock, lo uint32, n int) {
	tally(&dl.count, &dl.bytes, b, lo, n)
}

// startDeadLettering removes r from the queue. The log is unchanged until deadLettered.
func (dl *deadLetters) startDeadLettering(r run) {
	dl.mark(r)
	dl.sendOff(r)
}

// markDeadLettering is mark for records that die now.
func (dl *deadLetters) markDeadLettering(r run, reason deadletter.Reason) {
	dl.mark(r)
	dl.noteDeath(r, reason)
}

// mark removes the records of r from the queue, but not from the log.
func (dl *deadLetters) mark(r run) {
	b := r.blk
	n := int(r.hi - r.lo + 1)
	b.touch()
	b.ackedN += b.acked.setRange(r.lo, r.hi, b.count)
	b.deadLettering.setRange(r.lo, r.hi, b.count)
	b.deadLetteringN += n
	dl.tally(b, r.lo, n)
}

// sendOff counts the marked records of r as in flight.
func (dl *deadLetters) sendOff(r run) {
	n := int(r.hi - r.lo + 1)
	r.blk.leaving += n
	dl.inFlight += n
}

// deadLettered is called when all targets of the records, except deferred ones, have stored them.
func (dl *deadLetters) deadLettered(runs []run) {
	over := dl.q.life.ended()
	for _, r := range runs {
		n := int(r.hi - r.lo + 1)
		dl.inFlight -= n
		if !over {
			r.blk.leaving -= n
			dl.safe(r.blk, r.lo, r.hi)
		}
	}
	dl.signalDrained()
}

// safe notes that one target has stored the records [lo, hi] of b. After the last target they are
// removed from the log.
func (dl *deadLetters) safe(b *memBlock, lo, hi uint32) {
	before := dl.count
	dl.waive(b, lo, hi)
	if c := dl.q.opts.Discards; c != nil && dl.q.set.AtLeastOnce {
		c.Confirmed.Add(uint64(before - dl.count))
	}
}

// waive stops waiting for one target of the records [lo, hi] of b.
func (dl *deadLetters) waive(b *memBlock, lo, hi uint32) {
	b.touch()
	dl.transit.Left++
	for i := lo; i <= hi; i++ {
		if len(b.owed) == 0 && dl.orphans == nil {
			b.deadLettering.clearRange(i, hi)
			b.deadLetteringN -= int(hi - i + 1)
			dl.tally(b, i, -int(hi-i+1))
			break
		}
		switch b.owed[i] {
		case 0:
			if !dl.keepOrphan(b, i) {
				b.deadLettering.clearRange(i, i)
				b.deadLetteringN--
			}
			dl.tally(b, i, -1)
		case 1:
			if delete(b.owed, i); len(b.owed) == 0 {
				b.owed = nil
			}
		default:
			b.owed[i]--
		}
	}
	dl.tidy(b)
}

// tidy follows the end of some dead letters of b.
func (dl *deadLetters) tidy(b *memBlock) {
	q := dl.q
	if dl.count == 0 {
		dl.former = nil // it holds on to old routes
	}
	if b.deadLetteringN == 0 {
		b.deadLettering, b.owed, b.taken, b.deaths = nil, nil, nil, b.deaths[:0]
		if b.ackedN == b.count {
			q.release(b)
			return
		}
	}
	q.log.markDirty(b)
	q.log.merge(b)
	q.pager.pageOut(b)
}

// busy reports whether dead letters or forwarded publications are in flight. signalDrained is
// called when they are answered.
func (dl *deadLetters) busy() bool {
	q := dl.q
	return q.forwarder != nil && q.forwarder.busy() || dl.inFlight > 0
}

// signalDrained ends drain if the queue is not busy any more.
func (dl *deadLetters) signalDrained() {
	if dl.drained != nil && !dl.busy() {
		close(dl.drained)
		dl.drained = nil
	}
}

// drainTime bounds the wait in drain. It counts against the node's shutdown time.
const drainTime = 2 * time.Second

// drain stops releasing messages and waits until those in flight are stored, so that a restart does
// not repeat them.
func (dl *deadLetters) drain() {
	q := dl.q
	drained := make(chan struct{})
	q.post(&item{fn: func() {
		q.life.suspend(draining)
		if !dl.busy() || q.life.ended() {
			close(drained)
			return
		}
		dl.drained = drained
	}})
	limit := time.NewTimer(drainTime)
	defer limit.Stop()
	tasks.Await(drained, limit.C)
}
