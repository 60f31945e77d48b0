package replica

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/brokerd/brokerd/amqp/block"
)

// version is the first byte of an entry. A member halts at an unknown version.
const version = 1

// header starts every entry. See state.accepts for how it is used.
type header struct {
	// term is the Raft term in which the leader built the entry.
	term uint64
	// epoch is the log index of the entry that started the epoch, or 0 in that entry itself.
	epoch uint64
	// number is the entry's sequence number within the epoch, starting at 1.
	number uint64
	// time is the leader's clock in Unix milliseconds.
	time int64
}

// opKind is the type of an op.
type opKind uint8

const (
	// opPut stores a block. It carries the descriptor and the last, usually the only, piece.
	opPut opKind = 1 + iota
	// opPart carries a leading piece of a block that is too large for one entry, or shares a body.
	// The block exists only once the opPut follows.
	opPart
	// opJoin merges neighbouring blocks, and carries the records that fill the gaps between them.
	opJoin
	// opDelete deletes blocks.
	opDelete
	// opGone sets the bitmap of the settled records of a block.
	opGone
	// opMark sets the delivered mark.
	opMark
	// opState deletes state values, and then sets one unless its data is empty.
	opState
	// opDrop deletes a queue.
	opDrop
	// opAppend is opPut for a stream.
	opAppend
	// opTrim deletes a stream's offsets below desc.Base. mark is the position of that offset's
	// block.
	opTrim
	// opShared is an opPart whose bytes are at an earlier position of the same entry.
	opShared
)

// op is one operation of an entry.
type op struct {
	kind  opKind
	queue uint64
	desc  block.Desc
	// data is the payload of an opPut, opAppend, opPart, opShared or opState.
	data span
	// joined lists the inputs of an opJoin by ascending offset.
	joined []joined
	remove []block.Desc // opDelete uses Base and Count; opState uses Base and Size
	gone   []uint64
	mark   uint64
	time   int64 // opAppend, opTrim: of the block
}

// joined is one input of an opJoin: an existing block if data is empty, otherwise records that the
// entry carries.
type joined struct {
	base  uint64
	count uint32
	data  span
}

