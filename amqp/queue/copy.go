package queue

import (
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/dedup"
)

// A queue with the role Copy stores the messages of its source at their original offsets, in its
// ordinary log. So it moves, fails over and recovers like any other queue.

// StandbyCopy is the side of a queue that follows a source in another cluster. Its exported methods
// are safe for concurrent use. The runner owns its fields.
type StandbyCopy struct {
	q         *Queue
	following bool   // from Inventory until the queue leaves the role Copy
	ticket    uint64 // of the next update
	covered   uint64 // this engine has ordered a mark for all lower serial numbers
}

// StandbyCopy returns the side of the queue that takes updates while it has the role Copy.
func (q *Queue) StandbyCopy() *StandbyCopy { return &q.copy }

// Inventory describes a copy, and returns the ticket for its next Apply. Earlier tickets become void.
// The result counts once that Apply has succeeded. Errors include ErrUnavailable.
func (c *StandbyCopy) Inventory() (h *CopyInventory, ticket uint64, err error) {
	q := c.q
	c.storeNacked()
	h, err = &CopyInventory{Probes: map[uint64]uint64{}}, ErrUnavailable
	q.call(func() {
		if !q.life.isCopy() || q.inFlight() {
			return
		} else if q.log.refusing() {
			err = errDiskRefuses
			return
		}
		ticket, err = rand.Uint64(), nil
		c.following, c.ticket = true, ticket
		h.Doubtful = q.mark.missing && c.covered == 0
		for _, l := range q.backlog.subqueues {
			before := len(h.Present)
			l.eachPresent(l.all(), 0, func(r SavedRun) { h.Present = appendRange(h.Present, Range{r.First, r.Last}) })
			if len(h.Present) > before {
				h.Probes[h.Present[len(h.Present)-1].Last] = 0
			}
			l.rewind()
			if l.idx.len() > 0 {
				h.Ends = append(h.Ends, l.next)
			}
		}
		q.eachKey(0, func(e dedup.Entry) bool { h.KeyTime = e.Time; return true })
	})
	for offset := range h.Probes {
		h.Probes[offset], err = fingerprintAt(q, offset)
		if err != nil {
			break
		}
	}
	return h, ticket, err
}

// rewind takes back the offsets that recovery has skipped, because the source may use them.
func (l *subqueue) rewind() {
	end := l.all().First
	if n := l.idx.len(); n > 0 {
		end = l.idx.at(n - 1).end()
	}
	if l.next = end; l.q.opts.Replicated {
		l.committed = min(l.committed, end)
	}
	l.curOff, l.seen, l.cur = min(l.curOff, end), min(l.seen, end), nil
	l.mergeBack()
	l.requeued = subtract(l.requeued, []Range{{end, l.all().Last}}) // sorted, and so a heap
}

// skipTo makes offset that of the next record.
func (l *subqueue) skipTo(offset uint64) {
	if offset == l.next {
		return
	}
	if l.tail != nil {
		l.seal()
	}
	if l.committed == l.next {
		l.committed = offset
	}
	if l.next = offset; l.idx.len() == 0 {
		l.curOff, l.cur = offset, nil
	}
}

// Apply changes a copy by u, without its Keys. It passes the number of present messages to done, from
// any goroutine, when all is durable. The next ticket is higher by one. Errors include ErrUnavailable.
func (c *StandbyCopy) Apply(ticket uint64, u *Update, done func(present int, err error)) {
	q := c.q
	var present int
	var failed error // the runner sets both before it counts batch down
	batch := &Batch{Complete: func(b *Batch) { done(present, cmp.Or(failed, b.failure())) }}
	list, err := publicationsOf(u.Blocks, nil, batch)
	q.post(&item{fn: func() {
		if !q.may(operate) || !c.following || c.ticket != ticket {
			err = ErrUnavailable
		}
		if err != nil {
			done(0, err)
			return
		}
		c.ticket++
		batch.Add()
		c.cover(u)
		failed = c.append(list)
		c.applyStates(u)
		for _, r := range u.Gone {
			c.remove(r)
		}
		q.commitWithMark(func(err error) {
			if q.log.refusing() {
				err = errDiskRefuses
			}
			present, failed = q.backlog.readyN+q.retries.count+q.deadLetters.count, cmp.Or(failed, err)
			batch.Done()
		})
	}})
}

// failure returns ErrUnavailable unless all messages of a completed batch are stored.
func (b *Batch) failure() error {
	if b.Result() != Stored {
		return ErrUnavailable
	}
	return nil
}

// placed is a publication with the offset of its first record at the source.
type placed struct {
	*Publication
	base uint64
}

