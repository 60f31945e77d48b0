package queue

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
)

// A queue sends the messages that it gives up for queues of other nodes itself, however many there are and however long such a node is away.
// They stay in the queue's blocks, which are written out to free memory like any others, until the other queue has them. Some are on
// their way at a time; the rest waits as ranges of offsets.
//
// The order stays: when the target cannot be reached, nothing more is sent before everything that was on its way has come back, and that goes
// first then.

const (
	// maxLetters and maxLetterBytes bound what is on its way to one queue. A single message may be larger.
	maxLetters     = 1000
	maxLetterBytes = 1 << 20
	// parcelLetters and parcelBytes bound what goes together. It is one block for the target, mostly, though death makes messages longer: what
	// was taken already of a parcel whose link is lost comes again.
	parcelLetters = 100
	parcelBytes   = block.TargetLen / 2
)

// sender is the messages that were given up for one queue of another node.
type sender struct {
	to      uint64
	run     uint64        // names the numbers, see Origin
	waiting []letterRange // by number
	last    uint64        // number of the last one that has come
	open    []uint64      // first numbers of what was sent and not answered, in order
	onWay   int           // messages that were sent and not answered
	bytes   int           // theirs
	// away says that the target could not be reached: nothing is sent for the time being. back is what did not arrive.
	away bool
	back []letterRange
	// full says that the target has refused letters, which are in back, too: all that is on its way has to be answered, and then the rest waits for retry.
	// Up to window letters go at a time after that, 0 for as many as may.
	full   bool
	retry  attempt
	window int

	// Of a replicated queue, see line.go: what was sent and not answered, by its first number, the highest number that was ever sent, and the one
	// behind the last that was sent.
	sent          map[uint64][]letterRange
	through, next uint64
}

// letterRange is messages that were given up one after the other for the same reason.
type letterRange struct {
	Range
	reason deadletter.Reason
	number uint64 // of the first, counted by the sender
}

// continues reports whether the message at offset with that number follows those of r.
func (r *letterRange) continues(offset uint64, reason deadletter.Reason, number uint64) bool {
	return r.Last+1 == offset && r.reason == reason && r.number+(r.Last-r.First)+1 == number
}

// SendLater says that Records[i] is for a queue that another node leads: DeadLetter will be called for it again, with To set, when it may go
// there. It returns false if the caller has to see to that, because the queue does not have the message. It must only be called while
// Options.DeadLetter runs, and before Done.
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
		l.at[i] = l.queue.letters.keepRefused(l.Records[i], l.batch)
	}
	l.later[i]++
	l.queue.letters.sendLater(to, l.Reason, l.at[i])
	return true
}

// InLine reports whether letters that were given up before are in line for a queue, or on their way there. It must only be called while
// Options.DeadLetter runs, and before Done.
func (l *DeadLetterBatch) InLine(to uint64) bool {
	return l.queue != nil && l.queue.letters.senders[to] != nil
}

// Apart reports whether letters cannot move in one transaction, because the queue shares its log with no other queue, or may have to keep them. All
// are to be put in line.
func (l *DeadLetterBatch) Apart() bool {
	return l.queue != nil && (l.queue.opts.Replicated || l.queue.set.AtLeastOnce)
}

// Origin returns which letters of the queue a Publication has that begins with Records[i], and goes on with those behind it; nil if they are to be
// routed. So many before it are damaged and not sent.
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

// sendLater puts a message, which was given up, in line for the queue with the id to.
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

// keepRefused puts a message that the queue has refused into its blocks, where it waits to be sent to other nodes like those that were given up.
// If a publisher waits for batch that is counted down once the message is stored; otherwise it is void after a restart, since the publisher was
// told that it was refused.
func (dl *deadLetters) keepRefused(letter DeadLetter, batch *Batch) run {
	q := dl.q
	p := &Publication{Batch: batch}
	var rec block.Record
	if _, err := block.Parse(letter.Record, letter.Tail, &rec); err != nil {
		q.fault("a refused message is damaged", err)
	}
	if batch != nil {
		batch.Add()
	} else {
		rec.Flags &^= block.Persistent // its properties say how the target is to keep it
	}
	rec.Deadline = 0
	p.Block.Append(&rec)
	l := q.backlog.subqueues[min(int(rec.Priority), len(q.backlog.subqueues)-1)]
	first := l.next
	q.append(l, p)
	b := l.idx.at(l.idx.find(first))
	i := uint32(first - b.base)
	l.unready(b, i, 1)
	r := run{b, i, i}
	dl.markDeadLettering(r, deadletter.MaxLen)
	return r
}

// waitRefused notes for how many other nodes refused messages are in line. The queue has nothing to do with what else becomes of them.
func (dl *deadLetters) waitRefused(l *DeadLetterBatch) {
	for i, n := range l.later {
		if n > 0 {
			l.at[i].blk.owe(l.at[i].lo, n-1)
			dl.q.pager.pageOut(l.at[i].blk)
		}
	}
}

// owe notes that n queues are to get record i beside the one that every record in deadLettering is for.
func (b *memBlock) owe(i, n uint32) {
	if n == 0 {
		return
	}
	if b.owed == nil {
		b.owed = make(map[uint32]uint32)
	}
	b.owed[i] = n
}

