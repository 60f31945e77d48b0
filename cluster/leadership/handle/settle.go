package handle

import (
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
)

// settled holds the settlements that the queue has not confirmed yet, to resend them to the next
// leader. Queue.mu guards it.
type settled struct {
	list     []settlement
	last     uint64 // number of the latest settlement
	asked    uint64 // settlement whose confirmation is pending, or 0
	at       time.Time
	inFlight int // unanswered requests for confirmation
}

// settlement is one unconfirmed settlement, or several merged ones. Those that need no confirmation
// also wait in this form while there is no usable leader.
type settlement struct {
	number  uint64
	outcome queue.Outcome
	ranges  []queue.Range
	by      *consumer   // holder under the current leader; nil if the deliveries were claimed
	done    func()      // see queue.Settlement
	failed  func(error) // see queue.Settlement
	since   time.Time   // when it was made; set only with done
	recount
}

// isFinal reports whether o removes messages from the queue. A new leader must learn of such an
// outcome, or it would deliver them again.
func isFinal(o queue.Outcome) bool { return o == queue.Ack || o == queue.Drop }

// mustKeep reports whether a settlement is kept until the leader confirms it. For a classic queue
// that includes requeues: its next leader treats a delivery that was neither claimed nor requeued
// as unseen. It also includes all settlements of a transaction, which must survive a failover.
// Other requeues are kept if they have a recount, but their clients do not wait for the next leader.
func mustKeep(o queue.Outcome, leader engineID, inTx bool) bool {
	return isFinal(o) || leader.classic() || inTx
}

// end answers a settlement that had no effect because of why.
func (s *settlement) end(why error) {
	if s.done == nil {
		return
	}
	if s.failed != nil && !errors.Is(why, queue.ErrGone) {
		s.failed(why)
	}
	s.done()
}

const (
	// askEvery is the minimum interval between requests for confirmation that no client waits for.
	askEvery = 100 * time.Millisecond
	// flowGap is the interval below which such requests are part of a flow, and share a later commit.
	flowGap = time.Second
	// maxJoined is the number of ranges at which a settlement stops merging with later ones.
	maxJoined = 256
)

// add records ranges as settled and returns the settlement's number.
func (s *settled) add(v *queue.Settlement, by *consumer, ranges []queue.Range, again recount) uint64 {
	s.last++
	if n := len(s.list); v.Done == nil && n > 0 && s.list[n-1].canMerge(v.Outcome, by, s.asked) && s.list[n-1].joins(again) {
		l := &s.list[n-1]
		l.number, l.requeues = s.last, append(l.requeues, again.requeues...)
		for _, r := range ranges {
			if k := len(l.ranges); l.ranges[k-1].Last+1 == r.First {
				l.ranges[k-1].Last = r.Last
			} else {
				l.ranges = append(l.ranges, r)
			}
		}
		return s.last
	}
	l := settlement{number: s.last, outcome: v.Outcome, ranges: slices.Clone(ranges), by: by, done: v.Done, failed: v.Failed, recount: again}
	if l.done != nil {
		l.since = time.Now()
	}
	s.list = append(s.list, l)
	return s.last
}

func (s *settlement) canMerge(o queue.Outcome, by *consumer, asked uint64) bool {
	return s.done == nil && s.number > asked && s.outcome == o && s.by == by && len(s.ranges) < maxJoined
}

// renew prepares the list for a new leader and returns it. Requeues are resent too, because they
// count as failed deliveries and may delay a retry. Those without a recount are dropped for messages
// that clients have received again since, which are in held. renew modifies held.
func (s *settled) renew(held *offsets.Set) []settlement {
	s.asked = 0
	for i := range slices.Backward(s.list) {
		l := &s.list[i]
		latest := without(l.ranges, held)
		addAll(held, latest)
		l.by, l.repeated = nil, l.requeues != nil && !l.unsent
		if !isFinal(l.outcome) && !l.repeated {
			l.ranges = latest
		}
	}
	s.list = slices.DeleteFunc(s.list, func(l settlement) bool {
		if len(l.ranges) > 0 {
			return false
		}
		if l.done != nil {
			go l.done()
		}
		return true
	})
	return s.list
}

