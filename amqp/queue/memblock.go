package queue

import (
	"github.com/brokerd/brokerd/amqp/block"
)

// memBlock is a block in the queue, with the offsets [base, base+count). The runner owns it. buf is
// append-only, so connections and the log may read slices of it concurrently. Bitsets and maps are
// indexed by record.
type memBlock struct {
	subqueue *subqueue
	base     uint64
	count    uint32
	size     int   // bytes of all records, tail included
	bodies   int64 // bytes of all bodies
	// arrived is the arrival of a record near the first live one, or 0. See waits.survey.
	arrived int64

	buf  []byte // records; nil when paged out
	tail []byte // body of the only record, see block.Block
	// buffer backs tail. It is nil if tail is garbage-collected.
	buffer *block.Buffer
	// packed holds the records in compact form, see pager.pack. buf is then nil, and the block is
	// loaded like a paged-out one.
	packed []byte

	// lengths holds the body lengths of a paged-out block, so that a byte limit stays exact when
	// clients requeue single records. It is nil if they are unknown.
	lengths []uint32

	// A sealed block accepts no more records. Only subqueue.tail is unsealed.
	sealed bool
	// A dead block has no live record or dead letter. It stays in the index until it reaches the
	// front or the index is compacted.
	dead    bool
	warm    bool  // see warmBlocks
	rereads uint8 // see maxRereads
	// estimated means that the block is in backlog.estimated.
	estimated bool
	// damageLogged keeps a blockReader from logging the same damage at every peek.
	damageLogged bool
	// pruned means that logWriter.prune has deleted segments. covered still counts their records.
	pruned bool
	// nacked means that the log has refused a segment whose write is not repeated. See storeNacked.
	nacked bool

	acked       bitset // gone records: acknowledged, discarded or lost; ackedN counts them
	ackedN      uint32
	redelivered bitset // delivered before and requeued
	// failures counts the requeues of each record, if the queue needs that. A missing entry means
	// 0.
	failures map[uint32]attempts
	// places holds the records that were requeued to the back, until their turn comes. Each is also
	// in failures.
	places map[uint32]backPlace
	// annotations is nil unless consumers of AMQP 1.0 have annotated records.
	annotations map[uint32]annotations

	// retries holds the delayed records, or nil.
	retries *blockRetries

	// minDeadline is when expiry must next examine the block, in Unix milliseconds. heapAt is its
	// 1-based position in expiry.deadlines. Both are 0 if it is not in that heap.
	minDeadline int64
	heapAt      int
	mayExpire   bool    // some record has a deadline
	back        bitset  // requeued and ready
	timed       []timed // records that can expire, by deadline; nil if not computed
	immediate   bool    // one of them has a TTL of 0
	overdue     *drop   // position reserved by lookLater, or nil
	// reclaimed marks records that lie in a ready range of the subqueue but are not ready, because
	// a client has claimed them (Queue.Claim), groups has delivered them, or they are delayed.
	reclaimed bitset
	// deadLettering marks the dead letters that some target has not stored yet, and deadLetteringN
	// counts them. It is a subset of acked, but the log still holds these records.
	deadLettering  bitset
	deadLetteringN int
	// deaths covers deadLettering, except with Options.Delays. It is nil until the first one.
	deaths []death
	// leaving counts the dead letters that a target's transaction may be removing from the log.
	// owed is the number of answers that a record still needs, minus one. A missing entry means 0.
	leaving int
	owed    map[uint32]uint32
	// taken marks the records that one of several targets has stored, with Settings.AtLeastOnce.
	taken bitset

	persistent uint32     // records that must survive a restart
	segs       []*segment // nil while folded is set; see segments
	folded     string
	open       *segment // the last of segs, while it may grow
	inflight   int      // segments (spill included) submitted and not done
	covered    uint32   // records that are in a segment
	spill      *segment // the whole block, written to free memory
	dirty      bool     // acked changed since it was written to the log
	returned   bool     // it is in logWriter.returned
	// sent is the handoff that has sent the block's current state, or nil.
	sent *Handoff

	// hintIdx and hintPos cache the last result of position, for sequential lookups.
	hintIdx uint32
	hintPos int
}

func (b *memBlock) end() uint64    { return b.base + uint64(b.count) }
func (b *memBlock) resident() bool { return b.buf != nil }

