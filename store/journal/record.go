package journal

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/hashicorp/raft"
)

// kind says what a record is.
type kind uint8

const (
	// kindCheckpoint is the first record of a file: uint64 number of the oldest file that is
	// needed, uint64 number of the file before, and the states of all groups. A file's number is
	// that of the write of its checkpoint.
	kindCheckpoint kind = 1 + iota
	// kindEnd closes a file: uint64 number of the oldest file that is needed, uint64 number in the
	// name of the next one. Files before the oldest one may have been written over since.
	kindEnd
	// kindEntry is an entry of a group's log.
	kindEntry
	// kindHead deletes the entries of a group before an index.
	kindHead
	// kindCut deletes the entries of a group from an index on.
	kindCut
	// kindStates sets states of a group.
	kindStates
	// kindDrop deletes all of a group.
	kindDrop
	// kindCopy is a copy of an earlier entry. It has no effect until kindMoved.
	kindCopy
	// kindMoved replaces all entries of a group with their copies from an index on.
	kindMoved
)

// changesEntries reports whether a record of this kind adds or deletes entries.
func (k kind) changesEntries() bool {
	return k == kindEntry || k == kindHead || k == kindCut || k == kindDrop
}

// Layout of a record, little endian, at a multiple of 8:
//
//	0  uint32 CRC-32C of the journal's id and everything behind this field
//	4  uint32 length of the record without padding
//	8  uint64 number of the write, masked with the journal's id
//	16 uint32 where in the file the write begins
//	20 uint8  kind
//	24 what the kind says
const recordHead = 24

// record is a parsed record. body points into what was parsed.
type record struct {
	kind  kind
	write uint64
	start uint32
	body  []byte
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// codec makes and checks the records of one journal.
type codec struct {
	seed uint32
	mask uint64
}

func newCodec(id [idLen]byte) codec {
	return codec{crc32.Checksum(id[:], castagnoli), binary.LittleEndian.Uint64(id[:])}
}

// recordLen returns the space that a record with so many bytes behind its head takes.
func recordLen(body int) int { return (recordHead + body + 7) &^ 7 }

// append appends a record, whose body is made of parts, to buf, which has a multiple of 8 bytes.
func (c codec) append(buf []byte, k kind, write uint64, start uint32, parts ...[]byte) []byte {
	at := len(buf)
	var head [recordHead]byte
	buf = append(buf, head[:]...)
	for _, p := range parts {
		buf = append(buf, p...)
	}
	r := buf[at:]
	binary.LittleEndian.PutUint32(r[4:], uint32(len(r)))
	binary.LittleEndian.PutUint64(r[8:], write^c.mask)
	binary.LittleEndian.PutUint32(r[16:], start)
	r[20] = byte(k)
	binary.LittleEndian.PutUint32(r, crc32.Update(c.seed, castagnoli, r[4:]))
	return append(buf, head[:recordLen(len(r)-recordHead)-len(r)]...)
}

// parse reads the record at the start of b and returns the space that it takes. ok is false if
// there is none.
func (c codec) parse(b []byte) (r record, n int, ok bool) {
	if len(b) < recordHead {
		return r, 0, false
	}
	length := binary.LittleEndian.Uint32(b[4:])
	if length < recordHead || int64(length) > int64(len(b)) ||
		crc32.Update(c.seed, castagnoli, b[4:length]) != binary.LittleEndian.Uint32(b) {
		return r, 0, false
	}
	r = record{kind: kind(b[20]), body: b[recordHead:length:length]}
	r.write, r.start = binary.LittleEndian.Uint64(b[8:])^c.mask, binary.LittleEndian.Uint32(b[16:])
	return r, recordLen(len(r.body)), true
}

// An entry's body: uint64 group, index, term, time of its appending in Unix nanoseconds (0 for
// none), uint32 length of the extensions, uint8 type, 3 zeros, extensions, data.
const entryHead = 40

func appendEntryHead(buf []byte, group uint64, l *raft.Log) []byte {
	le := binary.LittleEndian
	buf = le.AppendUint64(buf, group)
	buf = le.AppendUint64(buf, l.Index)
	buf = le.AppendUint64(buf, l.Term)
	appended := int64(0)
	if !l.AppendedAt.IsZero() {
		appended = l.AppendedAt.UnixNano()
	}
	buf = le.AppendUint64(buf, uint64(appended))
	buf = le.AppendUint32(buf, uint32(len(l.Extensions)))
	return append(buf, byte(l.Type), 0, 0, 0)
}

// parseEntry reads an entry, which points into body.
func parseEntry(body []byte) (group uint64, l raft.Log, ok bool) {
	if len(body) < entryHead {
		return 0, l, false
	}
	le := binary.LittleEndian
	n := int64(le.Uint32(body[32:]))
	rest := body[entryHead:]
	if n > int64(len(rest)) {
		return 0, l, false
	}
	l = raft.Log{Index: le.Uint64(body[8:]), Term: le.Uint64(body[16:]), Type: raft.LogType(body[36]), Data: rest[n:]}
	if n > 0 {
		l.Extensions = rest[:n:n]
	}
	if t := int64(le.Uint64(body[24:])); t != 0 {
		l.AppendedAt = time.Unix(0, t)
	}
	return le.Uint64(body), l, l.Index > 0
}

// appendStates appends the states of a group: uint64 group, uint32 number, and for each uint32
// length of the key and the key, uint32 length of the value and the value.
func appendStates(buf []byte, group uint64, list []state) []byte {
	le := binary.LittleEndian
	buf = le.AppendUint64(buf, group)
	buf = le.AppendUint32(buf, uint32(len(list)))
	for _, s := range list {
		buf = le.AppendUint32(buf, uint32(len(s.key)))
		buf = append(buf, s.key...)
		buf = le.AppendUint32(buf, uint32(len(s.value)))
		buf = append(buf, s.value...)
	}
	return buf
}

// state is one key and value of a raft.StableStore.
type state struct {
	key   string
	value []byte
}

// parseStates reads the states of one group from the start of b and returns what follows.
func parseStates(b []byte) (group uint64, list []state, rest []byte, ok bool) {
	if len(b) < 12 {
		return 0, nil, nil, false
	}
	le := binary.LittleEndian
	group, n, b := le.Uint64(b), le.Uint32(b[8:]), b[12:]
	field := func() []byte {
		if len(b) < 4 || int64(le.Uint32(b)) > int64(len(b)-4) {
			ok = false
			return nil
		}
		f := b[4 : 4+le.Uint32(b)]
		b = b[4+len(f):]
		return f
	}
	ok = true
	for ; n > 0 && ok; n-- {
		key := field()
		value := field()
		list = append(list, state{string(key), append([]byte(nil), value...)})
	}
	return group, list, b, ok
}