// takeTo removes and returns the settlements up to and including number.
func (s *settled) takeTo(number uint64) []settlement {
	n := 0
	for n < len(s.list) && s.list[n].number <= number {
		n++
	}
	durable := slices.Clone(s.list[:n])
	clear(s.list[:n])
	if s.list = s.list[n:]; len(s.list) == 0 {
		s.list = nil
	}
	return durable
}

func (s *settled) takeAll() []settlement { return s.takeTo(s.last) }

// oldest returns the time of the oldest settlement that a client waits for, if there is one.
func (s *settled) oldest() (since time.Time, ok bool) {
	i := slices.IndexFunc(s.list, func(l settlement) bool { return l.done != nil })
	if i < 0 {
		return since, false
	}
	return s.list[i].since, true
}

// giveUp returns the settlements that clients have awaited for at least patience, for the caller to
// fail. They stay in the list without callbacks, so the next leader still receives them.
func (s *settled) giveUp(patience time.Duration) (late []settlement) {
	for i := range s.list {
		if l := &s.list[i]; l.done != nil && time.Since(l.since) >= patience {
			late = append(late, *l)
			l.done, l.failed = nil, nil
		}
	}
	return late
}

// takeAwaited removes and returns the settlements that clients wait for.
func (s *settled) takeAwaited() (awaited []settlement) {
	s.list = slices.DeleteFunc(s.list, func(l settlement) bool {
		if l.done == nil {
			return false
		}
		awaited = append(awaited, l)
		return true
	})
	return awaited
}

// Settle implements queue.Handle.
func (q *Queue) Settle(v *queue.Settlement) {
	if e := q.enter(); e != nil {
		if v.Consumer != nil && v.Consumer.At(e) {
			v.Returns = true
			e.Settle(v)
			q.leave()
			return
		}
		q.leave()
	}
	var round queue.Round
	q.order.Lock()
	q.settle(v, &round)
	q.order.Unlock()
	round.Run() // it may publish dead letters through this handle
}

// settle is Settle for deliveries that the handle tracks. order is held. Without a round, nothing runs
// inline.
func (q *Queue) settle(v *queue.Settlement, round *queue.Round) {
	q.mu.Lock()
	if q.phase == phaseYielded {
		q.late = append(q.late, queue.Arrival{Settlement: v})
		q.mu.Unlock()
		return
	}
	c, found := q.take(v)
	again := q.recountOf(v.Outcome, c, found)
	q.attempts.forget(v.Ranges)
	if q.phase.ended() || len(found) == 0 {
		why := q.phase.err()
		q.mu.Unlock()
		if why == nil && len(v.Ranges) > 0 || errors.Is(why, queue.ErrUnavailable) {
			fail(v, queue.ErrUnavailable)
		}
		if v.Done != nil {
			v.Done()
		}
		return
	}
	if count(found) < count(v.Ranges) {
		fail(v, queue.ErrUnavailable)
	}
	h := q.usableLeader()
	var out, ask *queue.Settlement
	switch {
	case h == nil:
		if q.phase == phaseAbandoned && v.Done != nil { // the wait would be unbounded
			defer v.Done()
			fail(v, queue.ErrUnavailable)
			v = &queue.Settlement{Outcome: v.Outcome}
		}
		q.settled.add(v, c, found, again)
		q.watch()
	case mustKeep(v.Outcome, q.engineID, v.Failed != nil):
		number := q.settled.add(v, c, found, again)
		out = c.settlement(h, v.Outcome, found)
		switch {
		case v.Done != nil:
			q.askDurable(out, number)
		case isFinal(v.Outcome) && (q.settled.asked != 0 || time.Since(q.settled.at) < askEvery):
		case !q.engineID.classic():
			out.Lazy = v.Outcome == queue.Ack && time.Since(q.settled.at) < flowGap
			q.askDurable(out, number)
		default:
			ask = q.askTaken(h, number)
		}
	default:
		out = c.settlement(h, v.Outcome, found)
		if out.Done = v.Done; again.requeues == nil {
			break
		}
		number := q.settled.add(&queue.Settlement{Outcome: v.Outcome}, c, found, again)
		if q.settled.asked == 0 && time.Since(q.settled.at) >= askEvery {
			// Not by out: a paused engine lets requeues overtake the acks that number covers too.
			ask = &queue.Settlement{Handle: h, Outcome: queue.Ack, Lazy: true}
			q.askDurable(ask, number)
		}
	}
	q.mu.Unlock()
	if h != nil {
		out.Inline = v.Inline && ask == nil && round != nil
		out.More, out.Round = v.More, round
		h.Settle(out)
	}
	if ask != nil {
		h.Settle(ask)
	}
}

