package queue

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
)

// full reports whether the queue would exceed a limit with extra more messages and bytes more body
// bytes. Delayed messages count, except under DropHead: it drops only ready messages, so it would
// drop new ones in favour of old delayed ones. Dead letters count with AtLeastOnce.
func (bl *backlog) full(extra int, bytes int64) bool {
	s, n := &bl.q.set, int64(bl.readyN+extra)
	bytes += bl.readyBytes
	if s.Overflow != DropHead {
		n, bytes = n+int64(bl.q.retries.count), bytes+bl.q.retries.bytes
	} else {
		n, bytes = n-bl.surplus.n, bytes-bl.surplus.bytes
	}
	if s.AtLeastOnce {
		n, bytes = n+int64(bl.q.deadLetters.count), bytes+bl.q.deadLetters.bytes
	}
	return s.MaxLength >= 0 && n > s.MaxLength || s.MaxBytes >= 0 && bytes > s.MaxBytes
}

// surplus is what a restore has put into a DropHead queue beyond its limits: messages that were
// unacknowledged come back as ready ones. It raises the limits, and only ever shrinks afterwards.
type surplus struct{ n, bytes int64 }

// beyondLimits returns the surplus that the queue needs now.
func (bl *backlog) beyondLimits() (over surplus) {
	s, n, bytes := &bl.q.set, int64(bl.readyN), bl.readyBytes
	if s.Overflow != DropHead {
		return over
	}
	if s.AtLeastOnce {
		n, bytes = n+int64(bl.q.deadLetters.count), bytes+bl.q.deadLetters.bytes
	}
	if s.MaxLength >= 0 {
		over.n = max(n-s.MaxLength, 0)
	}
	if s.MaxBytes >= 0 {
		over.bytes = max(bytes-s.MaxBytes, 0)
	}
	return over
}

// hasRoom reports whether n more messages with the given body bytes fit within the limits. Messages
// that are about to be delivered do not count.
func (q *Queue) hasRoom(n int, bytes int64) bool {
	if !q.backlog.full(n, bytes) {
		return true
	}
	leaving, leavingBytes := q.leaving()
	return leaving > 0 && !q.backlog.full(n-leaving, bytes-leavingBytes)
}

// leaving returns the number and estimated body bytes of the messages whose delivery waits only for
// a commit or a higher delivered mark.
func (q *Queue) leaving() (n int, bytes int64) {
	ready := q.backlog.readyN
	blocked := q.groups != nil && q.set.Overflow != DropHead // their groups may be blocked
	if !blocked && (q.awaitsMark || q.opts.Replicated && !q.backlog.deliverable()) {
		n = q.consumers.ready.credit(ready, maxRun)
	}
	if q.backlog.withheld > 0 {
		free := q.backlog.uncommitted()
		if blocked {
			free = max(free-q.groups.blockedWithheld(), 0)
		}
		n = max(n, q.consumers.ready.credit(free, maxCredit))
	}
	n = q.throttle.allow(n)
	if !q.may(expectConsumers) || n == 0 {
		return 0, 0
	}
	if n < ready {
		return n, q.backlog.readyBytes / int64(ready) * int64(n)
	}
	return ready, q.backlog.readyBytes
}

func (s *Settings) limited() bool { return s.MaxLength >= 0 || s.MaxBytes >= 0 }

// refuses reports whether a full queue refuses new messages.
func (s *Settings) refuses() bool {
	return s.limited() && s.Overflow != DropHead && s.Overflow != BlockPublish
}

// forwardsRefused reports whether what the queue refuses goes to its dead-letter exchange.
func (q *Queue) forwardsRefused() bool {
	return q.set.Overflow == RejectPublishDLX && q.set.DeadLetters && q.opts.Router.DeadLetter != nil
}

// inOrder reports whether p holds dead letters that are resent if refused, see Origin.Keeps.
func (q *Queue) inOrder(p *Publication) bool {
	return p.Origin != nil && p.Origin.Keeps && !q.forwardsRefused()
}

