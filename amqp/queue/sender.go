package queue

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/internal/planted"
)

// Dead letters for a queue on another node stay in the source's blocks, which are paged out as
// usual, until the target has stored them. A bounded number is in flight and the rest wait as
// offset ranges, so an outage of any length needs little memory.
//
// Order is preserved. When the target is unreachable, nothing more is sent until all batches in
// flight are answered, and the failed ones are resent first.

const (
	// maxLetters and maxLetterBytes bound what is in flight to one target. A single message may be
	// larger.
	maxLetters     = 1000
	maxLetterBytes = 1 << 20
	// parcelLetters and parcelBytes bound one batch. It should fit one block at the target even
	// with the added x-death headers, because a partly accepted batch is resent whole.
	parcelLetters = 100
	parcelBytes   = block.TargetLen / 2
)

// sender sends numbered dead letters to one target queue.
type sender struct {
	to       uint64
	run      uint64        // see Origin.Run
	waiting  []letterRange // by number
	last     uint64        // highest number assigned
	open     []uint64      // first number of each batch in flight, ascending
	inFlight int           // messages that were sent and not answered
	bytes    int           // size of those messages
	// away is set while the target is unreachable, and stops sending. back lists what must be
	// resent.
	away bool
	back []letterRange
	// full is set from a refusal until all batches in flight are answered. The refused messages are
	// in back. Sending resumes after retry, with at most window messages in flight. A window of 0
	// means maxLetters.
	full   bool
	retry  backoff
	window int
	purged bool // the batches in flight precede a purge; implies full
	// cramped is set while a disk of the target is tight. Only allowance bytes are sent then. asking
	// is set until Disks.WhenRoom grants more.
	cramped, asking bool
	allowance       int

	// Only a replicated queue uses these fields, see sender_state.go. sent holds the batches in
	// flight by first number. through is the highest number ever sent, and next follows the latest
	// batch.
	sent          map[uint64][]letterRange
	through, next uint64
}

// letterRange is a range of dead letters with consecutive numbers and the same reason.
type letterRange struct {
	Range
	reason deadletter.Reason
	number uint64 // of the first one
}

func byNumber(a, b letterRange) int { return cmp.Compare(a.number, b.number) }

// continues reports whether the message at offset with that number follows those of r.
func (r *letterRange) continues(offset uint64, reason deadletter.Reason, number uint64) bool {
	return r.Last+1 == offset && r.reason == reason && r.number+(r.Last-r.First)+1 == number
}

// SendLater defers Records[i] for the queue to. Router.DeadLetter is called for it again, with To
// set, when it can be sent. SendLater returns false if no queue holds the record, and the caller
// must then send it. Call it only during Router.DeadLetter and before Done.
func (l *DeadLetterBatch) SendLater(to uint64, i int) bool {
	if l.queue == nil {
		return false
	}
	if l.later == nil {
		l.later = make([]uint32, len(l.Records))
		if l.refused {
			l.at = make([]run, len(l.Records))
		}
	}
	if l.at[i].blk == nil {
		l.at[i] = l.queue.deadLetters.keepRefused(l.Records[i], l.batch)
	}
	l.later[i]++
	l.queue.deadLetters.sendLater(to, l.Reason, l.at[i])
	return true
}

// InLine reports whether earlier dead letters for the queue to are waiting or in flight, or
// whether new ones must wait for disk space. Call it only during Router.DeadLetter and before Done.
func (l *DeadLetterBatch) InLine(to uint64) bool {
	return l.queue != nil && (l.queue.deadLetters.senders[to] != nil || l.queue.tight(to))
}

// Apart reports whether all records must go through SendLater. One transaction cannot move them if
// the queue is replicated or may have to keep them (Settings.AtLeastOnce).
func (l *DeadLetterBatch) Apart() bool {
	return l.queue != nil && (l.queue.opts.Replicated || l.queue.set.AtLeastOnce)
}

// Origin returns the Origin for a Publication of consecutive records from Records[i], or nil if To
// is 0. damaged is the number of records just before i that are not sent.
func (l *DeadLetterBatch) Origin(i, damaged int) *Origin {
	if l.origin.Run == 0 {
		return nil
	}
	o := l.origin
	o.First += uint64(i)
	if i > damaged {
		o.Missing = 0
	}
	o.Missing += uint64(damaged)
	return &o
}

// sendLater appends one dead letter to the sender for the queue to.
func (dl *deadLetters) sendLater(to uint64, reason deadletter.Reason, r run) {
	s := dl.senders[to]
	if s == nil {
		s = &sender{to: to, run: rand.Uint64() | 1}
		if dl.senders == nil {
			dl.senders = make(map[uint64]*sender)
		}
		dl.senders[to] = s
	}
	off := r.blk.base + uint64(r.lo)
	s.last++
	if n := len(s.waiting); n > 0 && s.waiting[n-1].continues(off, reason, s.last) {
		s.waiting[n-1].Last = off
		return
	}
	s.waiting = append(s.waiting, letterRange{Range{off, off}, reason, s.last})
}

