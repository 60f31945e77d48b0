package queue

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
)

// With Settings.AtLeastOnce a queue keeps the dead letters that their target refuses, and those for which there is no queue. They wait in its
// blocks, like those for nodes that are down, and count for its limits. They are tried again when that may help, see Options.WhenChanged.
//
// A target that has refused something gets one letter then, and twice as many each time that it has taken all. So one that stays full costs next
// to nothing, however many wait for it. For their order see Origin.Keeps for a target that gets room while letters are on their way,
// and DeadLetterBatch.Unrouted for a route that comes between two letters.

const (
	// firstRetry is the pause before dead letters are tried again. Each attempt that helps none of them doubles it, up to lastRetry.
	firstRetry = 100 * time.Millisecond
	lastRetry  = 2 * time.Second
	// retryEach is how much longer the pause is for each letter that has found no queue: all of them are routed then.
	retryEach = 20 * time.Microsecond
	// maxLineRanges bounds what the log of a replicated queue knows of letters that wait for a full queue.
	maxLineRanges = 1000
	// maxSamples bounds the routing keys for which a queue remembers a letter that has found no queue.
	maxSamples = 32
)

// attempt says when dead letters that could not go are tried again.
type attempt struct {
	waits bool
	turn  uint64        // of the wait: one that was cut short must not end a later one
	pause time.Duration // the last one, 0 if letters have gone since
	seen  any           // see Options.WhenChanged
}

// tryLater has a wait until it makes sense to send letters to the queue with the id to again, or to route them if that is 0. Then it calls retry,
// which may be nil.
func (dl *deadLetters) tryLater(a *attempt, to uint64, extra time.Duration, retry func()) {
	q := dl.q
	a.waits = true
	a.turn++
	a.pause = min(max(2*a.pause, firstRetry), lastRetry)
	turn := a.turn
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
	if q.opts.WhenChanged == nil {
		time.AfterFunc(a.pause+extra, func() { again(nil) })
		return
	}
	q.opts.WhenChanged(to, a.seen, a.pause+extra, again)
}

// tryNow ends all waits: the queue has other settings.
func (dl *deadLetters) tryNow() {
	dl.rerouting.cut()
	dl.reroute()
	for _, s := range dl.senders {
		s.retry.cut()
	}
}

func (a *attempt) cut() { *a = attempt{turn: a.turn + 1} }

// helped notes that letters have gone. So what was seen before says nothing any more: the target may look the same when it has room again.
func (a *attempt) helped() { a.pause, a.seen = 0, nil }

// KeepUnrouted says that there is no queue for Records[i] by these routes. It returns true if the letter stays until there may be one: then DeadLetter will be
// called for it again. It must only be called while Options.DeadLetter runs, and before Done.
func (l *DeadLetterBatch) KeepUnrouted(i int, routes any) bool {
	if !l.mayStay() {
		return false
	}
	if l.later == nil {
		l.later = make([]uint32, len(l.Records))
	}
	l.later[i]++
	dl := &l.queue.letters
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

// mayStay reports whether l is to be routed, and its queue keeps what finds no queue.
func (l *DeadLetterBatch) mayStay() bool {
	return l.queue != nil && !l.refused && l.To == 0 && l.queue.set.AtLeastOnce
}

// Sample is a letter that has found no queue, without its body.
type Sample struct {
	DeadLetter
	Reason deadletter.Reason
	key    string
}

// Unrouted tells of the letters that wait for a route, so that those of l can wait behind them, with KeepUnrouted. samples are the first one for each of
// maxSamples routing keys: if one of them has a route by now, all of l has to wait. routes are those by which the first one has found no queue: a letter
// that finds none by them has to wait, as others like it may. It must only be called while Options.DeadLetter runs, and before Done.
func (l *DeadLetterBatch) Unrouted() (samples []Sample, routes any) {
	if !l.mayStay() {
		return nil, nil
	}
	return l.queue.letters.samples, l.queue.letters.routes
}

// sample remembers a letter that has found no queue, if it is the first with its routing key.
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

// addDrop adds runs to what is given up last.
func addDrop(drops []*drop, reason deadletter.Reason, runs ...run) []*drop {
	if n := len(drops); n == 0 || drops[n-1].look != nil || drops[n-1].reason != reason {
		drops = append(drops, &drop{reason: reason})
	}
	drops[len(drops)-1].add(runs)
	return drops
}

// reroute has what found no queue routed again, before all that was given up since.
func (dl *deadLetters) reroute() {
	dl.drops = append(dl.unrouted, dl.drops...)
	dl.unrouted, dl.samples, dl.routes = nil, nil, nil
}

// arrived notes that a queue has the records [lo, hi] of b.
func (dl *deadLetters) arrived(b *memBlock, lo, hi uint32) {
	if len(b.owed) > 0 && dl.q.set.AtLeastOnce {
		b.taken.setRange(lo, hi, b.count)
	}
	dl.safe(b, lo, hi)
}

// refused notes that the target of s has taken what was sent, but for the letters with these indexes.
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

// restart puts all letters of s in line again, with new numbers: its target has had those of before, and remembers what it has refused.
func (s *sender) restart(list []letterRange) {
	slices.SortFunc(list, func(a, b letterRange) int { return cmp.Compare(a.number, b.number) })
	s.run, s.waiting, s.last, s.through, s.next = rand.Uint64()|1, nil, 0, 0, 0
	for _, r := range list {
		r.number = s.last + 1
		s.last += r.Last - r.First + 1
		if n := len(s.waiting); n > 0 && s.waiting[n-1].continues(r.First, r.reason, r.number) {
			s.waiting[n-1].Last = r.Last
		} else {
			s.waiting = append(s.waiting, r)
		}
		if len(s.waiting) <= maxLineRanges {
			s.through = s.last // the next leader goes on with them
		}
	}
}

// targetGone notes that the target of s is gone. Of what was sent, and all that is in line, is routed again what no other queue has, or is to get.
func (dl *deadLetters) targetGone(s *sender, sent []letterRange) {
	list := slices.Concat(sent, s.back, s.waiting)
	s.back, s.waiting = nil, nil
	slices.SortFunc(list, func(a, b letterRange) int { return cmp.Compare(a.number, b.number) })
	for _, r := range list {
		dl.q.backlog.of(r.First).eachBlock(r.Range, func(b *memBlock, lo, hi uint32) {
			if !dl.q.set.AtLeastOnce {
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

// stuck reports whether messages wait for nodes that cannot be reached, for room in a queue, or for a queue.
func (dl *deadLetters) stuck() bool {
	for _, s := range dl.senders {
		if s.away || s.retry.waits {
			return true
		}
	}
	return len(dl.unrouted) > 0 || dl.stale && dl.count > 0
}
