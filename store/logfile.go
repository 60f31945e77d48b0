package store

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math"

	"github.com/brokerd/brokerd/internal/diskread"
)

// Badger's log files, the value log and the logs of memtables, are a header and a row of entries:
//
//	meta 1 | user meta 1 | uvarint key length | uvarint value length | uvarint expiry | key | value | CRC-32C 4 of all before
//
// A key ends with its version, stored as its complement. Badger reads such a file up to the first
// entry that it cannot read, and cuts off the rest. The store reads them itself, to find out what
// is behind a damaged place before Badger opens them, and which blocks of a file are live.

// logHeaderLen is the length of the header: id of an encryption key, 0 for none, and an
// initialization vector.
const logHeaderLen = 20

// Flags in the meta byte of a log entry.
const (
	metaDelete  = 1 << 0 // a tombstone
	metaPointer = 1 << 1 // the value is a pointer into the value log
	metaTxn     = 1 << 6 // part of a transaction
	metaTxnEnd  = 1 << 7 // marks the end of a transaction
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// logEntry is one entry; its slices point into the file.
type logEntry struct {
	meta     byte
	userMeta byte
	key      []byte // without version
	version  uint64
	value    []byte
	raw      []byte // the whole encoded entry
}

// offsetIn returns where e begins in the file b, from which it was read.
func (e logEntry) offsetIn(b []byte) int { return cap(b) - cap(e.raw) }

// entryHeader has the lengths of an entry's header, key and value.
type entryHeader struct{ own, key, value int64 }

// maxEntryHeader is the length of the longest header.
const maxEntryHeader = 2 + 2*binary.MaxVarintLen32 + binary.MaxVarintLen64

func (h entryHeader) entryLen() int64 { return h.own + h.key + h.value + crc32.Size }

// parseEntryHeader reads the header at the start of b.
func parseEntryHeader(b []byte) (h entryHeader, ok bool) {
	if len(b) < 2 {
		return h, false
	}
	at := 2
	var lens [3]uint64
	for i := range lens {
		v, n := binary.Uvarint(b[at:min(len(b), at+binary.MaxVarintLen64)])
		if n <= 0 {
			return h, false
		}
		lens[i], at = v, at+n
	}
	ok = lens[0] > 8 && lens[0] <= math.MaxUint16 && lens[1] <= math.MaxUint32
	return entryHeader{int64(at), int64(lens[0]), int64(lens[1])}, ok
}

// parseLogEntry reads the entry at the start of b. If sound is false, the checksum is wrong and the
// fields cannot be trusted.
func parseLogEntry(b []byte) (e logEntry, sound, ok bool) {
	h, ok := parseEntryHeader(b)
	if !ok || int64(len(b)) < h.entryLen() {
		return e, false, false
	}
	end := h.entryLen() - crc32.Size
	key := b[h.own : h.own+h.key]
	e = logEntry{
		meta:     b[0],
		userMeta: b[1],
		key:      key[:len(key)-8],
		version:  ^binary.BigEndian.Uint64(key[len(key)-8:]),
		value:    b[h.own+h.key : end],
		raw:      b[:end+crc32.Size],
	}
	return e, crc32.Checksum(b[:end], castagnoli) == binary.BigEndian.Uint32(b[end:]), true
}

// hole is a range of a log file that holds no entry.
type hole struct{ from, to int }

// scanLog calls f for every sound entry. It returns where the last one ends, and the damaged ranges
// between entries. What is behind the last entry is not among them: it is the preallocated rest of
// the file, or what a crash left unfinished.
func scanLog(b []byte, f func(e logEntry)) (end int, holes []hole) {
	end = min(logHeaderLen, len(b))
	for at := end; at < len(b); {
		if e, sound, ok := parseLogEntry(b[at:]); ok && sound {
			if at > end {
				holes = append(holes, hole{end, at})
			}
			f(e)
			at += len(e.raw)
			end = at
			continue
		}
		at = nextCandidate(b, at+1)
	}
	return end, holes
}

// nextCandidate returns the next place at which an entry may begin, judged by the first byte of its
// key.
func nextCandidate(b []byte, at int) int {
	for ; at+logEntryMin <= len(b); at++ {
		for at%blankRun == 0 && bytes.HasPrefix(b[at:], zeros[:blankRun+logEntryMin]) {
			at += blankRun
		}
		// The lengths take at least three bytes; a key length up to 127 takes one, and a longer one
		// belongs to padding.
		if n := b[at+2]; n <= 8 || n >= 0x80 {
			continue
		}
		for k := at + 5; k < at+5+6 && k < len(b); k++ {
			switch b[k] {
			case prefixBlock, prefixBody, prefixGone, prefixMark, prefixSpill, prefixState, prefixPart, prefixAnchor, prefixRedo, '!':
				return at
			}
		}
	}
	return len(b)
}

// blankRun is how many zeros a scan skips at once. A file system without holes has megabytes of them.
const blankRun = 1 << 10

const logEntryMin = 2 + 3 + 9 + crc32.Size

// appendLogEntry appends e with the given meta byte.
func appendLogEntry(buf []byte, e logEntry, meta byte) []byte {
	at := len(buf)
	buf = append(buf, e.raw[:len(e.raw)-crc32.Size]...)
	buf[at] = meta
	return binary.BigEndian.AppendUint32(buf, crc32.Checksum(buf[at:], castagnoli))
}

// withFile calls f with the content of a file, if that exists. Zeros at its end may be left out.
func withFile(name string, f func(b []byte) error) error {
	b, unmap, err := mapFile(name)
	if err != nil {
		return ignoreMissing(err)
	}
	defer unmap()
	return diskread.Mapped(name, func() error { return f(b) })
}

// pointer is the place of an entry in the value log.
type pointer struct {
	file     uint32
	from, to int64
}

// parsePointer reads pointerLen bytes: file 4 | length 4 | offset 4.
func parsePointer(b []byte) pointer {
	native := binary.NativeEndian
	from := int64(native.Uint32(b[8:]))
	return pointer{native.Uint32(b), from, from + int64(native.Uint32(b[4:]))}
}