// take removes v's ranges from the unsettled deliveries. It returns their consumer, nil for loose
// deliveries, and the ranges it found. mu is held.
func (q *Queue) take(v *queue.Settlement) (c *consumer, found []queue.Range) {
	if v.Consumer != nil {
		c = q.consumers[v.Consumer]
	}
	if c == nil {
		return nil, q.loose.Remove(v.Ranges)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	found = c.held.Remove(v.Ranges)
	if c.gone && c.held.Len() == 0 {
		q.forget(v.Consumer)
	}
	return c, found
}

// settlement builds the settlement of ranges for h. c is nil for loose deliveries.
func (c *consumer) settlement(h Leader, o queue.Outcome, ranges []queue.Range) *queue.Settlement {
	out := &queue.Settlement{Handle: h, Outcome: o, Ranges: ranges}
	if c != nil {
		if a := c.current.Load(); a != nil {
			out.Consumer = &a.Consumer
		}
	}
	return out
}

// settleAgain returns the settlements to resend to a new leader. An awaited ack or reject fails if
// another consumer now holds the message. It does not fail if the message is gone, because an
// earlier leader may have committed it. A requeue does not fail either, since it is meant to let
// others have the message. A message that has come again may have several settlements, but was
// claimed once, so only the first is sent. mu is held.
func (q *Queue) settleAgain(t *transition) (list []*queue.Settlement) {
	h := t.to
	var none, gone, taken offsets.Set
	fetched := q.loose.All() // by gets that are yet to be settled
	addAll(&none, slices.Concat(t.void, fetched))
	addAll(&taken, slices.Concat(t.taken, fetched))
	keep := q.settled.list[:0]
	for _, s := range q.settled.list {
		set, lost := &none, &taken
		if s.by != nil { // settled during the transition, so no leader has seen it
			gone = offsets.Set{}
			addAll(&gone, s.by.void)
			set, lost = &gone, &gone
		}
		rest := without(s.ranges, set)
		if s.unsent = false; s.repeated {
			rest = nil
		}
		if s.by == nil {
			addAll(&none, rest)
		}
		if s.failed != nil && isFinal(s.outcome) && count(without(s.ranges, lost)) < count(s.ranges) {
			s.failed(queue.ErrUnavailable)
			s.failed = nil
		}
		out := s.by.settlement(h, s.outcome, rest)
		switch {
		case !mustKeep(s.outcome, q.engineID, s.failed != nil):
			if out.Done, s.done = s.done, nil; s.requeues != nil {
				keep = append(keep, s)
			}
		case q.engineID.classic() && s.done != nil:
			if len(rest) == 0 { // the queue has handled it, but may not have stored that yet
				out.Outcome = queue.Drop
			}
			q.askDurable(out, s.number)
			fallthrough
		default:
			keep = append(keep, s)
		}
		if len(rest) > 0 || out.Done != nil {
			list = append(list, out)
		}
	}
	clear(q.settled.list[len(keep):])
	q.settled.list = keep
	switch n := len(keep); {
	case n == 0:
	case q.engineID.classic():
		list = append(list, q.askTaken(h, keep[n-1].number))
	default:
		last := &queue.Settlement{Handle: h, Outcome: queue.Ack}
		q.askDurable(last, keep[n-1].number)
		list = append(list, last)
	}
	return list
}

// without returns the parts of ranges that are not in set.
func without(ranges []queue.Range, set *offsets.Set) (rest []queue.Range) {
	if set.Len() == 0 {
		return ranges
	}
	var all offsets.Set
	addAll(&all, ranges)
	all.Remove(set.All())
	return all.All()
}

func fail(v *queue.Settlement, err error) {
	if v.Failed != nil {
		v.Failed(err)
	}
}

// askDurable makes out request confirmation that the settlements up to number are durable. mu is
// held.
func (q *Queue) askDurable(out *queue.Settlement, number uint64) {
	s := &q.settled
	s.asked, s.at = number, time.Now()
	turn, local, patience := q.turn, q.local.Load() != nil, q.opts.CallTimeout
	if !q.engineID.classic() { // wait as long as refuseLate does without a leader
		patience = q.opts.PublishTimeout
	}
	var failed error
	s.inFlight++
	out.Failed = func(err error) { failed = err }
	out.Done = func() {
		q.noteAnswer()
		if failed == nil || local && !errors.Is(failed, queue.ErrUnavailable) {
			q.durable(turn, number, failed)
			return
		}
		// Allow time for a new leader, which will receive the settlements again. That can take a
		// while when a node is shutting down.
		time.AfterFunc(patience, func() { q.durable(turn, number, queue.ErrUnavailable) })
	}
}

// noteAnswer records the answer to a request for confirmation.
func (q *Queue) noteAnswer() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.settled.inFlight--; q.settled.inFlight == 0 {
		q.change.Wake()
	}
}

