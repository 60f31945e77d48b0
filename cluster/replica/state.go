package replica

import (
	"cmp"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/few"
)

// state is what the entries up to index have made of the queues of a group. It is the same on all members, but for where the bytes of the
// blocks are.
type state struct {
	index, term uint64 // of the last entry applied
	members     raft.Configuration
	membersAt   uint64 // index of the entry that says so

	epoch  uint64 // index of the entry with which the present leader began
	number uint64 // of its last entry
	time   int64  // group time of the last entry, Unix milliseconds; never goes back

	queues map[uint64]*queueState
}

// queueState is a queue of the group.
type queueState struct {
	blocks few.Map[uint64, *storedBlock] // by Base; they do not overlap
	mark   uint64
	states few.Map[uint64, string] // values by Base
	parts  []piece                 // of a block that is still to come
}

// storedBlock is a block that exists for all members. Its pieces are replaced, never changed, so that they can be read without a lock.
type storedBlock struct {
	desc   block.Desc
	pieces []piece
	gone   []uint64
}

// piece is where some records of a block are.
type piece struct {
	index uint64 // of the entry; 0: the node's store has them as a block of their own
	pos   uint32 // in the entry
	size  uint32
	crc   uint32 // with index
	count uint32 // records that end in the piece
	// bytes are what the entry has, if it came with a transfer before the rest of its block did: this node's log has no such entry.
	bytes []byte
}

// firstMark is the lowest delivered mark. An engine that finds no messages counts on it (amqp/queue).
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

// remains is what the node's store has and nobody needs any more, see apply. Blocks are named one by one, as the queue may come back under the same id: a
// conversion that was cut off is tried again.
type remains struct {
	queue  uint64
	blocks []block.Desc
}

func appendRemains(rest []remains, queue uint64, blocks []block.Desc) []remains {
	if len(blocks) == 0 {
		return rest
	}
	return append(rest, remains{queue, blocks})
}

// accepts says whether an entry counts that was appended in the given term: it must come from the leader of that term, right behind the one
// that this made before. What an engine of an earlier reign has proposed would have offsets that a later one has given away.
func (s *state) accepts(h header, term uint64) bool {
	if h.term != term {
		return false
	}
	return h.epoch == 0 || h.epoch == s.epoch && h.number == s.number+1
}

// opLists has room for the ops of entries, of which there are thousands in one when many queues are in use.
var opLists = sync.Pool{New: func() any { return new([]op) }}

// apply takes in an entry, or ignores it. It returns what can be deleted from the node's store. An error leaves s unchanged.
func (s *state) apply(index, term uint64, data []byte) (ok bool, rest []remains, err error) {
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
			q.parts = nil // their leader is gone
		}
	}
	for i := range ops {
		rest = s.applyOp(index, &ops[i], rest)
	}
	return true, rest, nil
}

func (s *state) applyOp(index uint64, o *op, rest []remains) []remains {
	if o.kind == opDrop {
		if q := s.queues[o.queue]; q != nil {
			delete(s.queues, o.queue)
			rest = appendRemains(rest, o.queue, q.inStore())
		}
		return rest
	}
	q := s.queue(o.queue)
	at := func(d span, count uint32) piece {
		return piece{index: index, pos: d.pos, size: d.size, crc: d.crc, count: count}
	}
	switch o.kind {
	case opPart:
		q.parts = append(q.parts, at(o.data, 0))
	case opPut:
		q.blocks.Set(o.desc.Base, &storedBlock{desc: o.desc, pieces: append(q.parts, at(o.data, o.desc.Count))})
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
				b.pieces = append(b.pieces, q.blocks.Get(j.base).pieces...)
				q.blocks.Delete(j.base)
			}
		}
		q.blocks.Set(o.desc.Base, b)
	case opDelete:
		var gone []block.Desc
		for _, d := range o.remove {
			if b := q.blocks.Get(d.Base); b != nil && b.desc.Count == d.Count {
				q.blocks.Delete(d.Base)
				gone = b.inStore(gone)
			}
		}
		rest = appendRemains(rest, o.queue, gone)
	case opGone:
		if b := q.blocks.Get(o.desc.Base); b != nil {
			b.gone = o.gone
		}
	case opMark:
		q.mark = max(o.mark, firstMark)
	case opState:
		for _, d := range o.remove {
			q.states.Delete(d.Base)
		}
		if o.data.size > 0 {
			q.states.Set(o.desc.Base, string(o.data.bytes))
		}
	}
	return rest
}

// has says whether all blocks that are to be joined exist.
func (q *queueState) has(list []joined) bool {
	for _, j := range list {
		if b := q.blocks.Get(j.base); j.data.size == 0 && (b == nil || b.desc.Count != j.count) {
			return false
		}
	}
	return true
}

// storeDesc describes records as the node's store has them. That does not know of transient ones, nor of deadlines.
func storeDesc(base uint64, count, size uint32) block.Desc {
	return block.Desc{Base: base, Count: count, Persistent: count, Size: size}
}

// inStore appends what the node's store has of b.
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

// inStore returns what the node's store has of q.
func (q *queueState) inStore() (list []block.Desc) {
	for _, b := range q.blocks.All() {
		list = b.inStore(list)
	}
	return list
}

// recovered returns what an engine begins with. Even a queue of which there is nothing has a mark, so that the engine gives no offset that
// an earlier one may have given, and has a mark committed before it delivers anything.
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

// clone returns a copy that no entry changes. Slices are shared, as they are replaced and never written to.
func (s *state) clone() *state {
	c := *s
	c.queues = make(map[uint64]*queueState, len(s.queues))
	for id, q := range s.queues {
		n := &queueState{mark: q.mark, parts: slices.Clone(q.parts), states: q.states.Clone()}
		for base, b := range q.blocks.All() {
			copied := *b
			n.blocks.Set(base, &copied)
		}
		c.queues[id] = n
	}
	return &c
}