// serveSenders sends what may go and is in memory.
func (dl *deadLetters) serveSenders() {
	q := dl.q
	for _, s := range dl.senders {
		for !s.held() && !dl.draining && !dl.stale && s.room(0, 0) {
			l := dl.pack(s, s.room)
			if l == nil {
				break // its arrival in memory wakes the runner
			}
			dl.send(s, l)
		}
		if s.onWay == 0 && len(s.waiting) == 0 {
			delete(dl.senders, s.to)
		}
	}
	if len(dl.senders) == 0 {
		q.consumers.checkUnused()
	}
}

// sendRest sends what can be sent at once, as the queue is deleted. The other dead letters go with it.
func (dl *deadLetters) sendRest() {
	q := dl.q
	for _, s := range dl.senders {
		for !s.held() {
			l := dl.pack(s, func(int, int) bool { return true })
			if l == nil {
				break
			}
			dl.send(s, l) // behind those that wait for the log
		}
	}
	if n := dl.waiting(); n > 0 {
		q.opts.Logger.Warn("dead letters that waited for their targets are deleted with their queue", "queue", q.opts.Name, "messages", n)
	}
}

// room reports whether one more message may go when n of so many bytes are about to.
func (s *sender) room(n, bytes int) bool {
	return s.onWay+n < maxLetters && s.bytes+bytes < maxLetterBytes && (s.window == 0 || s.onWay+n < s.window)
}

// held reports whether nothing is sent for the time being.
func (s *sender) held() bool { return s.away || s.full || s.retry.waits }

// waiting returns how many messages wait to be sent.
func (dl *deadLetters) waiting() int { return max(dl.count-dl.onWay, 0) }

// shown returns how many dead letters the queue says it has: those that it has to keep whatever becomes of them, or those that wait.
func (dl *deadLetters) shown() int {
	if dl.q.set.AtLeastOnce {
		return dl.count
	}
	return dl.waiting()
}

// idle reports whether all of b waits, and nothing can go for now.
func (dl *deadLetters) idle(b *memBlock) bool {
	return b.live() == 0 && b.leaving == 0 && dl.stuck()
}

// leave reports whether dead letters are still to leave the queue.
func (dl *deadLetters) leave() bool { return len(dl.senders)+len(dl.drops)+len(dl.unrouted) > 0 }

// pack takes messages out of line that go on their way together: as long as there is room, with one reason, as far as they are in memory.
// It returns nil if there is none, or if the first one must be loaded.
func (dl *deadLetters) pack(s *sender, room func(n, bytes int) bool) *DeadLetterBatch {
	q := dl.q
	fits := func(n, bytes int) bool { return n < parcelLetters && bytes < parcelBytes && room(n, bytes) }
	l := &DeadLetterBatch{To: s.to, queue: q}
	var sent []letterRange
	var next uint64 // number behind those that are packed
	bytes := 0
	for len(s.waiting) > 0 && (len(sent) == 0 || s.waiting[0].reason == l.Reason && s.waiting[0].number == next) && fits(len(l.Records), bytes) {
		w := &s.waiting[0]
		sub := q.backlog.of(w.First)
		b := sub.idx.at(sub.idx.find(w.First)) // it stays as long as it holds something that was given up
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
			letter := b.letter(pos)
			l.Records = append(l.Records, letter)
			bytes += len(letter.Record) + len(letter.Tail)
			pos += len(letter.Record)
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
		if s.next > 0 && first > s.next { // an earlier leader has had the answers for those between
			l.origin.Missing = first - s.next
		}
		s.next, s.through = next, max(s.through, next-1)
	}
	s.onWay += n
	s.bytes += bytes
	dl.onWay += n
	answer := func(o letterOutcome, refused ...uint64) {
		q.post(&item{fn: func() {
			dl.onWay -= n
			s.onWay -= n
			s.bytes -= bytes
			s.open = slices.DeleteFunc(s.open, func(number uint64) bool { return number == first })
			delete(s.sent, first)
			dl.answered(s, sent, o, refused)
			dl.signalDrained()
		}})
	}
	l.Done = func() { answer(lettersSafe) }
	l.Refused = func(indexes []uint64) { answer(lettersRefused, indexes...) }
	l.Gone = func() { answer(lettersAstray) }
	l.Failed = func(lost bool) {
		if lost {
			answer(lettersLost)
		} else {
			answer(lettersUnkept)
		}
	}
	return l
}

type letterOutcome uint8

const (
	lettersSafe letterOutcome = iota
	lettersLost
	lettersUnkept  // the target may have them, but not for good
	lettersRefused // some of them
	lettersAstray  // the target is gone
)

// answered notes what has become of messages that were sent. refused are the indexes of those that the target has not taken.
func (dl *deadLetters) answered(s *sender, sent []letterRange, o letterOutcome, refused []uint64) {
	q := dl.q
	if q.over() {
		return
	}
	switch o {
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
	case lettersRefused:
		dl.refused(s, sent, refused)
	case lettersAstray:
		dl.targetGone(s, sent)
	}
	if !s.away && !s.full || s.onWay > 0 {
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
	slices.SortFunc(s.back, func(a, b letterRange) int { return cmp.Compare(a.number, b.number) })
	s.waiting, s.back = append(s.back, s.waiting...), nil
	again := func() { q.post(&item{fn: func() { s.away = false }}) }
	if q.opts.WhenReachable == nil {
		time.AfterFunc(retryDelay, again)
		return
	}
	q.opts.WhenReachable(s.to, again)
}