// barred reports whether p must be refused because earlier dead letters of its sender were.
func (q *Queue) barred(p *Publication) bool {
	switch {
	case !q.inOrder(p):
		return false
	case q.opts.Replicated:
		return p.numbers.senderSequence.hasRefused()
	}
	return len(q.origins.of(p.Origin).refused) > 0
}

// admit accepts the records of p that fit, or none if barred, and refuses the rest. It dispatches
// in between, so that consumers can make room.
func (q *Queue) admit(p *Publication, barred bool) {
	if len(q.expiry.deadlines) > 0 {
		q.expiry.expire(q.opts.Now() - 1)
	}
	b, moved, hasRoom := &p.Block, p.moved(), q.hasRoom
	if moved {
		hasRoom = q.hasRoomForMoved
	}
	q.dispatch()
	if !barred && hasRoom(b.Count, b.Bodies) {
		q.accept(p)
		return
	}
	if p.Origin != nil {
		q.origins.noteAfter(p)
	}
	kept := &Publication{Batch: p.Batch, Flow: p.Flow, SenderRetains: p.SenderRetains}
	forwards := q.forwardsRefused() && !moved
	passedOn := forwards && p.SenderRetains // their source sees them as accepted
	var letters []DeadLetter
	acceptKept := func(before int) {
		if passedOn { // first, because the numbers that are stored with the kept ones cover them
			q.forwardRefused(p, letters)
			letters = nil
		}
		if p.Batch != nil {
			p.Batch.Add()
		}
		kept.numbers = p.upTo(before)
		q.accept(kept)
		kept = &Publication{Batch: p.Batch, Flow: p.Flow, SenderRetains: p.SenderRetains}
	}
	var rec block.Record
	refused, pos := 0, 0 // bytes
	for i := range b.Count {
		n, err := block.Parse(b.Records[pos:], b.Tail, &rec)
		if err != nil {
			q.fault("a published message is damaged", err)
			break
		}
		raw := b.Records[pos:min(pos+n, len(b.Records))]
		pos += n
		if kept.Block.Count > 0 && !hasRoom(kept.Block.Count+1, kept.Block.Bodies+int64(len(rec.Body))) {
			acceptKept(i)
			q.dispatch()
		}
		if !barred && hasRoom(kept.Block.Count+1, kept.Block.Bodies+int64(len(rec.Body))) {
			kept.Block.Append(&rec)
			if p.Batch != nil {
				kept.Seqs = append(kept.Seqs, p.seq(i))
			}
			continue
		}
		q.fates.declined(FateRefused, &rec)
		refused, barred = refused+n, moved || q.inOrder(p) || p.Origin.resends() && !forwards
		if p.Batch != nil && !passedOn {
			p.Batch.Refuse(p.seq(i))
		}
		if q.opts.Replicated {
			q.sequences.refuse(p, i, raw, passedOn)
		} else if !passedOn {
			q.origins.refuse(p, i)
		}
		letters = append(letters, DeadLetter{Record: slices.Clone(raw), Tail: b.Tail})
	}
	q.books.turnedAway(p, len(letters), forwards || barred)
	forward := forwards && refused > 0
	if kept.Block.Count > 0 {
		if !forward { // Source would also remove the refused ones
			kept.Source = p.Source
		}
		acceptKept(b.Count)
	}
	if forward {
		q.forwardRefused(p, letters)
	} else if q.set.Overflow == RejectPublishDLX && !barred {
		q.countDropped(deadletter.MaxLen, len(letters))
	}
	if p.Flow != nil && refused > 0 {
		q.pager.answer(waiter{flow: p.Flow, bytes: refused}) // the refused ones may be in memory still
	}
	if p.Batch != nil {
		p.Batch.Done() // what was kept was counted on its own
	}
}