// keepRefused adds a refused message to the queue's blocks as a dead letter, so that a sender can
// send it. If batch is set, it is counted down when the message is stored. Otherwise the publisher
// was nacked, and the message does not survive a restart.
func (dl *deadLetters) keepRefused(letter DeadLetter, batch *Batch) run {
	q := dl.q
	p := &Publication{Batch: batch, SenderRetains: batch != nil}
	var rec block.Record
	if _, err := block.Parse(letter.Record, letter.Tail, &rec); err != nil {
		q.fault("a refused message is damaged", err)
	}
	if batch != nil {
		batch.Add()
	} else {
		rec.Flags &^= block.Persistent // the target goes by the delivery-mode property
	}
	rec.Deadline = 0
	p.Block.Append(&rec)
	l := q.backlog.subqueues[q.backlog.subqueueFor(p.Block.Records)]
	first := l.next
	q.append(l, p)
	b := l.idx.at(l.idx.find(first))
	i := uint32(first - b.base)
	l.unready(b, i, 1)
	r := run{b, i, i}
	q.books.leave(ExitDeadLettered, r)
	dl.markDeadLettering(r, deadletter.MaxLen)
	return r
}

// holdRefused makes refused messages of p wait with the other dead letters, if the routes are not
// current or earlier ones wait.
func (dl *deadLetters) holdRefused(p *Publication, letters []DeadLetter) bool {
	if len(dl.drops) == 0 && dl.routesCurrent() {
		return false
	}
	var batch *Batch
	if p.SenderRetains { // their source keeps them until stored
		batch = p.Batch
	}
	for _, letter := range letters {
		r := dl.keepRefused(letter, batch)
		dl.drops = addDrop(dl.drops, deadletter.MaxLen, r)
		dl.q.pager.pageOut(r.blk)
	}
	return true
}

// waitRefused records how many deferred targets each refused message has. The queue does not wait
// for their other targets.
func (dl *deadLetters) waitRefused(l *DeadLetterBatch) {
	for i, n := range l.later {
		if n > 0 {
			l.at[i].blk.owe(l.at[i].lo, n-1)
			dl.q.pager.pageOut(l.at[i].blk)
		}
	}
}

// owe records that record i needs n more answers.
func (b *memBlock) owe(i, n uint32) {
	if n == 0 {
		return
	}
	if b.owed == nil {
		b.owed = make(map[uint32]uint32)
	}
	b.owed[i] += n
}

// serveSenders sends waiting dead letters as far as the limits allow.
func (dl *deadLetters) serveSenders() {
	q := dl.q
	for _, s := range dl.senders {
		for !s.held() && q.may(sendDeferred) && s.room(0, 0) && dl.hasSpace(s) {
			l := dl.pack(s, s.room)
			if l == nil {
				break // the end of the load wakes the runner
			}
			dl.send(s, l)
		}
		if s.inFlight == 0 && len(s.waiting) == 0 {
			delete(dl.senders, s.to)
		}
	}
	if len(dl.senders) == 0 {
		q.consumers.checkUnused()
	}
}

// sendRest is called when the queue is deleted. It sends the dead letters that are in memory and
// have an available target. The others are lost.
func (dl *deadLetters) sendRest() {
	q := dl.q
	for _, s := range dl.senders {
		for !s.held() {
			l := dl.pack(s, func(int, int) bool { return true })
			if l == nil {
				break
			}
			dl.send(s, l) // ordered after batches that wait for the log
		}
	}
	if n := dl.waiting(); n > 0 {
		q.opts.Logger.Warn("dead letters that waited for their targets are deleted with their queue", "queue", q.opts.Name, "messages", n)
	}
}

// room reports whether another message may join a batch of n messages and the given size.
func (s *sender) room(n, bytes int) bool {
	return s.inFlight+n < maxLetters && s.bytes+bytes < maxLetterBytes && (s.window == 0 || s.inFlight+n < s.window)
}

// held reports whether sending is suspended.
func (s *sender) held() bool { return s.away || s.full || s.retry.waits }

// waiting returns how many messages wait to be sent.
func (dl *deadLetters) waiting() int { return max(dl.count-dl.inFlight, 0) }

// shown returns Status.DeadLetters.
func (dl *deadLetters) shown() int {
	if dl.q.set.AtLeastOnce {
		return dl.count
	}
	return dl.waiting()
}

// idle reports whether b holds only waiting dead letters while some cannot be sent.
func (dl *deadLetters) idle(b *memBlock) bool {
	return b.live() == 0 && b.leaving == 0 && dl.stuck()
}

// pending reports whether dead letters remain to be routed or sent.
func (dl *deadLetters) pending() bool { return len(dl.senders)+len(dl.drops)+len(dl.unrouted) > 0 }