// publicationsOf checks and copies records. All become persistent: a restart must leave no hole.
// The annotations, by offset, become a part of their records.
func publicationsOf(blocks []SavedBlock, annotations map[uint64][]byte, batch *Batch) (list []placed, _ error) {
	var last placed
	for _, b := range blocks {
		for i, rest := uint64(0), b.Records; i < uint64(b.Count); i, rest = i+1, skipRecords(rest, 1) {
			var r block.Record
			if _, err := block.Parse(rest, b.Tail, &r); err != nil {
				return nil, err
			}
			if added := annotations[b.Base+i]; added != nil {
				convert.Annotate(&r, added)
			}
			if r.Flags |= block.Persistent; last.Publication == nil || last.base+uint64(last.Block.Count) != b.Base+i ||
				!last.Block.Fits(&r) || (block.FlagsOf(last.Block.Records)^r.Flags)&block.Redelivered != 0 {
				last = placed{&Publication{Batch: batch, SenderRetains: true}, b.Base + i}
				list = append(list, last)
			}
			last.Block.Append(&r)
		}
	}
	return list, nil
}

// cover raises the mark above all that the source has. An engine that recovers the copy after a
// promotion then flags all messages as redelivered, and reuses no offset of the source.
func (c *StandbyCopy) cover(u *Update) {
	m := &c.q.mark
	covered := u.End <= c.covered && !m.refused
	empty := len(u.Blocks)+c.q.backlog.readyN+c.q.retries.count == 0
	if covered || (empty && u.End <= m.ordered) {
		return
	}
	c.covered = max(u.End+minMarkWindow, c.covered)
	for i := 0; m.horizons != nil && i < len(m.horizons.of); i++ {
		m.horizons.of[i].seen = c.covered
	}
	m.order(max(c.covered, m.ordered+1)) // another mark voids the note
}

func (c *StandbyCopy) append(list []placed) error {
	q := c.q
	for _, p := range list {
		if !q.backlog.spans(Range{p.base, p.base + uint64(p.Block.Count)}) || p.base < q.backlog.of(p.base).next {
			return ErrDiverged
		}
		if d := q.deduplicator; d != nil && d.opts.Held {
			d.restoring = true
			d.filter(q, p.Publication, d.now(), true)
			d.restoring = false
		}
		l := q.backlog.of(p.base)
		l.skipTo(p.base)
		p.Batch.Add()
		q.append(l, p.Publication)
	}
	return nil
}

func (c *StandbyCopy) applyStates(u *Update) {
	q := c.q
	if u.Whole {
		q.mark.redelivered = 0
		for _, l := range q.backlog.subqueues {
			l.eachBlock(l.all(), func(b *memBlock, _, _ uint32) { b.redelivered = nil })
		}
	}
	for offset, annotations := range u.Notes {
		if r := (Range{offset, offset}); q.backlog.spans(r) {
			q.annotator.add(r, annotations)
		}
	}
	for _, s := range u.States {
		if r := (Range{s.First, s.Last}); q.backlog.spans(r) {
			q.backlog.of(r.First).eachBlock(r, q.retries.resumeIn)
			q.backlog.of(r.First).restoreHistory(r, s)
			q.backlog.of(r.First).eachLive(r, u.applyPlaces)
		}
	}
	q.deadLetters.found = nil // takeOver finds them again
}

// applyPlaces gives the records [lo, hi] of b the places that they have at the source. restoreHistory
// has marked b for the log.
func (u *Update) applyPlaces(b *memBlock, lo, hi uint32) {
	for i := lo; i <= hi && len(u.Places)+len(b.places) > 0; i++ {
		if p, ok := u.Places[b.base+uint64(i)]; ok && b.attemptsOf(i).total() > 0 {
			b.setPlace(i, backPlace{turn: p[0], behind: p[1]})
		} else {
			b.clearPlace(i)
		}
	}
}

func (c *StandbyCopy) remove(r Range) {
	q := c.q
	if !q.backlog.spans(r) {
		return
	}
	l := q.backlog.of(r.First)
	l.eachLive(r, func(b *memBlock, lo, hi uint32) {
		l.withdraw(b, lo, hi)
		q.books.leave(ExitConsumed, run{b, lo, hi})
		q.settleIn(b, lo, hi)
	})
	l.eachBlock(r, func(b *memBlock, lo, hi uint32) {
		slices.Clone(b.letters()).each(lo, hi, func(lo, hi uint32) { q.deadLetters.waive(b, lo, hi) })
	})
	l.skipGone()
}