// counts reports whether answers from the leader of turn are still valid. mu is held.
func (q *Queue) counts(turn uint64) bool { return q.turn == turn || q.former == turn }

// askTaken returns a request that a classic queue confirm receipt of the settlements up to number.
// Receipt is enough for those that no client awaits: a move preserves them, and a crash is allowed
// to lose them. mu is held.
func (q *Queue) askTaken(h Leader, number uint64) *queue.Settlement {
	s := &q.settled
	s.asked, s.at = number, time.Now()
	turn, failed := q.turn, false
	s.inFlight++
	return &queue.Settlement{Handle: h, Outcome: queue.Ack, Failed: func(error) { failed = true }, Done: func() {
		q.noteAnswer()
		q.mu.Lock()
		defer q.mu.Unlock()
		if !q.counts(turn) || failed {
			return
		}
		if s.asked == number {
			s.asked = 0
		}
		awaited := slices.DeleteFunc(s.takeTo(number), func(l settlement) bool { return l.done == nil })
		s.list = slices.Insert(s.list, 0, awaited...)
	}}
}

// durable answers the settlements up to number. why is nil if they are durable, and otherwise the
// reason why the leader of turn failed.
func (q *Queue) durable(turn, number uint64, why error) {
	q.mu.Lock()
	if !q.counts(turn) { // they are resent to the next leader
		q.mu.Unlock()
		return
	}
	if q.settled.asked == number {
		q.settled.asked = 0
	}
	list := q.settled.takeTo(number)
	q.mu.Unlock()
	for i := range list {
		switch s := &list[i]; {
		case why != nil:
			s.end(why)
		case s.done != nil:
			s.done()
		}
	}
}

// count returns how many offsets there are in ranges.
func count(ranges []queue.Range) (n uint64) {
	for _, r := range ranges {
		n += r.Last - r.First + 1
	}
	return n
}

func addAll(set *offsets.Set, ranges []queue.Range) {
	for _, r := range ranges {
		set.Add(r)
	}
}
