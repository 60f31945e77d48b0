package queue

import (
	"cmp"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// Adopt appends the messages of u to a queue that serves, as Add does, and flags them as
// redelivered. It stops at the first that would make the queue drop another. The runner passes their
// number to done when they are durable. Errors include ErrUnavailable.
func (rs *Restorer) Adopt(u *Update, done func(taken uint64, err error)) {
	q := rs.q
	if _, err := publicationsOf(u.Blocks, nil, nil); err != nil {
		done(0, err)
		return
	}
	var taken uint64
	batch := &Batch{Complete: func(b *Batch) { // a deleted queue confirms, but commitWithMark fails
		q.post(&item{fn: func() { q.commitWithMark(func(err error) { done(taken, cmp.Or(err, b.failure())) }) }})
	}}
	blocks, pasts := u.byState()
	q.post(&item{fn: func() {
		if !q.may(adopt) {
			done(0, ErrUnavailable)
			return
		}
		batch.Add()
		for i, b := range blocks {
			if pasts[i].Redelivered = true; pasts[i].Reason == 0 || !q.set.DeadLetters {
				b.Count = rs.fitting(b)
			}
			list, _ := publicationsOf([]SavedBlock{b}, u.Notes, batch) // checked above
			for _, p := range list {
				batch.Add()
				rs.add(p.Publication, pasts[i], false)
			}
			if taken += uint64(b.Count); b.Count < blocks[i].Count {
				break
			}
		}
		q.deadLetters.routeFound()
		batch.Done()
	}})
}

// fitting returns how many records of b the queue can take without dropping its head.
func (rs *Restorer) fitting(b SavedBlock) (n uint32) {
	for bytes := int64(0); n < b.Count; n, b.Records = n+1, skipRecords(b.Records, 1) {
		bytes += int64(block.BodyLenOf(b.Records))
		if rs.q.set.Overflow == DropHead && rs.q.backlog.full(int(n+1), bytes) {
			break
		}
	}
	return n
}

// byState cuts the blocks of u where the state changes, and returns the state of each piece.
func (u *Update) byState() (blocks []SavedBlock, pasts []SavedRun) {
	states := slices.SortedFunc(slices.Values(u.States), func(a, b SavedRun) int { return cmp.Compare(a.Last, b.Last) })
	for _, b := range u.Blocks {
		for b.Count > 0 {
			n, past := uint64(b.Count), SavedRun{}
			i, _ := slices.BinarySearchFunc(states, b.Base, func(s SavedRun, at uint64) int { return cmp.Compare(s.Last, at) })
			if i < len(states) && states[i].First <= b.Base {
				n, past = min(n, states[i].Last-b.Base+1), states[i]
			} else if i < len(states) {
				n = min(n, states[i].First-b.Base)
			}
			blocks, pasts = append(blocks, SavedBlock{b.Base, uint32(n), b.Records, b.Tail}), append(pasts, past)
			b.Base, b.Count, b.Records = b.Base+n, b.Count-uint32(n), skipRecords(b.Records, n)
		}
	}
	return blocks, pasts
}