// pack removes the next batch from s.waiting: consecutive numbers with one reason that fit and are
// in memory. It returns nil if nothing waits or the first message must be loaded.
func (dl *deadLetters) pack(s *sender, room func(n, bytes int) bool) *DeadLetterBatch {
	q := dl.q
	fits := func(n, bytes int) bool { return n < parcelLetters && bytes < parcelBytes && room(n, bytes) }
	l := &DeadLetterBatch{To: s.to, queue: q}
	var sent []letterRange
	var next uint64 // the number after the batch
	bytes := 0
	for len(s.waiting) > 0 && (len(sent) == 0 || s.waiting[0].reason == l.Reason && s.waiting[0].number == next) && fits(len(l.Records), bytes) {
		w := &s.waiting[0]
		sub := q.backlog.of(w.First)
		b := sub.idx.at(sub.idx.find(w.First)) // a block with dead letters stays in the index
		if !b.resident() {
			if len(sent) == 0 && !sub.loading {
				sub.startLoad(b, 1)
			}
			break
		}
		l.Reason = w.reason
		r := *w
		pos := b.position(uint32(w.First - b.base))
		for w.First <= w.Last && w.First < b.end() && fits(len(l.Records), bytes) {
			letter := b.letter(uint32(w.First-b.base), pos, w.reason)
			l.Records = append(l.Records, letter)
			bytes += len(letter.Record) + len(letter.Tail)
			pos += block.RecordLen(b.buf[pos:])
			w.First++
			w.number++
		}
		r.Last, next = w.First-1, w.number
		if sent = append(sent, r); w.First > w.Last {
			s.waiting = s.waiting[1:]
		}
	}
	if len(sent) == 0 {
		return nil
	}
	n, first := len(l.Records), sent[0].number
	s.open = append(s.open, first)
	l.origin = Origin{Queue: q.opts.ID, Run: s.run, First: first, Open: s.open[0], Keeps: q.set.AtLeastOnce}
	if q.opts.Replicated {
		if s.sent == nil {
			s.sent = make(map[uint64][]letterRange)
		}
		s.sent[first] = sent
		if s.next > 0 && first > s.next { // an earlier leader received the answers in between
			l.origin.Missing = first - s.next
		}
		s.next, s.through = next, max(s.through, next-1)
	}
	s.inFlight += n
	s.bytes += bytes
	s.allowance = max(s.allowance-bytes, 0)
	dl.inFlight += n
	answer := func(o letterOutcome, refused ...uint64) {
		q.post(&item{fn: func() {
			dl.inFlight -= n
			s.inFlight -= n
			s.bytes -= bytes
			s.open = slices.DeleteFunc(s.open, func(number uint64) bool { return number == first })
			delete(s.sent, first)
			dl.answered(s, sent, o, refused)
			dl.signalDrained()
		}})
	}
	l.Done = func() { answer(lettersSafe) }
	l.Refused = func(indexes []uint64) { answer(lettersRefused, indexes...) }
	l.Gone = func() { answer(lettersTargetGone) }
	l.Failed = func(lost bool) {
		if lost {
			answer(lettersLost)
		} else if !planted.On(planted.ForgetRefusals) {
			answer(lettersUnstored)
		}
	}
	return l
}

type letterOutcome uint8

const (
	lettersSafe letterOutcome = iota
	lettersLost
	lettersUnstored   // the target does not repeat its write, and may get them twice
	lettersRefused    // some of them
	lettersTargetGone // the target is gone
	lettersPurged     // any failure after a purge
)

// answered handles the outcome of a batch. refused holds the indexes that the target refused.
func (dl *deadLetters) answered(s *sender, sent []letterRange, o letterOutcome, refused []uint64) {
	q := dl.q
	if q.life.ended() {
		return
	}
	if s.purged && o != lettersSafe {
		o = lettersPurged
	}
	switch s.purged = s.purged && s.inFlight > 0; o {
	case lettersPurged:
		for _, r := range sent {
			dl.abandon(r.Range, undoable)
		}
	case lettersSafe:
		for _, r := range sent {
			q.backlog.of(r.First).eachBlock(r.Range, dl.arrived)
		}
		if s.window *= 2; s.window >= parcelLetters {
			s.window = 0
		}
		s.retry.helped()
	case lettersLost:
		s.away = true
		s.back = append(s.back, sent...)
	case lettersUnstored:
		s.full = true
		s.back = append(s.back, sent...)
	case lettersRefused:
		dl.refused(s, sent, refused)
	case lettersTargetGone:
		dl.targetGone(s, sent)
	}
	if !s.away && !s.full || s.inFlight > 0 {
		return
	}
	if s.full {
		s.restart(append(s.back, s.waiting...))
		s.full, s.back, s.window = false, nil, 1
		dl.tryLater(&s.retry, s.to, 0, nil)
	}
	if !s.away {
		return
	}
	slices.SortFunc(s.back, byNumber)
	s.waiting, s.back = append(s.back, s.waiting...), nil
	again := func() { q.post(&item{fn: func() { s.away = false }}) }
	if q.opts.Router.WhenReachable == nil {
		time.AfterFunc(retryDelay, again)
		return
	}
	q.opts.Router.WhenReachable(s.to, again)
}
