package queue

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/internal/tasks"
)

// With Settings.AtLeastOnce a queue keeps the dead letters that their target refuses or that match
// no queue. They stay in its blocks and count for its limits. Router.WhenChanged triggers the
// retries.
//
// After a refusal the target is sent one message, and twice as many after each success. So a target
// that stays full costs little, however many messages wait. Origin.Keeps preserves the order when a
// target gains room, and DeadLetterBatch.Unrouted when a route appears.

const (
	firstRetry, lastRetry = 100 * time.Millisecond, 2 * time.Second
	// retryEach extends the backoff for each dead letter, because a retry routes them all again.
	retryEach = 20 * time.Microsecond
	// maxLoggedRanges bounds the ranges that a replicated queue logs for a full target.
	maxLoggedRanges = 1000
	// maxSamples bounds deadLetters.samples.
	maxSamples = 32
)

// backoff schedules the retries of undeliverable dead letters.
type backoff struct {
	waits bool
	turn  uint64 // identifies the wait, so that a cancelled one cannot end a later one
	pause tasks.Backoff
	seen  any // see Router.WhenChanged
}

// tryLater starts a wait for the queue to, or for new routes if to is 0. At its end the runner
// calls retry, which may be nil.
func (dl *deadLetters) tryLater(a *backoff, to uint64, extra time.Duration, retry func()) {
	q := dl.q
	a.waits = true
	a.turn++
	a.pause.First, a.pause.Last = firstRetry, lastRetry
	turn, pause := a.turn, a.pause.Next()+extra
	again := func(seen any) {
		q.post(&item{fn: func() {
			if a.turn != turn {
				return
			}
			if a.waits, a.seen = false, seen; retry != nil {
				retry()
			}
		}})
	}
	if q.opts.Router.WhenChanged == nil {
		time.AfterFunc(pause, func() { again(nil) })
		return
	}
	q.opts.Router.WhenChanged(to, a.seen, pause, again)
}

// tryNow ends all backoffs after a change of settings.
func (dl *deadLetters) tryNow() {
	dl.rerouting.cut()
	dl.reroute()
	for _, s := range dl.senders {
		s.retry.cut()
	}
}

func (a *backoff) cut() { *a = backoff{turn: a.turn + 1} }

// helped resets the backoff after progress. It also forgets seen, because the target may show the
// same state when it next has room.
func (a *backoff) helped() { a.pause, a.seen = tasks.Backoff{}, nil }

// KeepUnrouted reports that Records[i] matches no queue under routes. It returns true if the queue
// keeps the record and will pass it to Router.DeadLetter again. Call it only during
// Router.DeadLetter and before Done.
func (l *DeadLetterBatch) KeepUnrouted(i int, routes any) bool {
	if !l.mayStay() {
		return false
	}
	if l.later == nil {
		l.later = make([]uint32, len(l.Records))
	}
	l.later[i]++
	dl := &l.queue.deadLetters
	if len(dl.unrouted) == 0 {
		dl.routes = routes
	}
	dl.unrouted = addDrop(dl.unrouted, l.Reason, l.at[i])
	dl.sample(l.Records[i], l.Reason)
	if !dl.rerouting.waits {
		dl.tryLater(&dl.rerouting, 0, time.Duration(dl.count)*retryEach, dl.reroute)
	}
	return true
}

// mayStay reports whether the queue keeps unroutable records of l.
func (l *DeadLetterBatch) mayStay() bool {
	return l.queue != nil && !l.refused && l.To == 0 && l.queue.set.AtLeastOnce
}

// Sample is an unroutable dead letter without its body.
type Sample struct {
	DeadLetter
	Reason deadletter.Reason
	key    string
}

// Unrouted describes the dead letters that wait for a route, so that the caller can keep l from
// overtaking them with KeepUnrouted. samples holds the first one for each of up to maxSamples
// routing keys. If any has a route by now, all of l must wait. routes is what the oldest one failed
// to match. A record that also matches nothing under routes must wait. Call it only during
// Router.DeadLetter and before Done.
func (l *DeadLetterBatch) Unrouted() (samples []Sample, routes any) {
	if !l.mayStay() {
		return nil, nil
	}
	return l.queue.deadLetters.samples, l.queue.deadLetters.routes
}

// sample remembers an unroutable dead letter if it is the first with its routing key.
func (dl *deadLetters) sample(letter DeadLetter, reason deadletter.Reason) {
	if len(dl.samples) == maxSamples {
		return
	}
	var rec block.Record
	_, err := block.Parse(letter.Record, letter.Tail, &rec)
	if err != nil || slices.ContainsFunc(dl.samples, func(s Sample) bool { return s.key == string(rec.RoutingKey) }) {
		return
	}
	rec.Body = nil
	dl.samples = append(dl.samples, Sample{DeadLetter{Record: block.AppendRecord(nil, &rec)}, reason, string(rec.RoutingKey)})
}

// addDrop appends runs to drops, and extends the last drop if it can.
func addDrop(drops []*drop, reason deadletter.Reason, runs ...run) []*drop {
	if n := len(drops); n == 0 || drops[n-1].look != nil || drops[n-1].reason != reason {
		drops = append(drops, &drop{reason: reason})
	}
	drops[len(drops)-1].add(runs)
	return drops
}

