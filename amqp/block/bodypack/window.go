package bodypack

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/budget"
)

// DefaultLimit is the size in bytes of the window of a lasting connection. It is part of their protocols.
const DefaultLimit = 4 << 20

// maxUnpacked bounds what a few marks can make a receiver allocate.
const maxUnpacked = block.MaxRecordLen

// ErrMarks reports marks that do not match their data or the window.
var ErrMarks = errors.New("a reference to a shared body makes no sense")

// Window holds copies of the latest shared bodies of one direction of a link. The zero value is ready.
type Window struct {
	// Limit bounds the bytes of the bodies, but the newest stays whatever its size. 0 is DefaultLimit.
	Limit int
	// Tally counts those bytes. It may be nil, and its owner closes it.
	Tally *budget.Tally

	borrows bool
	bodies  [][]byte // oldest first
	bytes   int
	added   uint64 // the number of the newest body, from 1
}

// Borrowing returns a window that copies nothing and forgets nothing. It is for data that stays in
// memory, unchanged, while the window is in use.
func Borrowing() Window { return Window{Limit: math.MaxInt, borrows: true} }

// Add enters a body. Both ends must add the same ones.
func (w *Window) Add(body []byte) {
	var spare []byte
	w.bytes += len(body)
	for w.bytes > cmp.Or(w.Limit, DefaultLimit) && len(w.bodies) > 0 {
		spare = w.bodies[0]
		w.bytes -= len(spare)
		w.bodies[0] = nil
		w.bodies = w.bodies[1:]
	}
	if fits := cap(spare) >= len(body) && cap(spare) <= len(body)+len(body)/4; !fits {
		spare = nil
	}
	if !w.borrows {
		body = append(spare[:0], body...)
	}
	w.bodies = append(w.bodies, body)
	w.added++
	w.Tally.Set(int64(w.bytes))
}

// Clear frees the bodies; see Packer.Expire.
func (w *Window) Clear() {
	w.bodies, w.bytes = nil, 0
	w.Tally.Set(0)
}

// newest returns the nth newest body, from 1, or nil. It is valid until the next Add.
func (w *Window) newest(n uint64) []byte {
	if n == 0 || n > uint64(len(w.bodies)) {
		return nil
	}
	return w.bodies[len(w.bodies)-int(n)]
}

// mark describes one body; see the package comment.
type mark struct{ gap, length, nth int }

func (m mark) appendTo(marks []byte) []byte {
	for _, n := range [...]int{m.gap, m.length, m.nth} {
		marks = binary.AppendUvarint(marks, uint64(n))
	}
	return marks
}

// MaxMarksLen bounds the marks of so many bytes of data, if a Finder has chosen their spans.
func MaxMarksLen(size int64) int64 { return size / block.SharedBody * 3 * binary.MaxVarintLen32 }

// cutMark reads the first of marks.
func cutMark(marks []byte) (_ mark, rest []byte, ok bool) {
	var numbers [3]int
	for i := range numbers {
		n, used := binary.Uvarint(marks)
		if used <= 0 || n > maxUnpacked {
			return mark{}, nil, false
		}
		numbers[i], marks = int(n), marks[used:]
	}
	return mark{numbers[0], numbers[1], numbers[2]}, marks, true
}

// Omitted returns the number of bytes that are left out according to marks. The error is ErrMarks.
func Omitted(marks []byte) (bytes int, _ error) {
	for len(marks) > 0 {
		m, rest, ok := cutMark(marks)
		if !ok || m.length == 0 || m.length > maxUnpacked-bytes {
			return 0, ErrMarks
		}
		if m.nth > 0 {
			bytes += m.length
		}
		marks = rest
	}
	return bytes, nil
}

// Unpack reverses Packer.Pack. It returns carried itself if nothing was left out. The error is ErrMarks.
func (w *Window) Unpack(carried, marks []byte) ([]byte, error) {
	omitted, err := Omitted(marks)
	if err != nil {
		return nil, err
	}
	data := carried
	if omitted > 0 {
		data = make([]byte, len(carried)+omitted)
	}
	pos := 0
	put := func(b []byte) {
		if omitted > 0 {
			copy(data[pos:], b)
		}
		pos += len(b)
	}
	for len(marks) > 0 {
		var m mark
		m, marks, _ = cutMark(marks) // Omitted has checked them
		if m.gap > len(carried) {
			return nil, ErrMarks
		}
		put(carried[:m.gap])
		carried = carried[m.gap:]
		switch known := w.newest(uint64(m.nth)); {
		case len(known) == m.length:
			put(known)
		case m.nth == 0 && m.length <= len(carried):
			put(carried[:m.length])
			carried = carried[m.length:]
			w.Add(data[pos-m.length : pos])
		default:
			return nil, ErrMarks
		}
	}
	put(carried)
	return data, nil
}
