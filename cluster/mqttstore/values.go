package mqttstore

import (
	"encoding/binary"

	"github.com/brokerd/brokerd/amqp/block"
)

// A value is stored in parts, so that no Raft entry is large. The name of a part's state is the
// value's serial number followed by partBits bits of index. Part 0 is written last and makes the
// value exist. The first byte of a value is its tag.
const (
	partLen  = 256 << 10
	partBits = 8
)

// Tags, with the fields that follow them.
const (
	tagRetained  = iota + 1 // topic, record, client, connection, time
	tagSession              // queue ID, owner, number of the last write, state
	tagBatch                // first number, and for each message: record, number of targets, targets
	tagCounter              // the last number given to a message
	tagTombstone            // topic, client, connection, time
	tagWill                 // client, connection, node, run, listed, delay, due, stage, data
	tagParked               // digest, first number, count, revision, and the rest is Waiting.Data; meta.FeatureParked
)

// place locates a stored value. The zero place is none.
type place struct {
	serial uint64
	size   int
}

func (p place) parts() (list []block.Desc) {
	for at := 0; at < p.size; at += partLen {
		list = append(list, block.Desc{Base: p.serial<<partBits | uint64(at/partLen), Size: uint32(min(partLen, p.size-at))})
	}
	return list
}

// values writes values to the log of a queue.
type values struct {
	log   Log
	queue uint64
	last  uint64 // highest serial number in the log
}

// put replaces the value at p and updates p. It returns the op that makes the change take effect,
// which the caller must submit.
func (v *values) put(p *place, value []byte) *block.Op {
	old := *p
	v.last++
	*p = place{v.last, len(value)}
	var head *block.Op
	for i, d := range p.parts() {
		op := &block.Op{Kind: block.OpState, Queue: v.queue, Desc: d, Records: value[i*partLen:][:d.Size]}
		if i == 0 {
			head, op.Remove = op, old.parts()
		} else {
			v.log.Submit(op)
		}
	}
	return head
}

// read returns a copy of a committed value, or nil if the log no longer has it.
func (v *values) read(p place) []byte {
	value := make([]byte, 0, p.size)
	for _, d := range p.parts() {
		value = append(value, v.log.State(v.queue, d.Base)...)
	}
	if len(value) != p.size {
		return nil
	}
	return value
}

// remove deletes parts with the next commit.
func (v *values) remove(parts []block.Desc) {
	v.log.Submit(&block.Op{Kind: block.OpState, Queue: v.queue, Remove: parts, Lazy: true})
}

// recover visits the values in the order in which they were written, and deletes unfinished ones.
func (v *values) recover(states []block.State, visit func(place, []byte)) {
	for len(states) > 0 && states[0].Desc.Base < block.ServiceStates { // higher names are the queue's
		var value []byte
		var parts []block.Desc
		v.last = states[0].Desc.Base >> partBits
		for ; len(states) > 0 && states[0].Desc.Base>>partBits == v.last; states = states[1:] {
			value, parts = append(value, states[0].Value...), append(parts, states[0].Desc)
		}
		if parts[0].Base == v.last<<partBits {
			visit(place{v.last, len(value)}, value)
		} else {
			v.remove(parts)
		}
	}
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func appendBytes(b, field []byte) []byte {
	return append(appendNumbers(b, uint64(len(field))), field...)
}

// fields is the unread part of a value. The log has verified its checksum. Reading past the end
// gives zero values.
type fields []byte

func (f *fields) number() uint64 {
	n, size := binary.Uvarint(*f)
	if size <= 0 {
		size = len(*f)
	}
	*f = (*f)[size:]
	return n
}

func (f *fields) bytes() (field []byte) {
	n := f.number()
	n = min(n, uint64(len(*f)))
	field, *f = (*f)[:n:n], (*f)[n:]
	return field
}
