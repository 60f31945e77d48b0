package replica

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/block/bodypack"
)

// A transfer is a snapshot on the wire. It starts with the encoded state, preceded by its length as
// a uint64. Each block of a quorum queue follows, ordered by queue and offset:
//
//	uint8   1, or 0 if the block was deleted meanwhile
//	uint32  CRC-32C of the records
//	        the records, or as many zero bytes
//
// Once all nodes can read it, a transfer is packed; see transfer_pack.go.
const (
	transferHead = 8
	blockHead    = 5
)

// parseTransferHead returns the length of the encoded state, and whether the transfer is packed.
func parseTransferHead(b []byte) (length int64, packed bool) {
	n := binary.LittleEndian.Uint64(b)
	return int64(n & (1<<halvingsAt - 1)), n&packedFlag != 0
}

// queueBlock is a block and its queue.
type queueBlock struct {
	queue uint64
	*storedBlock
}

// all returns the blocks of all queues in the order of a transfer.
func (s *state) all() (list []queueBlock) {
	for id, q := range s.queues {
		for _, b := range q.blocks.All() {
			list = append(list, queueBlock{id, b})
		}
	}
	slices.SortFunc(list, func(a, b queueBlock) int {
		return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(a.desc.Base, b.desc.Base))
	})
	return list
}

// outgoing generates a transfer for a lagging follower. It blocks compaction until Close, so that
// the locations in its state stay valid.
type outgoing struct {
	m      *member
	size   int64
	rest   []byte // to be read next
	blocks []queueBlock
	sent   int     // number of blocks
	packer *packer // nil unless the transfer is packed
	ahead  *state  // see deleted; nil until it is needed
	closed func()  // called by Close after a complete transfer; may be nil
	over   bool    // Close was called
}

func newOutgoing(m *member, s *state) *outgoing {
	b := encodeState(s)
	o := &outgoing{m: m, rest: append(binary.LittleEndian.AppendUint64(nil, uint64(len(b))), b...), blocks: s.all()}
	o.size = int64(len(o.rest))
	for _, b := range o.blocks {
		o.size += blockHead + int64(b.desc.Size)
	}
	return o
}

// pack makes the transfer a packed one. It must precede Read, which then returns at most size bytes.
func (o *outgoing) pack(window bodypack.Window) {
	binary.LittleEndian.PutUint64(o.rest, binary.LittleEndian.Uint64(o.rest)|packedBits(window.Limit))
	for _, b := range o.blocks {
		o.size += packedHead + bodypack.MaxMarksLen(int64(b.desc.Size))
	}
	o.packer = newPacker(o.blocks, window)
}

// errClosing aborts transfers, for which Raft's shutdown would wait indefinitely.
var errClosing = errors.New("the member is being closed")

func (o *outgoing) Read(b []byte) (int, error) {
	if o.m.closing.Load() {
		return 0, errClosing
	}
	if len(o.rest) == 0 {
		if o.sent == len(o.blocks) {
			return 0, io.EOF
		}
		next := o.blocks[o.sent]
		if o.packer != nil {
			next = o.blocks[o.packer.order.next()]
		}
		o.sent++
		o.rest = make([]byte, blockHead+int(next.desc.Size))
		records, err := o.m.read(next.queue, next.desc.Base, next.pieces)
		if errors.Is(err, errTransient) || (err != nil && !o.deleted(next)) { // damage must not spread
			o.m.report(err)
			return 0, err
		}
		if err == nil && len(records) == int(next.desc.Size) {
			o.rest[0] = 1
			binary.LittleEndian.PutUint32(o.rest[1:], crc32.Checksum(records, castagnoli))
			copy(o.rest[blockHead:], records)
		}
		if o.packer != nil {
			o.rest = o.packer.pack(o.rest)
		}
	}
	n := copy(b, o.rest)
	o.rest = o.rest[n:]
	return n, nil
}