// reroute schedules the unroutable dead letters for routing, ahead of newer ones.
func (dl *deadLetters) reroute() {
	dl.drops = append(dl.unrouted, dl.drops...)
	dl.unrouted, dl.samples, dl.routes = nil, nil, nil
}

// arrived notes that a target has accepted the records [lo, hi] of b.
func (dl *deadLetters) arrived(b *memBlock, lo, hi uint32) {
	if len(b.owed) > 0 {
		b.taken.setRange(lo, hi, b.count)
	}
	dl.safe(b, lo, hi)
}

// refused handles a batch of which the target refused the records with these indexes.
func (dl *deadLetters) refused(s *sender, sent []letterRange, indexes []uint64) {
	first, i, all := sent[0].number, 0, 0
	for _, r := range sent {
		dl.q.backlog.of(r.First).eachBlock(r.Range, func(b *memBlock, lo, hi uint32) {
			for at := lo; at <= hi; at++ {
				offset := b.base + uint64(at)
				number := r.number + offset - r.First
				all++
				if i < len(indexes) && first+indexes[i] == number {
					i++
					if dl.q.set.AtLeastOnce {
						s.back = append(s.back, letterRange{Range{offset, offset}, r.reason, number})
						continue
					}
					dl.orphan(run{b, at, at}, KeptReason(r.reason))
				}
				dl.arrived(b, at, at)
			}
		})
	}
	if !dl.q.set.AtLeastOnce {
		return
	}
	if s.full = true; len(indexes) < all {
		s.retry.helped()
	}
}

// restart renumbers list in a new run and makes it s.waiting. The target would repeat its refusals
// for the old numbers.
func (s *sender) restart(list []letterRange) {
	slices.SortFunc(list, byNumber)
	s.run, s.waiting, s.last, s.through, s.next = rand.Uint64()|1, nil, 0, 0, 0
	for _, r := range list {
		r.number = s.last + 1
		s.last += r.Last - r.First + 1
		if n := len(s.waiting); n > 0 && s.waiting[n-1].continues(r.First, r.reason, r.number) {
			s.waiting[n-1].Last = r.Last
		} else {
			s.waiting = append(s.waiting, r)
		}
		if len(s.waiting) <= maxLoggedRanges {
			s.through = s.last // logged, so that the next leader resumes them
		}
	}
}

// targetGone handles the deletion of the target of s. With AtLeastOnce, the dead letters that have
// no other target are routed again.
func (dl *deadLetters) targetGone(s *sender, sent []letterRange) {
	list := slices.Concat(sent, s.back, s.waiting)
	s.back, s.waiting = nil, nil
	slices.SortFunc(list, byNumber)
	for _, r := range list {
		dl.q.backlog.of(r.First).eachBlock(r.Range, func(b *memBlock, lo, hi uint32) {
			if !dl.q.set.AtLeastOnce {
				dl.q.books.stranded(run{b, lo, hi})
				dl.orphan(run{b, lo, hi}, KeptReason(r.reason))
				dl.safe(b, lo, hi)
				return
			}
			for i := lo; i <= hi; i++ {
				if b.owed[i] > 0 || b.taken.has(i) {
					dl.safe(b, i, i)
				} else {
					dl.drops = addDrop(dl.drops, r.reason, run{b, i, i})
				}
			}
		})
	}
}

// stuck reports whether dead letters wait for an unreachable node, a full queue or disk, or a route.
func (dl *deadLetters) stuck() bool {
	for _, s := range dl.senders {
		if s.away || s.retry.waits || s.cramped {
			return true
		}
	}
	barred := !dl.q.may(trustRoutes) || dl.outdated || dl.q.life.rests()
	return len(dl.unrouted) > 0 || (barred && dl.count > 0)
}

// purge implements Settings.PurgesLetters, and returns how many dead letters it has removed. Those
// in flight may still arrive, but are not sent again.
func (dl *deadLetters) purge(mode purgeMode) int {
	if set := &dl.q.set; !set.PurgesLetters || !set.AtLeastOnce {
		return 0
	}
	before := dl.count
	dl.tryNow()
	for _, d := range dl.drops {
		for _, r := range d.ranges {
			dl.abandon(r, mode)
		}
		d.ranges = nil
	}
	for _, s := range dl.senders {
		for _, r := range slices.Concat(s.back, s.waiting) {
			dl.abandon(r.Range, mode)
		}
		// The numbers have a gap now, so later dead letters need a new run.
		if s.back, s.waiting = nil, nil; s.inFlight > 0 {
			s.full, s.purged = true, true
		} else {
			s.restart(nil)
		}
	}
	dl.q.books.rebook(ExitPurged, uint64(before-dl.count), nil)
	return before - dl.count
}

// abandon gives up one target of purged dead letters.
func (dl *deadLetters) abandon(r Range, mode purgeMode) {
	if dl.q.fates.observed() {
		dl.q.opts.Observer.Left(FatePurged, r)
	}
	dl.q.backlog.of(r.First).eachBlock(r, func(b *memBlock, lo, hi uint32) {
		if mode == undoable {
			dl.orphan(run{b, lo, hi}, KeptPurged)
		}
		dl.waive(b, lo, hi)
	})
}
