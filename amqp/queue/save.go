package queue

import (
	"context"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
)

// A backup is a snapshot of a queue that keeps running. Save reads the blocks one by one, including
// those that arrive meanwhile, until the remainder fits into one call to the runner. That call is
// the moment of the snapshot: it lists which of the messages read are still in the queue. So a
// backup neither pauses the queue nor retains messages.

// SavedBlock is a run of messages with consecutive offsets, some of which may be gone. Its bytes
// must not be written to.
type SavedBlock struct {
	Base    uint64 // offset of the first record
	Count   uint32
	Records []byte
	Tail    []byte // body of the only record, see block.Block
}

// SavedRun describes consecutive messages that were in the same state at the snapshot.
type SavedRun struct {
	First, Last uint64
	Redelivered bool   // they were requeued or unacknowledged
	Failures    uint32 // failed deliveries of each
	Returns     uint32 // further requeues of each, which count for no limit
	Correction  int32  // the delivery count of AMQP 1.0, minus those two
	// RetryDelay is how many milliseconds they still had to wait for their retry.
	RetryDelay int64
	// Reason is not 0 for dead letters. Those go to their targets by Order, then by offset.
	Reason deadletter.Reason
	Order  uint64
}

// past returns r without its offsets.
func (r SavedRun) past() SavedRun {
	r.First, r.Last = 0, 0
	return r
}

// withheld describes the records of b that are dead letters or wait for a retry, by index.
func (b *memBlock) withheld(now int64) []SavedRun {
	if b.retries == nil && len(b.deaths) == 0 {
		return nil
	}
	list := make([]SavedRun, b.count)
	for _, d := range b.deaths {
		for i := d.lo; i <= d.hi; i++ {
			list[i].Reason, list[i].Order = d.reason, d.order
		}
	}
	if b.retries != nil {
		for _, t := range b.retries.times {
			if b.delayed(t.index()) {
				list[t.index()].RetryDelay = max(t.at()-now, 0)
			}
		}
	}
	return list
}

// Saved describes a completed snapshot.
type Saved struct {
	Moment int64 // Unix milliseconds
	// Next holds the offset at which reading ended in each subqueue. An incremental Save can start
	// there if Log is unchanged.
	Next []uint64
	Log  uint64
	Lost uint64 // number of messages that were damaged and could not be read
	// Keys are the deduplication keys in pieces, see dedup.Window.Keys. HasKeys is false if the
	// queue has none, or only those of the messages that it holds.
	Keys    [][]byte
	HasKeys bool
	Transit Transit
	// Annotations has what consumers of AMQP 1.0 have added to messages, by offset.
	Annotations map[uint64][]byte
}

// saveBatch bounds the bytes collected in one call to the runner. The last block may exceed it.
const saveBatch = 1 << 20

// saver is one call of Save.
type saver struct {
	q    *Queue
	next []uint64 // first unread offset, by subqueue
	lost []Range  // what could not be read
}

// Save takes a snapshot without changing the queue. It passes the blocks to emit, in order within
// each subqueue and starting at the offsets in from. At the end it calls each for all messages in
// the snapshot, by offset and including those below from. each runs on the runner and must not
// block. Save ends only if emit is faster than the queue grows. Errors: ErrGone, also if the queue
// moves, and those of ctx, emit and the log.
func (q *Queue) Save(ctx context.Context, from []uint64, emit func(*SavedBlock) error, each func(SavedRun)) (*Saved, error) {
	s := &saver{q: q, next: slices.Clone(from)}
	for ctx.Err() == nil {
		var list []*SavedBlock
		var missing *blockView
		var saved *Saved
		err := blockReader{q, "a backup"}.readOne(func() *blockView {
			list, missing = s.gather()
			if missing == nil && s.complete() {
				saved = s.finish(each)
			}
			return missing
		})
		if err != nil {
			return nil, err
		}
		if missing != nil {
			list = s.take(missing)
		}
		for _, b := range list {
			if err := b.withoutBlanks(emit); err != nil {
				return nil, err
			}
		}
		if saved != nil {
			return saved, nil
		}
	}
	return nil, context.Cause(ctx)
}