// deleted reports whether a later entry deletes a missing block. The member may have applied
// that entry before a restart, and may need this transfer to commit it again.
func (o *outgoing) deleted(b queueBlock) bool {
	if !o.m.uses(b) {
		return true
	}
	if o.ahead == nil {
		o.ahead = o.m.replayLog()
	}
	return !o.ahead.uses(b)
}

// Close ends the transfer. Further calls do nothing.
func (o *outgoing) Close() error {
	if o.over {
		return nil
	}
	o.over = true
	if o.closed != nil && len(o.rest) == 0 && o.sent == len(o.blocks) {
		o.closed()
	}
	if o.packer != nil {
		o.packer.bodies.Window.Tally.Close()
	}
	o.m.copying.RUnlock()
	return nil
}

// incoming receives a transfer, and writes the records that the node's store lacks.
type incoming struct {
	m    *member
	w    *io.PipeWriter
	done chan struct{}

	state *state
	err   error
}

// newIncoming starts receiving a transfer. It blocks all other changes of the state until release.
func newIncoming(m *member) *incoming {
	m.copying.Lock()
	m.applying.Lock()
	r, w := io.Pipe()
	i := &incoming{m: m, w: w, done: make(chan struct{})}
	go func() {
		defer close(i.done)
		i.state, i.err = m.receive(r)
		r.CloseWithError(cmp.Or(i.err, io.ErrClosedPipe))
	}()
	return i
}

// finish ends the input with err, and returns the received state. It fails if the transfer is
// incomplete.
func (i *incoming) finish(err error) (*state, error) {
	i.w.CloseWithError(err)
	<-i.done
	return i.state, i.err
}

func (i *incoming) release() {
	i.m.applying.Unlock()
	i.m.copying.Unlock()
}

// errTransfer reports a checksum mismatch or an invalid number in a transfer.
var errTransfer = errors.New("transfer of a group's state is damaged")

// errNoRoom ends a transfer whose blocks share less than was hoped.
var errNoRoom = errors.New("the disk has no room for the rest of the group's messages")

// moreRoom is by how much the room must grow, or the group shrink, before the next attempt.
const moreRoom = 1.25

func (m *member) receive(r io.Reader) (*state, error) {
	var head [max(transferHead, blockHead)]byte
	if _, err := io.ReadFull(r, head[:transferHead]); err != nil {
		return nil, err
	}
	length, packed := parseTransferHead(head[:])
	encoded, err := io.ReadAll(io.LimitReader(r, length))
	if err != nil {
		return nil, err
	}
	s, err := decodeState(encoded)
	if err != nil {
		return nil, err
	}
	if m.streams != nil {
		return s, nil
	}
	if err := m.lag.Flush(); err != nil { // no earlier deletion may hit the copies; see member.remove
		return nil, err
	}
	have, lean := m.inStore(), m.leanStore() != nil
	all, room := float64(s.missing(have, false)), max(m.room(), 0)
	if need := max(s.missing(have, lean), int64(all*m.roomShare)); need > room { // the leader tries again
		return nil, fmt.Errorf("the group's messages take %d more bytes, and the disk has room for %d", need, room)
	}
	w := newStoreWriter(m.store)
	awaited := s.all()
	for _, b := range awaited {
		if packed {
			b, err = takeNamed(r, awaited)
			if err != nil {
				return nil, errors.Join(err, w.undo())
			}
		}
		records := make([]byte, b.desc.Size)
		_, err := io.ReadFull(r, head[:blockHead])
		if err == nil {
			_, err = io.ReadFull(r, records)
		}
		if err == nil && head[0] == 1 && crc32.Checksum(records, castagnoli) != binary.LittleEndian.Uint32(head[1:]) {
			err = errTransfer
		}
		if err == nil && lean && len(w.written) > 0 && m.room() <= 0 {
			err = errNoRoom
			m.roomShare = min(1, moreRoom*float64(room)/all)
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("receiving queue %d, offset %d: %w", b.queue, b.desc.Base, err), w.undo())
		}
		if b.pieces = nil; head[0] == 1 {
			if lean && b.gone != nil {
				block.Settled(b.gone).Blank(records)
			}
			b.pieces = w.complete(b, records, have[b.queue])
		}
	}
	if err := w.sync(); err != nil {
		return nil, errors.Join(err, w.undo())
	}
	m.roomShare = 0
	return s, nil
}