// span is a range of bytes within an entry.
type span struct {
	pos, size, crc uint32
	bytes          []byte // aliases the entry
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encoder writes an entry.
type encoder struct{ buf []byte }

func (e *encoder) begin(h header) {
	le := binary.LittleEndian
	e.buf = append(e.buf[:0], version)
	e.buf = le.AppendUint64(e.buf, h.term)
	e.buf = le.AppendUint64(e.buf, h.epoch)
	e.buf = le.AppendUint64(e.buf, h.number)
	e.buf = le.AppendUint64(e.buf, uint64(h.time))
}

// headerLen is the length of an entry without operations.
const headerLen = 1 + 4*8

func (e *encoder) op(k opKind, queue uint64) {
	e.buf = append(e.buf, byte(k))
	e.number(queue)
}

func (e *encoder) number(n uint64) { e.buf = binary.AppendUvarint(e.buf, n) }

func (e *encoder) desc(d block.Desc) {
	e.number(d.Base)
	e.number(uint64(d.Count))
	e.number(uint64(d.Persistent))
	e.number(uint64(d.Size))
	e.number(uint64(d.Bodies))
	e.buf = binary.AppendVarint(e.buf, d.MinDeadline)
}

// data writes the concatenation of parts, preceded by its length and checksum.
func (e *encoder) data(parts ...[]byte) {
	n, crc := 0, uint32(0)
	for _, p := range parts {
		n += len(p)
		crc = crc32.Update(crc, castagnoli, p)
	}
	e.number(uint64(n))
	e.buf = binary.LittleEndian.AppendUint32(e.buf, crc)
	for _, p := range parts {
		e.buf = append(e.buf, p...)
	}
}

// errEntry reports a malformed entry or snapshot.
var errEntry = errors.New("entry makes no sense")

// decoder reads what encoder wrote. After an error its methods return zero values.
type decoder struct {
	buf []byte
	pos int
	err error
}

func (d *decoder) fail() {
	d.err = errEntry
	d.pos = len(d.buf)
}

func (d *decoder) number() uint64 {
	n, k := binary.Uvarint(d.buf[d.pos:])
	if k <= 0 {
		d.fail()
		return 0
	}
	d.pos += k
	return n
}

func (d *decoder) signed() int64 {
	n, k := binary.Varint(d.buf[d.pos:])
	if k <= 0 {
		d.fail()
		return 0
	}
	d.pos += k
	return n
}

func (d *decoder) small() uint32 {
	n := d.number()
	if n > 1<<32-1 {
		d.fail()
		return 0
	}
	return uint32(n)
}

// count reads the length of a list whose elements occupy at least one byte each.
func (d *decoder) count() int {
	n := d.number()
	if n > uint64(len(d.buf)-d.pos) {
		d.fail()
		return 0
	}
	return int(n)
}

func (d *decoder) take(n int) []byte {
	if n > len(d.buf)-d.pos {
		d.fail()
		return nil
	}
	d.pos += n
	return d.buf[d.pos-n : d.pos : d.pos]
}

func (d *decoder) fixed64() uint64 {
	if b := d.take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (d *decoder) desc() block.Desc {
	return block.Desc{Base: d.number(), Count: d.small(), Persistent: d.small(), Size: d.small(), Bodies: d.small(), MinDeadline: d.signed()}
}

func (d *decoder) data() (s span) {
	n := d.count()
	if crc := d.take(4); crc != nil {
		s.crc = binary.LittleEndian.Uint32(crc)
	}
	s.pos, s.size = uint32(d.pos), uint32(n)
	s.bytes = d.take(n)
	return s
}

// decodeEntry reads a whole entry, and appends its ops to ops. They point into b.
func decodeEntry(b []byte, ops []op) (h header, _ []op, err error) {
	d := decoder{buf: b}
	if v := d.take(1); v == nil || v[0] != version {
		return h, ops, errEntry
	}
	h = header{term: d.fixed64(), epoch: d.fixed64(), number: d.fixed64(), time: int64(d.fixed64())}
	for d.pos < len(b) {
		ops = append(ops, d.op())
	}
	return h, ops, d.err
}

func (d *decoder) op() (o op) {
	if k := d.take(1); k != nil {
		o.kind = opKind(k[0])
	}
	o.queue = d.number()
	switch o.kind {
	case opPut:
		o.desc, o.data = d.desc(), d.data()
	case opPart:
		o.data = d.data()
	case opShared:
		o.data = d.shared()
	case opJoin:
		o.desc = d.desc()
		for n := d.count(); n > 0 && d.err == nil; n-- {
			j := joined{base: d.number(), count: d.small()}
			if j.data = d.data(); j.count == 0 || len(o.joined) > 0 && j.base <= o.joined[len(o.joined)-1].base {
				d.fail()
			}
			o.joined = append(o.joined, j)
		}
	case opDelete:
		for n := d.count(); n > 0 && d.err == nil; n-- {
			o.remove = append(o.remove, block.Desc{Base: d.number(), Count: d.small()})
		}
	case opGone:
		o.desc.Base = d.number()
		for n := d.count(); n > 0 && d.err == nil; n-- {
			o.gone = append(o.gone, d.fixed64())
		}
	case opMark:
		o.mark = d.number()
	case opState:
		o.desc = block.Desc{Base: d.number(), Size: d.small()}
		for n := d.count(); n > 0 && d.err == nil; n-- {
			o.remove = append(o.remove, block.Desc{Base: d.number(), Size: d.small()})
		}
		o.data = d.data()
	case opAppend:
		o.desc.Base, o.desc.Count, o.time, o.data = d.number(), d.small(), int64(d.number()), d.data()
	case opTrim:
		o.desc.Base, o.mark, o.time = d.number(), d.number(), int64(d.number())
	case opDrop:
	default:
		d.fail()
	}
	return o
}

// encode writes o and the operations in o.With. For a put, data is the last piece of its records.
func (e *encoder) encode(o *block.Op, data ...[]byte) {
	switch o.Kind {
	case block.OpPut:
		e.put(o, data...)
	case block.OpReplace:
		e.op(opJoin, o.Queue)
		e.desc(o.Desc)
		parts := split(o)
		e.number(uint64(len(parts)))
		for _, p := range parts {
			e.number(p.base)
			e.number(uint64(p.count))
			e.data(p.data.bytes)
		}
	case block.OpDelete:
		stored := 0
		for i := range o.Remove {
			if !o.Remove[i].Spill {
				stored++
			}
		}
		if stored == 0 {
			break
		}
		e.op(opDelete, o.Queue)
		e.number(uint64(stored))
		for i := range o.Remove {
			if d := &o.Remove[i]; !d.Spill {
				e.number(d.Base)
				e.number(uint64(d.Count))
			}
		}
	case block.OpGone:
		e.op(opGone, o.Queue)
		e.number(o.Desc.Base)
		e.number(uint64(len(o.Gone)))
		for _, w := range o.Gone {
			e.buf = binary.LittleEndian.AppendUint64(e.buf, w)
		}
	case block.OpMark:
		e.op(opMark, o.Queue)
		e.number(o.Mark)
	case block.OpState:
		e.op(opState, o.Queue)
		e.number(o.Desc.Base)
		e.number(uint64(len(o.Records)))
		e.number(uint64(len(o.Remove)))
		for i := range o.Remove {
			e.number(o.Remove[i].Base)
			e.number(uint64(o.Remove[i].Size))
		}
		e.data(o.Records)
	case block.OpAppend:
		e.op(opAppend, o.Queue)
		e.numbers(o.Desc.Base, uint64(o.Desc.Count), uint64(o.Time))
		e.data(data...)
	case block.OpTrim:
		e.op(opTrim, o.Queue)
		e.numbers(o.Desc.Base, o.Mark, uint64(o.Time))
	case opDropQueue:
		e.op(opDrop, o.Queue)
	}
	e.companions(o)
}

func (e *encoder) put(o *block.Op, data ...[]byte) {
	e.op(opPut, o.Queue)
	e.desc(o.Desc)
	e.data(data...)
}

func (e *encoder) companions(o *block.Op) {
	for _, w := range o.With {
		e.encode(w, w.Records, w.Tail)
	}
}

// opDropQueue is the kind of the op that stands for block.Log's DropQueue.
const opDropQueue block.OpKind = 250

// split returns the inputs of an OpReplace: the blocks that it replaces, and the records between
// them, which are already consumed and not stored.
func split(o *block.Op) (parts []joined) {
	end := o.Desc.Base + uint64(o.Desc.Count)
	at, pos := o.Desc.Base, 0
	between := func(to uint64) {
		from, start := pos, at
		for ; at < to; at++ {
			pos += block.RecordLen(o.Records[pos:])
		}
		if pos > from {
			parts = append(parts, joined{base: start, count: uint32(to - start), data: span{bytes: o.Records[from:pos]}})
		}
	}
	for _, d := range o.Remove {
		between(d.Base)
		parts = append(parts, joined{base: d.Base, count: d.Count})
		at, pos = d.Base+uint64(d.Count), pos+int(d.Size)
	}
	between(end)
	return parts
}
