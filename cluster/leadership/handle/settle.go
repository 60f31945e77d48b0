package handle

import (
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
)

// settled is acknowledgements and rejections of which the queue has not said yet that they are durable. The next leader gets them, too. It is
// guarded by Queue.mu.
type settled struct {
	list  []settlement
	last  uint64 // number of the last one
	asked uint64 // the leader was asked to say when that one is durable; 0: it was not
	at    time.Time
	onWay int // such questions without an answer
}

// settlement is one of them, or several that were joined. While the leader is being attached those that put messages back wait here, too.
type settlement struct {
	number  uint64
	outcome queue.Outcome
	ranges  []queue.Range
	by      *consumer   // to whom the present leader has given them; nil if they were claimed, see transition
	done    func()      // see queue.Settlement
	failed  func(error) // see queue.Settlement
	since   time.Time   // if there is done
}

// lasts says whether an outcome must be told to the next leader although this one was told. Otherwise that has the messages ready again anyway.
func lasts(o queue.Outcome) bool { return o == queue.Ack || o == queue.Drop }

// keeps is lasts for the leader of this lineage: the next one of a classic queue takes what nobody has, and was not given back, for unseen.
func keeps(o queue.Outcome, engineID uint64) bool { return lasts(o) || engineID != 0 }

// end answers a settlement that takes no effect for the reason why.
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
	// askEvery is how often the leader is asked at most whether settlements are durable, unless a client wants to know.
	askEvery = 100 * time.Millisecond
	// maxJoined bounds the ranges of a settlement that others are joined to.
	maxJoined = 256
)

// add notes ranges as settled. It returns the number.
func (s *settled) add(v *queue.Settlement, by *consumer, ranges []queue.Range) uint64 {
	s.last++
	if n := len(s.list); v.Done == nil && n > 0 && s.list[n-1].takes(v.Outcome, by, s.asked) {
		l := &s.list[n-1]
		l.number = s.last
		for _, r := range ranges {
			if k := len(l.ranges); l.ranges[k-1].Last+1 == r.First {
				l.ranges[k-1].Last = r.Last
			} else {
				l.ranges = append(l.ranges, r)
			}
		}
		return s.last
	}
	l := settlement{number: s.last, outcome: v.Outcome, ranges: slices.Clone(ranges), by: by, done: v.Done, failed: v.Failed}
	if l.done != nil {
		l.since = time.Now()
	}
	s.list = append(s.list, l)
	return s.last
}

func (s *settlement) takes(o queue.Outcome, by *consumer, asked uint64) bool {
	return s.done == nil && s.number > asked && s.outcome == o && s.by == by && len(s.ranges) < maxJoined
}