// takeNamed reads which block of a packed transfer comes next, and clears it in awaited. A transfer
// thus succeeds only if it has brought each block once.
func takeNamed(r io.Reader, awaited []queueBlock) (queueBlock, error) {
	var head [packedHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return queueBlock{}, err
	}
	i := binary.LittleEndian.Uint32(head[:])
	if i >= uint32(len(awaited)) || awaited[i].storedBlock == nil {
		return queueBlock{}, errTransfer
	}
	b := awaited[i]
	if _, err := io.CopyN(io.Discard, r, bodypack.MaxMarksLen(int64(b.desc.Size))); err != nil {
		return queueBlock{}, err
	}
	awaited[i] = queueBlock{}
	return b, nil
}

// missing returns how many bytes of the blocks of s are not among the stored pieces in have. For a
// lean store it is a low estimate: all queues may have the same large bodies.
func (s *state) missing(have map[uint64][]block.Desc, lean bool) (bytes int64) {
	var shared int64
	for id, q := range s.queues {
		var large int64
		for _, b := range q.blocks.All() {
			n := int64(b.desc.Size)
			for _, d := range inside(b.desc, have[id]) {
				n -= int64(d.Size)
			}
			switch {
			case !lean:
				bytes += n
			case b.desc.Bodies/b.desc.Count >= block.SharedBody/2: // small ones may lie between them
				large += b.unsettled(n)
			default:
				bytes += b.unsettled(n)
			}
		}
		shared = max(shared, large)
	}
	return bytes + shared
}

// inside returns those of the sorted pieces that belong to block b. Blocks are merged but never
// split, so each lies entirely inside or outside b.
func inside(b block.Desc, pieces []block.Desc) []block.Desc {
	at := func(base uint64) int {
		i, _ := slices.BinarySearchFunc(pieces, base, func(d block.Desc, base uint64) int { return cmp.Compare(d.Base, base) })
		return i
	}
	return pieces[at(b.Base):at(b.Base+uint64(b.Count))]
}

// inStore returns each queue's pieces in the node's store, sorted by offset.
func (m *member) inStore() map[uint64][]block.Desc {
	m.mu.RLock()
	defer m.mu.RUnlock()
	list := map[uint64][]block.Desc{}
	for _, b := range m.state.all() {
		list[b.queue] = b.inStore(list[b.queue])
	}
	return list
}

// complete stores the missing records of b and returns its pieces. have lists the queue's pieces
// that are already stored.
func (w *storeWriter) complete(b queueBlock, records []byte, have []block.Desc) (pieces []piece) {
	at, pos, end := b.desc.Base, 0, b.desc.Base+uint64(b.desc.Count)
	fill := func(to uint64) {
		from, start := pos, at
		for ; at < to && pos+block.PrefixLen <= len(records); at++ {
			pos += block.RecordLen(records[pos:])
		}
		if pos = min(pos, len(records)); pos > from {
			p := piece{size: uint32(pos - from), count: uint32(at - start)}
			w.put(b.queue, storeDesc(start, p.count, p.size), records[from:pos])
			pieces = append(pieces, p)
		}
	}
	for _, d := range inside(b.desc, have) {
		fill(d.Base)
		pieces = append(pieces, piece{size: d.Size, count: d.Count})
		at, pos = d.Base+uint64(d.Count), pos+int(d.Size)
	}
	fill(end)
	return pieces
}
