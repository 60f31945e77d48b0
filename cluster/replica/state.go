package replica

import (
	"cmp"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/few"
)

// state is the result of applying a group's entries up to index. It is the same on all members,
// except for the locations of records. See invariants.go for the rules that it obeys.
type state struct {
	index, term uint64 // of the last entry applied
	members     raft.Configuration
	membersAt   uint64 // index of the entry that set members

	epoch  uint64 // index of the entry that started the current epoch
	number uint64 // sequence number of the last accepted entry in that epoch
	time   int64  // greatest header.time accepted, in Unix milliseconds

	queues  map[uint64]*queueState
	records int64 // in the blocks of all queues

	// Only a group of streams uses these.
	serial uint64    // streams ever created
	terms  []termEnd // the latest terms, oldest first
	hold   bool      // a new block of a tail keeps its entry in memory; see streamStore.applied
}

// queueState is the replicated state of one queue.
type queueState struct {
	blocks     few.Map[uint64, *storedBlock] // by Base; they do not overlap
	mark       uint64
	states     few.Map[uint64, string] // values by Base
	stateBytes int64                   // of states
	parts      []piece                 // leading pieces of a block whose opPut has not arrived yet
	stream     *streamState            // nil for a quorum queue
}

// storedBlock is a committed block. Its slices are replaced but never modified, so a reader may use
// them after releasing the lock.
type storedBlock struct {
	desc   block.Desc
	pieces []piece
	gone   []uint64
}

// piece locates a contiguous part of a block's records.
type piece struct {
	index uint64 // of the entry; 0 if the piece is a separate block in the node's store
	pos   uint32 // byte offset within the entry
	size  uint32
	crc   uint32 // CRC-32C; unused if index is 0
	count uint32 // records that end in the piece
	// bytes holds the data if the piece arrived in a transfer while its block was incomplete. This
	// node's log does not contain its entry. In a stream's tail it saves reading the log.
	bytes []byte
}

// firstMark is the lowest delivered mark. An engine that recovers no messages relies on it.
const firstMark = 4 << 10

func newState() *state { return &state{queues: map[uint64]*queueState{}} }

func (s *state) queue(id uint64) *queueState {
	q := s.queues[id]
	if q == nil {
		q = &queueState{mark: firstMark}
		s.queues[id] = q
	}
	return q
}

// setBlock adds b to q, or replaces the block with its offset.
func (s *state) setBlock(q *queueState, b *storedBlock) {
	if old := q.blocks.Get(b.desc.Base); old != nil {
		s.records -= int64(old.desc.Count)
	}
	s.records += int64(b.desc.Count)
	q.blocks.Set(b.desc.Base, b)
}

func (s *state) deleteBlock(q *queueState, b *storedBlock) {
	s.records -= int64(b.desc.Count)
	q.blocks.Delete(b.desc.Base)
}

// garbage lists unreferenced blocks in the node's store. They are deleted individually, not by
// queue, because a queue id may return when an interrupted conversion is retried.
type garbage struct {
	queue  uint64
	blocks []block.Desc
}

func appendGarbage(unused []garbage, queue uint64, blocks []block.Desc) []garbage {
	if len(blocks) == 0 {
		return unused
	}
	return append(unused, garbage{queue, blocks})
}

// accepts reports whether an entry that Raft appended in term takes effect. It must have been built
// in that term, and either start an epoch or be the next entry of the current one. An entry from an
// earlier epoch could use offsets that a later engine has assigned again.
func (s *state) accepts(h header, term uint64) bool {
	if h.term != term {
		return false
	}
	return h.epoch == 0 || h.epoch == s.epoch && h.number == s.number+1
}

// opLists pools the slices of decoded ops. With many active queues an entry has thousands.
var opLists = sync.Pool{New: func() any { return new([]op) }}

// apply applies an entry, or ignores it if ok is false. It returns the blocks to delete from the
// node's store. An error leaves s unchanged.
func (s *state) apply(index, term uint64, data []byte) (ok bool, unused []garbage, err error) {
	room := opLists.Get().(*[]op)
	h, ops, err := decodeEntry(data, *room)
	defer func() {
		clear(ops)
		*room = ops[:0]
		opLists.Put(room)
	}()
	if err != nil {
		return false, nil, err
	}
	if s.index, s.term = index, term; !s.accepts(h, term) {
		return false, nil, nil
	}
	s.time = max(s.time, h.time)
	if s.number = h.number; h.epoch == 0 {
		s.epoch, s.number = index, 0
		for _, q := range s.queues {
			q.parts = nil // their block will never be completed
		}
	}
	for i := range ops {
		if o := &ops[i]; o.kind != opAppend && o.kind != opTrim {
			unused = s.applyOp(index, o, unused)
		} else if !s.applyStreamOp(index, o) {
			// The block must not be confirmed. The rest of the epoch is out of sequence now.
			s.number = max(s.number, 1) - 1
			return false, unused, nil
		}
	}
	return true, unused, nil
}

