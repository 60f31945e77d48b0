package replica

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/brokerd/brokerd/amqp/block"
)

// version is the first byte of an entry. Members ignore entries of a version that they do not know.
const version = 1

// header is what every entry begins with.
type header struct {
	// term is the one in which the leader made the entry. It may be appended in a later one: then it does not count.
	term uint64
	// epoch is the index of the entry with which the leader began, 0 in that entry itself.
	epoch uint64
	// number counts the entries of a reign from 1. One that does not follow the last one does not count.
	number uint64
	// time is the group's, in Unix milliseconds.
	time int64
}

// opKind says what an op of an entry does.
type opKind uint8

const (
	// opPut stores a block: its description, and its last piece.
	opPut opKind = 1 + iota
	// opPart is a piece of a block that is too large for one entry. The put makes it exist.
	opPart
	// opJoin makes one block of several that follow each other, and of records between them that are not stored yet.
	opJoin
	// opDelete deletes blocks.
	opDelete
	// opGone sets the bitmap of the settled records of a block.
	opGone
	// opMark sets the delivered mark.
	opMark
	// opState deletes states, and sets one if it has a length.
	opState
	// opDrop deletes all of a queue.
	opDrop
)

// op is one operation of an entry.
type op struct {
	kind  opKind
	queue uint64
	desc  block.Desc
	// data is the bytes of a put, a part or a state, at position pos of the entry.
	data span
	// joined is what a join is made of, by ascending offsets.
	joined []joined
	remove []block.Desc // of a delete: Base and Count; of a state: Base and Size
	gone   []uint64
	mark   uint64
}

// joined is a stored block, if its data is empty, or records that come with the entry.
type joined struct {
	base  uint64
	count uint32
	data  span
}

// span is bytes of an entry.
type span struct {
	pos, size, crc uint32
	bytes          []byte // valid as long as the entry is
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

// data writes bytes that are given in parts, with their checksum.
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

// errEntry says that bytes are no entry.
var errEntry = errors.New("entry makes no sense")

// decoder reads what encoder has written. After an error all is zero.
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

// count reads how many things follow, each of which takes a byte at least.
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
	case opDrop:
	default:
		d.fail()
	}
	return o
}

// encode writes op, and what goes with it, with data as the last piece of its records.
func (e *encoder) encode(o *block.Op, data ...[]byte) {
	switch o.Kind {
	case block.OpPut:
		e.op(opPut, o.Queue)
		e.desc(o.Desc)
		e.data(data...)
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
	case opDropQueue:
		e.op(opDrop, o.Queue)
	}
	for _, w := range o.With {
		e.encode(w, w.Records, w.Tail)
	}
}

// opDropQueue is the kind of the op that stands for block.Log's DropQueue.
const opDropQueue block.OpKind = 250

// split returns what the block of an OpReplace is made of: the blocks that it replaces, and the records between them. Those are consumed, and
// were never stored.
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