// renew makes the list ready for the next leader, and returns it. Messages that clients put back while there was none are told, too: they have
// failed once more, and may have to wait for a retry. Left out are those that clients have got again since. They have held, which is changed.
func (s *settled) renew(held *offsets.Set) []settlement {
	s.asked = 0
	for i := range slices.Backward(s.list) {
		l := &s.list[i]
		latest := without(l.ranges, held)
		for _, r := range latest {
			held.Add(r)
		}
		if l.by = nil; !lasts(l.outcome) {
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

// takeTo takes out those up to number.
func (s *settled) takeTo(number uint64) []settlement {
	n := 0
	for n < len(s.list) && s.list[n].number <= number {
		n++
	}
	durable := slices.Clone(s.list[:n])
	s.list = slices.Delete(s.list, 0, n)
	if len(s.list) == 0 {
		s.list = nil
	}
	return durable
}

func (s *settled) takeAll() []settlement { return s.takeTo(s.last) }

// oldest returns since when somebody has waited for an answer; ok is false if nobody does.
func (s *settled) oldest() (since time.Time, ok bool) {
	i := slices.IndexFunc(s.list, func(l settlement) bool { return l.done != nil })
	if i < 0 {
		return since, false
	}
	return s.list[i].since, true
}

// giveUp has nobody wait any more who has waited for so long, and returns what is to be answered. The next leader is told all the same.
func (s *settled) giveUp(patience time.Duration) (late []settlement) {
	for i := range s.list {
		if l := &s.list[i]; l.done != nil && time.Since(l.since) >= patience {
			late = append(late, *l)
			l.done, l.failed = nil, nil
		}
	}
	return late
}

// takeAwaited takes out those of which somebody wants to know what has become.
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
	q.order.Lock()
	defer q.order.Unlock()
	q.settle(v)
}

// settle is Settle for deliveries of which the session keeps account. order is held.
func (q *Queue) settle(v *queue.Settlement) {
	q.mu.Lock()
	if q.turning {
		q.late = append(q.late, queue.Arrival{Settlement: v})
		q.mu.Unlock()
		return
	}
	c, found := q.take(v)
	if q.ended != nil || len(found) == 0 {
		why := q.ended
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
	h := q.presentLocked()
	var out, ask *queue.Settlement
	switch {
	case h == nil:
		if q.away && v.Done != nil { // nobody knows for how long
			defer v.Done()
			fail(v, queue.ErrUnavailable)
			v = &queue.Settlement{Outcome: v.Outcome}
		}
		q.settled.add(v, c, found)
		q.watch()
	case keeps(v.Outcome, q.engineID):
		number := q.settled.add(v, c, found)
		out = c.settlement(h, v.Outcome, found)
		switch {
		case v.Done != nil:
			q.askDurable(out, number)
		case lasts(v.Outcome) && (q.settled.asked != 0 || time.Since(q.settled.at) < askEvery):
		case q.engineID == 0:
			q.askDurable(out, number)
		default:
			ask = q.askTaken(h, number)
		}
	default:
		out = c.settlement(h, v.Outcome, found)
		out.Done, out.Failed = v.Done, v.Failed
	}
	q.mu.Unlock()
	if h != nil {
		out.Inline = v.Inline && ask == nil && far(h)
		h.Settle(out)
	}
	if ask != nil {
		h.Settle(ask)
	}
}

// take takes what v settles out of the deliveries that clients have, and returns whose they are: nil for loose ones. mu is held.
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

// settlement returns what tells a leader of ranges, which c has from it; nil stands for nobody.
func (c *consumer) settlement(h Leader, o queue.Outcome, ranges []queue.Range) *queue.Settlement {
	out := &queue.Settlement{Handle: h, Outcome: o, Ranges: ranges}
	if c != nil {
		if a := c.current.Load(); a != nil {
			out.Consumer = &a.Consumer
		}
	}
	return out
}

// settleAgain returns what a new leader is to be told of what was settled. Who waits for a settlement of what others have got meanwhile is told that
// it has failed. If the message is gone it has not: an earlier leader may have committed it. Nor has a requeue, whose purpose is that
// others get the message. mu is held.
func (q *Queue) settleAgain(t *transition) (list []*queue.Settlement) {
	h := t.to
	var none, gone, taken offsets.Set
	for _, r := range t.void {
		none.Add(r)
	}
	for _, r := range t.taken {
		taken.Add(r)
	}
	keep := q.settled.list[:0]
	for _, s := range q.settled.list {
		set, lost := &none, &taken
		if s.by != nil { // it was settled since, and no leader has heard of it
			gone = offsets.Set{}
			for _, r := range s.by.void {
				gone.Add(r)
			}
			set, lost = &gone, &gone
		}
		rest := without(s.ranges, set)
		if s.failed != nil && lasts(s.outcome) && count(without(s.ranges, lost)) < count(s.ranges) {
			s.failed(queue.ErrUnavailable)
			s.failed = nil
		}
		out := s.by.settlement(h, s.outcome, rest)
		switch {
		case !keeps(s.outcome, q.engineID):
			out.Done, out.Failed = s.done, s.failed
		case q.engineID != 0 && s.done != nil:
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
	case q.engineID != 0:
		list = append(list, q.askTaken(h, keep[n-1].number))
	default:
		last := &queue.Settlement{Handle: h, Outcome: queue.Ack}
		q.askDurable(last, keep[n-1].number)
		list = append(list, last)
	}
	return list
}

// without returns what of ranges is not in set.
func without(ranges []queue.Range, set *offsets.Set) (rest []queue.Range) {
	if set.Len() == 0 {
		return ranges
	}
	var all offsets.Set
	for _, r := range ranges {
		all.Add(r)
	}
	all.Remove(set.All())
	return all.All()
}

func fail(v *queue.Settlement, err error) {
	if v.Failed != nil {
		v.Failed(err)
	}
}

// askDurable has out say when it is durable, and with it all that was settled before. mu is held.
func (q *Queue) askDurable(out *queue.Settlement, number uint64) {
	s := &q.settled
	s.asked, s.at = number, time.Now()
	turn, here, patience := q.turn, q.here.Load() != nil, q.opts.CallTimeout
	if q.engineID == 0 { // as long as if this node knew that the queue has no leader, see refuseLate
		patience = q.opts.PublishTimeout
	}
	var failed error
	s.onWay++
	out.Failed = func(err error) { failed = err }
	out.Done = func() {
		q.heard()
		if failed == nil || here && !errors.Is(failed, queue.ErrUnavailable) {
			q.durable(turn, number, failed)
			return
		}
		// A leader that fails is followed by another one, which is told again. That may take a while when a node is being stopped.
		time.AfterFunc(patience, func() { q.durable(turn, number, queue.ErrUnavailable) })
	}
}

// heard notes the answer to a question.
func (q *Queue) heard() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.settled.onWay--; q.settled.onWay == 0 {
		q.signal()
	}
}

// counts reports whether an answer of the leader of a turn counts. mu is held.
func (q *Queue) counts(turn uint64) bool { return q.turn == turn || q.former == turn }

// askTaken returns what asks a classic queue whether it has what was settled up to number. For those who do not wait for more that is enough: a queue that
// moves takes it along, and one that loses its engine may forget it. mu is held.
func (q *Queue) askTaken(h Leader, number uint64) *queue.Settlement {
	s := &q.settled
	s.asked, s.at = number, time.Now()
	turn, failed := q.turn, false
	s.onWay++
	return &queue.Settlement{Handle: h, Outcome: queue.Ack, Failed: func(error) { failed = true }, Done: func() {
		q.heard()
		q.mu.Lock()
		defer q.mu.Unlock()
		if !q.counts(turn) || failed {
			return
		}
		if s.asked == number {
			s.asked = 0
		}
		s.list = slices.DeleteFunc(s.list, func(l settlement) bool { return l.number <= number && l.done == nil })
		if len(s.list) == 0 {
			s.list = nil
		}
	}}
}

// durable notes that settlements are, or that the leader, which is still the same, could not make them so for the reason why.
func (q *Queue) durable(turn, number uint64, why error) {
	q.mu.Lock()
	if !q.counts(turn) { // the next leader is told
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