func (s *state) applyOp(index uint64, o *op, unused []garbage) []garbage {
	if o.kind == opDrop {
		if q := s.queues[o.queue]; q != nil {
			delete(s.queues, o.queue)
			s.records -= q.records()
			unused = appendGarbage(unused, o.queue, q.inStore())
		}
		return unused
	}
	q := s.queue(o.queue)
	at := func(d span, count uint32) piece {
		return piece{index: index, pos: d.pos, size: d.size, crc: d.crc, count: count}
	}
	switch o.kind {
	case opPart, opShared:
		q.parts = append(q.parts, at(o.data, 0))
	case opPut:
		s.setBlock(q, &storedBlock{desc: o.desc, pieces: append(q.parts, at(o.data, o.desc.Count))})
		q.parts = nil
	case opJoin:
		if !q.has(o.joined) {
			break
		}
		b := &storedBlock{desc: o.desc}
		for _, j := range o.joined {
			if j.data.size > 0 {
				b.pieces = append(b.pieces, at(j.data, j.count))
			} else {
				part := q.blocks.Get(j.base)
				b.pieces = append(b.pieces, part.pieces...)
				s.deleteBlock(q, part)
			}
		}
		s.setBlock(q, b)
	case opDelete:
		var gone []block.Desc
		for _, d := range o.remove {
			if b := q.blocks.Get(d.Base); b != nil && b.desc.Count == d.Count {
				s.deleteBlock(q, b)
				gone = b.inStore(gone)
			}
		}
		unused = appendGarbage(unused, o.queue, gone)
	case opGone:
		if b := q.blocks.Get(o.desc.Base); b != nil {
			b.gone = o.gone
		}
	case opMark:
		q.mark = max(o.mark, firstMark)
	case opState:
		for _, d := range o.remove {
			q.setState(d.Base, nil)
		}
		if o.data.size > 0 {
			q.setState(o.desc.Base, o.data.bytes)
		}
	}
	return unused
}

// setState stores a copy of value, or deletes the state if that is empty.
func (q *queueState) setState(name uint64, value []byte) {
	if q.stateBytes += int64(len(value) - len(q.states.Get(name))); len(value) == 0 {
		q.states.Delete(name)
	} else {
		q.states.Set(name, string(value))
	}
}

// records counts the records in the blocks of q.
func (q *queueState) records() (n int64) {
	for _, b := range q.blocks.All() {
		n += int64(b.desc.Count)
	}
	return n
}

// has reports whether all blocks that a join refers to exist.
func (q *queueState) has(list []joined) bool {
	for _, j := range list {
		if b := q.blocks.Get(j.base); j.data.size == 0 && (b == nil || b.desc.Count != j.count) {
			return false
		}
	}
	return true
}

// storeDesc returns the descriptor of records in the node's store, where all count as persistent
// and none has a deadline.
func storeDesc(base uint64, count, size uint32) block.Desc {
	return block.Desc{Base: base, Count: count, Persistent: count, Size: size}
}

// inStore appends the pieces of b that are in the node's store.
func (b *storedBlock) inStore(list []block.Desc) []block.Desc {
	base := b.desc.Base
	for _, p := range b.pieces {
		if p.index == 0 {
			list = append(list, storeDesc(base, p.count, p.size))
		}
		base += uint64(p.count)
	}
	return list
}

// inStore returns the pieces of q that are in the node's store.
func (q *queueState) inStore() (list []block.Desc) {
	for _, b := range q.blocks.All() {
		list = b.inStore(list)
	}
	return list
}

// recovered returns the data from which an engine starts. Even an unknown queue has a delivered
// mark, so that the engine reuses no offset and commits a mark before its first delivery.
func (s *state) recovered(queue uint64) *block.Recovered {
	r := &block.Recovered{Gone: map[uint64][]uint64{}, Mark: firstMark}
	q := s.queues[queue]
	if q == nil {
		return r
	}
	r.Mark = q.mark
	for _, b := range q.sorted() {
		r.Blocks = append(r.Blocks, b.desc)
		if b.gone != nil {
			r.Gone[b.desc.Base] = b.gone
		}
	}
	for base, v := range q.states.All() {
		r.States = append(r.States, block.State{Desc: block.Desc{Base: base, Size: uint32(len(v))}, Value: []byte(v)})
	}
	slices.SortFunc(r.States, func(a, b block.State) int { return cmp.Compare(a.Desc.Base, b.Desc.Base) })
	return r
}

// sorted returns the blocks by offset.
func (q *queueState) sorted() []*storedBlock {
	list := make([]*storedBlock, 0, q.blocks.Len())
	for _, b := range q.blocks.All() {
		list = append(list, b)
	}
	slices.SortFunc(list, func(a, b *storedBlock) int { return cmp.Compare(a.desc.Base, b.desc.Base) })
	return list
}

// clone returns a copy that later entries do not affect. It shares the immutable slices of blocks.
func (s *state) clone() *state {
	c := *s
	c.terms = slices.Clone(s.terms)
	c.queues = make(map[uint64]*queueState, len(s.queues))
	for id, q := range s.queues {
		n := &queueState{mark: q.mark, parts: slices.Clone(q.parts), states: q.states.Clone(), stateBytes: q.stateBytes}
		for base, b := range q.blocks.All() {
			copied := *b
			n.blocks.Set(base, &copied)
		}
		if q.stream != nil {
			n.stream = new(*q.stream)
			n.stream.tail = nil // see streamStore.secure
		}
		c.queues[id] = n
	}
	return &c
}
