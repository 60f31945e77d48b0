package replica

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/hashicorp/raft"
)

// The first byte of an encoded state. That of a group of streams has a further part at its end.
const (
	stateVersion   = 1
	streamsVersion = 2
)

// encodeState writes a state with a checksum at its end.
func encodeState(s *state) []byte {
	size := 1 << 10 // an estimate; growing by steps would take several times the memory of large states
	for _, q := range s.queues {
		size += int(q.stateBytes) + 16*q.states.Len() + 64*(1+q.blocks.Len())
	}
	e := encoder{buf: append(make([]byte, 0, size), stateVersion)}
	members := raft.EncodeConfiguration(s.members)
	e.number(uint64(len(members)))
	e.buf = append(e.buf, members...)
	for _, n := range []uint64{s.membersAt, s.index, s.term, s.epoch, s.number, uint64(s.time), uint64(len(s.queues))} {
		e.number(n)
	}
	for _, id := range slices.Sorted(maps.Keys(s.queues)) {
		q := s.queues[id]
		e.number(id)
		e.number(q.mark)
		e.pieces(q.parts)
		e.number(uint64(q.blocks.Len()))
		for _, b := range q.sorted() {
			e.desc(b.desc)
			e.pieces(b.pieces)
			e.number(uint64(len(b.gone)))
			for _, w := range b.gone {
				e.buf = binary.LittleEndian.AppendUint64(e.buf, w)
			}
		}
		e.number(uint64(q.states.Len()))
		states := maps.Collect(q.states.All())
		for _, base := range slices.Sorted(maps.Keys(states)) {
			e.number(base)
			e.number(uint64(len(states[base])))
			e.buf = append(e.buf, states[base]...)
		}
	}
	if len(s.terms) > 0 || s.serial > 0 {
		e.buf[0] = streamsVersion
		e.streams(s)
	}
	return binary.LittleEndian.AppendUint32(e.buf, crc32.Checksum(e.buf, castagnoli))
}

func (e *encoder) pieces(list []piece) {
	e.number(uint64(len(list)))
	for _, p := range list {
		e.number(p.index)
		e.number(uint64(p.pos))
		e.number(uint64(p.size))
		e.buf = binary.LittleEndian.AppendUint32(e.buf, p.crc)
		e.number(uint64(p.count))
		e.number(uint64(len(p.bytes)))
		e.buf = append(e.buf, p.bytes...)
	}
}

// decodeState reads what encodeState has written.
func decodeState(b []byte) (*state, error) {
	if len(b) < 5 || crc32.Checksum(b[:len(b)-4], castagnoli) != binary.LittleEndian.Uint32(b[len(b)-4:]) ||
		b[0] != stateVersion && b[0] != streamsVersion {
		return nil, errEntry
	}
	d := decoder{buf: b[:len(b)-4], pos: 1}
	s := newState()
	members := d.take(d.count())
	if d.err != nil {
		return nil, d.err
	}
	s.members = raft.DecodeConfiguration(members)
	s.membersAt, s.index, s.term, s.epoch, s.number, s.time = d.number(), d.number(), d.number(), d.number(), d.number(), int64(d.number())
	for n := d.count(); n > 0 && d.err == nil; n-- {
		q := s.queue(d.number())
		q.mark = d.number()
		q.parts = d.pieces()
		for n := d.count(); n > 0 && d.err == nil; n-- {
			b := &storedBlock{desc: d.desc(), pieces: d.pieces()}
			for n := d.count(); n > 0 && d.err == nil; n-- {
				b.gone = append(b.gone, d.fixed64())
			}
			s.setBlock(q, b)
		}
		for n := d.count(); n > 0 && d.err == nil; n-- {
			base := d.number()
			q.setState(base, d.take(d.count()))
		}
	}
	if b[0] == streamsVersion {
		d.streams(s)
	}
	return s, d.err
}

func (d *decoder) pieces() (list []piece) {
	for n := d.count(); n > 0 && d.err == nil; n-- {
		p := piece{index: d.number(), pos: d.small(), size: d.small()}
		if crc := d.take(4); crc != nil {
			p.crc = binary.LittleEndian.Uint32(crc)
		}
		p.count = d.small()
		if n := d.count(); n > 0 {
			p.bytes = slices.Clone(d.take(n))
		}
		list = append(list, p)
	}
	return list
}