// forwardRefused passes refused records of p to the dead-letter exchange.
func (q *Queue) forwardRefused(p *Publication, letters []DeadLetter) {
	if len(letters) == 0 || q.deadLetters.holdRefused(p, letters) {
		return
	}
	l := &DeadLetterBatch{Reason: deadletter.MaxLen, Records: letters, Done: func() {}, Failed: func(bool) {}, queue: q, refused: true}
	if batch := p.Batch; p.SenderRetains && batch != nil { // their source keeps them until stored
		batch.Add()
		l.Done, l.batch = batch.Done, batch
		l.Failed = func(bool) {
			batch.SetUnstored()
			batch.Done()
		}
	}
	q.opts.Router.DeadLetter(l)
	q.deadLetters.waitRefused(l)
}

// seq returns the publish sequence number of record i.
func (p *Publication) seq(i int) uint64 {
	if p.Seqs != nil {
		return p.Seqs[i]
	}
	return p.Batch.First + uint64(i)
}

// dropsSoon reports whether a replicated queue is over its limit and will drop messages after the
// next commit.
func (q *Queue) dropsSoon() bool {
	if !q.opts.Replicated || !q.may(operate) {
		return false
	}
	over := q.set.limited() && q.set.Overflow == DropHead && q.backlog.full(0, 0)
	uncommitted := func(l *subqueue) bool { return l.committed < l.next }
	return over && (q.awaitsMark || slices.ContainsFunc(q.backlog.subqueues, uncommitted))
}

// enforceSoon is enforce, unless consumers are about to make room.
func (q *Queue) enforceSoon() {
	if raising := q.mark.horizons != nil && q.mark.pending; !q.awaitsMark || !raising && !q.hasRoom(0, 0) {
		q.enforce()
	}
}

// enforce discards messages from the head until the queue is within its limits.
func (q *Queue) enforce() {
	if len(q.backlog.estimated) > 0 && !q.backlog.measure() {
		return
	}
	if s := &q.backlog.surplus; *s != (surplus{}) {
		over := q.backlog.beyondLimits()
		*s = surplus{min(s.n, over.n), min(s.bytes, over.bytes)}
	}
	if !q.set.limited() || q.set.Overflow != DropHead || !q.backlog.full(0, 0) {
		return
	}
	if !q.may(dropHead) || q.deadLetters.goFirst() {
		return
	}
	if q.backlog.withheld > 0 {
		if n, _ := q.leaving(); n == 0 { // else the consumers get their turn first
			defer q.backlog.expose()()
		}
	}
	q.stalled = false
	for q.backlog.readyN > 0 && q.backlog.full(0, 0) && !q.stalled {
		c := Consumer{Tracked: true}
		q.pager.pinned = true // dead letters are routed from memory
		for q.backlog.readyN > 0 && q.backlog.full(0, 0) {
			n := 1
			if q.set.MaxBytes < 0 { // else bodies differ
				n = q.backlog.readyN - int(q.set.MaxLength+q.backlog.surplus.n)
			}
			if q.take(&c, n) == 0 {
				break
			}
		}
		var runs []run
		for _, p := range c.batch {
			q.backlog.unackedN -= p.Count
			q.backlog.of(p.First).eachBlock(Range{p.First, p.First + uint64(p.Count) - 1}, func(b *memBlock, lo, hi uint32) {
				runs = append(runs, run{b, lo, hi})
			})
		}
		q.deadLetters.discard(deadletter.MaxLen, runs)
		q.books.newLimit = q.books.newLimit && q.backlog.full(0, 0)
		q.pager.pinned = false
		for _, r := range runs {
			q.pager.pageOut(r.blk)
		}
		if len(runs) == 0 || q.deadLetters.goFirst() {
			return
		}
	}
}

// refuses reports whether the queue refuses the messages of p when it is full.
func (q *Queue) refuses(p *Publication) bool {
	if !q.may(refuseResent) && p.Origin.resends() {
		return false
	}
	return q.set.refuses() || (q.set.Overflow == BlockPublish && q.inOrder(p))
}
