package queue

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/internal/tasks"
)

// The bin takes one batch at a time. The log stores which messages it has, and that the previous
// batch is gone, before the bin sees it. So the next engine begins with the same batch, which the bin
// can recognize, and the bin never gets a message that the queue may still deliver.

// keptBatchBytes bounds the blocks of a batch. The last one may exceed it.
const keptBatchBytes = 2 << 20

// KeptBatch is kept messages with one reason, by offset.
type KeptBatch struct {
	Reason  KeptReason
	Pieces  []Piece // read-only, and without a Buffer
	Damaged int     // further messages, which cannot be read
	More    bool    // the queue has a backlog of them

	lot *lot
}

// keptBlock is the part of a batch that is in one block.
type keptBlock struct {
	*blockView
	ranges []Range // ascending
}

// Next returns the same batch until Release. Without a batch, the caller's work is over:
// shelved then says that the queue is ready for Drop. After an error it may try again.
func (u *UndoBuffer) Next(ctx context.Context) (batch *KeptBatch, shelved bool, err error) {
	var blocks []keptBlock
	var stored <-chan error
	err = blockReader{u.q, "undo"}.read(func() (views []*blockView, _ error) {
		if u.count == 0 {
			u.reset()
			batch, shelved = nil, u.q.life.is(stateShelved)
			return nil, nil
		}
		batch = u.cutBatch()
		blocks, stored = u.prepare(batch.lot)
		for _, b := range blocks {
			views = append(views, b.blockView)
		}
		return views, nil
	})
	if batch == nil || err != nil {
		return batch, shelved, err
	}
	for _, b := range blocks {
		batch.add(b)
	}
	select {
	case err = <-stored:
	case <-ctx.Done():
		err = ctx.Err()
	}
	return batch, false, err
}

// cutBatch makes the first lot a batch.
func (u *UndoBuffer) cutBatch() *KeptBatch {
	from := u.lots[0]
	if !from.closed {
		slices.SortFunc(from.ranges, byFirst)
		var joined []Range
		for _, r := range from.ranges {
			joined = appendRange(joined, r)
		}
		from.ranges, from.closed = joined, true
	}
	if from.batch {
		return &KeptBatch{Reason: from.reason, lot: from}
	}
	cut := &lot{reason: from.reason, since: from.since, closed: true, batch: true}
	var last *memBlock
	for size := 0; len(from.ranges) > 0 && size < keptBatchBytes; {
		r := &from.ranges[0]
		idx := &u.q.backlog.of(r.First).idx
		b := idx.at(idx.find(r.First))
		part := run{b, uint32(r.First - b.base), uint32(min(r.Last, b.end()-1) - b.base)}
		u.q.deadLetters.noteDeath(part, keptFlag|batchFlag|deadletter.Reason(cut.reason))
		cut.ranges = appendRange(cut.ranges, b.offsets(part.lo, part.hi))
		if b != last {
			last, size = b, size+b.size
		}
		r.First = b.end()
		if r.First > r.Last {
			from.ranges = from.ranges[1:]
		}
	}
	u.lots[0] = cut
	if len(from.ranges) > 0 {
		u.lots = slices.Insert(u.lots, 1, from)
	}
	return &KeptBatch{Reason: cut.reason, More: len(from.ranges) > 0, lot: cut}
}

// prepare returns the blocks of a batch, and a channel that tells when the log knows the batch.
func (u *UndoBuffer) prepare(l *lot) (list []keptBlock, _ <-chan error) {
	inLog := false
	for _, r := range l.ranges {
		u.q.backlog.of(r.First).eachBlock(r, func(b *memBlock, lo, hi uint32) {
			if n := len(list); n == 0 || list[n-1].base != b.base {
				list = append(list, keptBlock{blockView: b.view()})
			}
			last := &list[len(list)-1]
			last.ranges = append(last.ranges, b.offsets(lo, hi))
			inLog = inLog || b.inLog()
		})
	}
	stored := make(chan error, 1)
	if inLog {
		u.q.log.commit(func(err error) { stored <- err })
	} else {
		stored <- nil
	}
	return list, stored
}

// add appends the sound records of b, and counts the others.
func (batch *KeptBatch) add(b keptBlock) {
	for _, r := range b.ranges {
		batch.Damaged += int(r.Last - r.First + 1)
	}
	records, at := b.buf, b.base
	for _, r := range b.sound(b.ranges) {
		records = skipRecords(records, r.First-at)
		at = r.First
		n := int(r.Last - r.First + 1)
		batch.Pieces = append(batch.Pieces, Piece{Records: records, Tail: b.tail, First: r.First, Count: n})
		batch.Damaged -= n
	}
}

// Release removes a batch that the bin has stored.
func (u *UndoBuffer) Release(batch *KeptBatch) {
	u.q.call(func() {
		if u.count > 0 && u.lots[0] == batch.lot {
			u.releaseLot()
		}
	})
}

// Drop gives up all kept messages, and returns their number.
func (u *UndoBuffer) Drop() (n int) {
	u.q.call(func() {
		n = u.count
		for u.count > 0 {
			u.releaseLot()
		}
	})
	return n
}

// Bytes returns the size of the blocks that have kept messages.
func (u *UndoBuffer) Bytes() (n int64) {
	u.q.call(func() {
		for b := range u.blocks {
			n += int64(b.size)
		}
	})
	return n
}

// CountBefore counts the kept messages that left up to t, and some later ones, by reason.
func (u *UndoBuffer) CountBefore(t time.Time) (counts [KeptAcked + 1]uint64) {
	u.q.call(func() {
		for i := 0; i < len(u.lots); i++ {
			if l := u.lots[i]; !l.since.After(t) {
				for _, r := range l.ranges {
					counts[l.reason] += r.Last - r.First + 1
				}
			}
		}
	})
	return counts
}

// errKept means that the queue cannot move, because a move does not carry kept messages.
var errKept = errors.New("the messages that undo keeps for it cannot be stored now: that needs a majority of the nodes, and disk space")

// Awaited reports whether a move or a conversion has begun, which needs the bin. It does not block.
func (u *UndoBuffer) Awaited() bool { return u.awaited.Load() }

// await waits until the bin has what is kept so far, while the clients go on. It fails with errKept
// once that makes no progress.
func (u *UndoBuffer) await(ctx context.Context) error {
	u.awaited.Store(true)
	if !u.used.Load() {
		return nil
	}
	began := time.Now()
	left := u.CountBefore(began)
	for progress := began; slices.Max(left[:]) > 0; {
		if time.Since(progress) >= quietTime {
			return errKept
		}
		if !tasks.Sleep(ctx, lettersPause) {
			return context.Cause(ctx)
		}
		now := u.CountBefore(began)
		for why := range now {
			if now[why] < left[why] {
				progress = time.Now()
			}
		}
		left = now
	}
	return nil
}