// offsets returns the offsets of the records [lo, hi].
func (b *memBlock) offsets(lo, hi uint32) Range {
	return Range{b.base + uint64(lo), b.base + uint64(hi)}
}

// inMemory is how many bytes of memory the records take.
func (b *memBlock) inMemory() int {
	if b.resident() {
		return b.size
	}
	return len(b.packed)
}
func (b *memBlock) live() uint32 { return b.count - b.ackedN }

// keepTail returns tail to a caller that will not release it. The buffer is left to the garbage
// collector.
func (b *memBlock) keepTail() []byte {
	b.buffer = nil
	return b.tail
}

// forget drops the records from memory.
func (b *memBlock) forget() {
	b.buffer.Done()
	b.buf, b.tail, b.packed, b.buffer = nil, nil, nil, nil
}

// noteLengths fills b.lengths before b is paged out, unless b has only one record or no live one.
func (b *memBlock) noteLengths() {
	if b.lengths != nil || !b.resident() || b.count == 1 || b.live() == 0 {
		return
	}
	b.lengths = make([]uint32, b.count)
	pos := 0
	for i := range b.lengths {
		b.lengths[i] = uint32(block.BodyLenOf(b.buf[pos:]))
		pos += block.RecordLen(b.buf[pos:])
	}
}

// missing reports whether b has something to deliver that must be loaded first.
func (b *memBlock) missing() bool { return !b.dead && !b.resident() }

// passes reports whether a scan of the ready ranges must skip record i. It clears the reclaimed
// bit, so the caller must then remove i from its range.
func (b *memBlock) passes(i uint32) bool {
	if b.dead || b.acked.has(i) {
		return true
	}
	if b.reclaimed.has(i) {
		b.reclaimed.clearRange(i, i)
		return true
	}
	return false
}

// unready returns how many of the records [lo, hi] are gone or reclaimed.
func (b *memBlock) unready(lo, hi uint32) (n int) {
	if b.reclaimed == nil {
		return int(b.acked.countRange(lo, hi))
	}
	for i := lo; i <= hi; i++ {
		if b.acked.has(i) || b.reclaimed.has(i) {
			n++
		}
	}
	return n
}

// position returns the byte position of record i in buf, which must be resident.
func (b *memBlock) position(i uint32) int {
	idx, pos := uint32(0), 0
	if b.hintIdx <= i {
		idx, pos = b.hintIdx, b.hintPos
	}
	for ; idx < i; idx++ {
		pos += block.RecordLen(b.buf[pos:])
	}
	b.hintIdx, b.hintPos = idx, pos
	return pos
}

// stored reports whether the log holds every live record of b, so that its memory can be dropped.
func (b *memBlock) stored() bool {
	if b.spill != nil && b.spill.stored {
		return true
	}
	if b.covered < b.count {
		return false
	}
	for _, s := range b.segs {
		if !s.stored {
			return false
		}
	}
	return b.inLog()
}

// index holds the blocks of a subqueue in offset order.
type index struct {
	blocks []*memBlock
	off    int // blocks before off are gone
	dead   int // number of dead blocks from off on
}

func (x *index) len() int           { return len(x.blocks) - x.off }
func (x *index) at(i int) *memBlock { return x.blocks[x.off+i] }
func (x *index) push(b *memBlock)   { x.blocks = append(x.blocks, b) }

// find returns the position of the block that holds offset, or else of the next block.
func (x *index) find(offset uint64) int {
	n := x.len()
	if n > 0 && offset < x.at(0).end() {
		return 0
	}
	lo, hi := 0, n
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if x.at(mid).end() <= offset {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// released notes that one block died, and drops dead ones from the front, or everywhere once they
// are the majority.
func (x *index) released() {
	x.dead++
	for x.len() > 0 && x.at(0).dead {
		x.blocks[x.off] = nil
		x.off++
		x.dead--
	}
	switch {
	case x.len() == 0:
		x.blocks, x.off = x.blocks[:0], 0
	case x.dead > 64 && x.dead > x.len()/2:
		keep := make([]*memBlock, 0, x.len()-x.dead)
		for i := range x.len() {
			if b := x.at(i); !b.dead {
				keep = append(keep, b)
			}
		}
		x.blocks, x.off, x.dead = keep, 0, 0
	case x.off > 64 && x.off > len(x.blocks)/2:
		n := copy(x.blocks, x.blocks[x.off:])
		clear(x.blocks[n:])
		x.blocks, x.off = x.blocks[:n], 0
	}
}
