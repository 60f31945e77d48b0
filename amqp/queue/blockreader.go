package queue

import (
	"errors"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// blockReader reads messages for a goroutine other than the runner, without changing what the queue
// holds in memory. All its users meet faults in the same way:
//
//   - A read that fails is repeated. If it keeps failing, the user gets the error. No message is left
//     out for it.
//   - Damage counts only if it stays, and the queue still needs that stored block. The reader then
//     logs it once, and the user gets the sound records with the offsets of the others.
//
// The queue keeps damaged messages until its own load finds them (pager.blockLoaded).
type blockReader struct {
	q       *Queue
	purpose string // for the log
}

// readAttempts bounds the reads of a block. The queue runs meanwhile, and a block that it has just
// merged, thinned or deleted looks damaged.
const readAttempts = 5

// errRewritten means that the reader cannot tell damage from a merge.
var errRewritten = errors.New("the queue is rewriting them")

// blockView is the records of a block, for use outside the runner. Its bytes are read-only.
type blockView struct {
	base  uint64 // offset of the first record
	count uint32
	// buf has a filler for each damaged record. It is nil if all are damaged.
	buf, tail []byte
	damaged   []Range // offsets, ascending

	job *loadJob // nil if the block was in memory
}

// view returns the records of b. If b is paged out, only a blockReader can fill them in.
func (b *memBlock) view() *blockView {
	v := &blockView{base: b.base, count: b.count}
	if b.resident() {
		v.buf, v.tail = slices.Clip(b.buf), b.keepTail() // buf is append-only, so it can be shared
	} else {
		v.job = newLoadJob(b)
	}
	return v
}

func (v *blockView) end() uint64 { return v.base + uint64(v.count) }

// from returns the records from an offset on. buf must not be nil.
func (v *blockView) from(offset uint64) []byte { return skipRecords(v.buf, offset-v.base) }

// isDamaged reports whether the record at offset is lost.
func (v *blockView) isDamaged(offset uint64) bool { return inRanges(v.damaged, offset) }

// sound returns the offsets of list without the damaged ones.
func (v *blockView) sound(list []Range) []Range { return subtract(list, v.damaged) }

// read calls choose on the runner, and fills in the views that it returns. choose also notes the
// states of the messages, so that states and records are of one moment. It is called again for each
// attempt, and only its last result counts. Errors: ErrGone, and those of choose and the log.
func (r blockReader) read(choose func() ([]*blockView, error)) error {
	for attempt := 1; ; attempt++ {
		var views []*blockView
		var err error
		r.q.call(func() { views, err = choose() })
		if err != nil {
			return err
		}
		suspects, err := r.load(views)
		switch {
		case err == nil && len(suspects) == 0:
			return nil
		case attempt < readAttempts:
			continue
		case err == nil:
			r.q.call(func() { err = r.confirm(suspects) })
		}
		return err
	}
}

// readOne is read for one view, which may be nil. It returns ErrGone if the engine has ended.
func (r blockReader) readOne(choose func() *blockView) error {
	return r.read(func() ([]*blockView, error) {
		if r.q.life.ended() {
			return nil, ErrGone
		}
		if v := choose(); v != nil {
			return []*blockView{v}, nil
		}
		return nil, nil
	})
}

// record returns the message at an offset, or nil if it is gone or damaged. Errors: those of readOne.
func (r blockReader) record(offset uint64) (*block.Record, error) {
	var v *blockView
	err := r.readOne(func() *blockView {
		v = nil
		if r.q.backlog.has(offset) {
			b, _ := r.q.backlog.locate(offset)
			v = b.view()
		}
		return v
	})
	if err != nil || v == nil || v.isDamaged(offset) {
		return nil, err
	}
	record := new(block.Record)
	if _, err := block.Parse(v.from(offset), v.tail, record); err != nil {
		return nil, nil // a filler, whose damage the pager has reported
	}
	return record, nil
}

// load reads the views that were paged out, and returns those that look damaged.
func (r blockReader) load(views []*blockView) (suspects []*blockView, _ error) {
	for _, v := range views {
		j := v.job
		if j == nil {
			continue
		}
		j.run(r.q.opts.Log, r.q.opts.LogID)
		if j.err != nil {
			return nil, v.unreadable(j.err)
		}
		v.buf = j.buf
		for _, lost := range j.lost {
			v.damaged = append(v.damaged, Range{v.base + uint64(lost[0]), v.base + uint64(lost[1])})
		}
		if j.damage != nil {
			suspects = append(suspects, v)
		}
	}
	return suspects, nil
}

// confirm logs the damage of suspects, or fails if the queue itself may have removed what was not
// found. A block whose messages have all left is no loss. It runs on the runner.
func (r blockReader) confirm(suspects []*blockView) (err error) {
	q := r.q
	if q.life.emptied() {
		return ErrGone
	}
	for _, v := range suspects {
		q.backlog.of(v.base).eachBlock(Range{v.base, v.end() - 1}, func(b *memBlock, _, _ uint32) {
			switch {
			case b.inflight > 0 || v.job.outdated(b):
				err = v.unreadable(errRewritten)
			case !b.damageLogged:
				b.damageLogged = true
				q.logError(damageMessage, b, fmt.Errorf("read for %s: %w", r.purpose, v.job.damage))
			}
		})
	}
	return err
}

func (v *blockView) unreadable(cause error) error {
	return fmt.Errorf("messages from offset %d cannot be read: %w", v.base, cause)
}