// withoutBlanks passes the runs of messages in b to emit. A backup would store blanks at their full
// length.
func (b *SavedBlock) withoutBlanks(emit func(*SavedBlock) error) error {
	for i, pos := uint32(0), 0; i < b.Count; {
		first, from, blank := i, pos, block.IsBlank(b.Records[pos:])
		for ; i < b.Count && block.IsBlank(b.Records[pos:]) == blank; i++ {
			pos = min(pos+block.RecordLen(b.Records[pos:]), len(b.Records))
		}
		if blank {
			continue
		}
		run := &SavedBlock{Base: b.Base + uint64(first), Count: i - first, Records: b.Records[from:pos:pos], Tail: b.Tail}
		if err := emit(run); err != nil {
			return err
		}
	}
	return nil
}

// SaveSize estimates the bytes that Save would emit now.
func (q *Queue) SaveSize(from []uint64) (n int64) {
	q.callIfAlive(func() {
		for i, l := range q.backlog.subqueues {
			start := uint64(0)
			if i < len(from) {
				start = from[i]
			}
			for at := l.idx.find(start); at < l.idx.len(); at++ {
				if b := l.idx.at(at); !b.dead {
					n += int64(b.size)
				}
			}
		}
	})
	return n
}

// take advances past v, and notes its damaged messages. It returns the part that was not saved
// before, unless all of v is damaged.
func (s *saver) take(v *blockView) []*SavedBlock {
	next := &s.next[v.base>>subqueueShift]
	from := max(*next, v.base)
	*next = v.end()
	s.lost = append(s.lost, v.damaged...)
	if v.buf == nil {
		return nil
	}
	return []*SavedBlock{{Base: from, Count: uint32(v.end() - from), Records: v.from(from)}}
}

// gather returns the next batch of blocks in memory, or a view of the next block if that is paged
// out. It runs on the runner.
func (s *saver) gather() (list []*SavedBlock, missing *blockView) {
	size := 0
	for i, l := range s.q.backlog.subqueues {
		if i == len(s.next) {
			s.next = append(s.next, 0)
		}
		for n := l.idx.find(s.next[i]); n < l.idx.len(); n++ {
			b := l.idx.at(n)
			if b.dead || b.end() <= s.next[i] {
				continue
			}
			from := max(s.next[i], b.base)
			if !b.resident() {
				if len(list) > 0 {
					return list, nil
				}
				return nil, b.view()
			}
			if size >= saveBatch {
				return list, nil
			}
			// buf is append-only, so it can be shared.
			records := b.buf[b.position(uint32(from-b.base)):len(b.buf):len(b.buf)]
			list = append(list, &SavedBlock{Base: from, Count: b.count - uint32(from-b.base), Records: records, Tail: b.keepTail()})
			size += len(records) + len(b.tail)
			s.next[i] = b.end()
		}
	}
	return list, nil
}

// complete reports whether all blocks were read. It runs on the runner.
func (s *saver) complete() bool {
	for i, l := range s.q.backlog.subqueues {
		if i >= len(s.next) {
			return false
		}
		for n := l.idx.find(s.next[i]); n < l.idx.len(); n++ {
			if !l.idx.at(n).dead {
				return false
			}
		}
	}
	return true
}

// finish reports the messages that are in the queue now. It runs on the runner.
func (s *saver) finish(each func(SavedRun)) *Saved {
	saved := &Saved{Moment: s.q.opts.Now(), Log: s.q.opts.LogID, Transit: s.q.deadLetters.readTransit()}
	saved.Annotations = s.q.annotator.byOffset()
	saved.Keys, saved.HasKeys = s.q.savedKeys()
	var run SavedRun
	open := false
	add := func(r SavedRun) {
		if open && run.continues(r) {
			run.Last = r.Last
			return
		}
		if open {
			each(run)
		}
		run, open = r, true
	}
	for i, l := range s.q.backlog.subqueues {
		saved.Next = append(saved.Next, max(s.next[i], l.next))
		l.eachPresent(l.all(), saved.Moment, func(r SavedRun) {
			saved.Lost += r.Last - r.First + 1
			for _, sound := range subtract([]Range{{r.First, r.Last}}, s.lost) {
				r.First, r.Last = sound.First, sound.Last
				saved.Lost -= r.Last - r.First + 1
				add(r)
			}
		})
	}
	if open {
		each(run)
	}
	return saved
}

// Deleted reports whether the queue was deleted. A deleted queue confirms and drops publishes.
func (q *Queue) Deleted() (gone bool) {
	q.call(func() { gone = q.life.deleted() })
	return gone
}

// LogID returns what Saved.Log would be now.
func (q *Queue) LogID() uint64 { return q.opts.LogID }
