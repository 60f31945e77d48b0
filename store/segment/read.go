package segment

import (
	"cmp"
	"fmt"

	"github.com/brokerd/brokerd/internal/diskread"
)

// Damage is the error for a range whose bytes are wrong or missing.
type Damage struct{ Range }

func (d *Damage) Error() string {
	return fmt.Sprintf("offsets %d to %d cannot be read", d.From.Offset, d.To.Offset-1)
}

// Unreadable is the error for a file that cannot be read now.
type Unreadable struct {
	From, To int64 // the positions that the file is for
	Err      error
}

func (u *Unreadable) Error() string { return u.Err.Error() }
func (u *Unreadable) Unwrap() error { return u.Err }

// hint is the offset at which a read has ended. Store.hints saves a sequential reader the search.
type hint struct {
	id     ID
	offset uint64
}

const maxHints = 1024

// Read returns the frame that t selects, or the first if t lies before valid, and those after it up
// to about limit bytes. All of valid must have been written, and t must not lie after it. The error
// is a *Damage if the selected frame is damaged or missing, and else an *Unreadable.
func (s *Store) Read(id ID, valid Range, t Target, limit int64) (Frames, error) {
	r := s.newReader(id, valid)
	defer r.close()
	s.mu.Lock()
	at, ok := s.hints[hint{id, t.Value}]
	s.mu.Unlock()
	if !ok || t.Key != ByOffset || at.Position < valid.From.Position || at.Position >= valid.To.Position {
		at = r.walk(r.search(t), t)
	}
	f, err := r.frames(at, limit)
	if err != nil {
		return Frames{}, cmp.Or(r.err, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.hints) == maxHints {
		clear(s.hints)
	}
	s.hints[hint{id, f.To.Offset}] = f.To
	return f, nil
}

// Indexed reports whether the index slots of a written range are intact. Writing the range again
// restores them. Slots that cannot be read do not count.
func (s *Store) Indexed(id ID, written Range) bool {
	r := s.newReader(id, written)
	defer r.close()
	for i := written.From.Position / s.stride; i < written.To.Position/s.stride; i++ {
		if _, ok := r.slot(i); !ok {
			return r.err != nil
		}
	}
	return true
}

// reader reads one stream, with one file open at a time. Bytes that it cannot read appear as zeros,
// which fail the checksums.
type reader struct {
	*Store
	id      ID
	valid   Range
	number  int64 // of the current file, or -1
	file    File  // nil if that is missing
	err     error // the first error that is no sign of damage; nothing is read after it
	scratch [HeaderLen]byte
}

func (s *Store) newReader(id ID, valid Range) *reader {
	s.readers <- struct{}{}
	return &reader{Store: s, id: id, valid: valid, number: -1}
}

func (r *reader) close() {
	r.closeFile()
	<-r.readers
}

func (r *reader) closeFile() {
	if r.file != nil {
		_ = r.file.Close() // nothing was written
		r.file = nil
	}
}

func (r *reader) readFile(number int64, b []byte, at int64) {
	var n int
	var err error
	if number != r.number && r.err == nil {
		r.closeFile()
		r.number = number
		r.file, err = r.disk.Open(r.name(r.id, number*r.size), false)
	}
	if r.file != nil && r.err == nil {
		n, err = r.file.ReadAt(b, at)
	}
	clear(b[n:])
	if diskread.Failed(err) {
		r.err = &Unreadable{From: number * r.size, To: (number + 1) * r.size, Err: err}
	}
}

func (r *reader) read(b []byte, position int64) {
	for len(b) > 0 {
		n := min(int64(len(b)), r.size-position%r.size)
		r.readFile(position/r.size, b[:n], IndexLen+position%r.size)
		b, position = b[n:], position+n
	}
}

// slot returns the mark in slot i of the stream, and whether it is intact.
func (r *reader) slot(i int64) (Mark, bool) {
	b := r.scratch[:]
	r.readFile(i/slots, b, i%slots*slotLen)
	m := Mark{int64(le.Uint64(b[8:])), le.Uint64(b[16:]), int64(le.Uint64(b[24:]))}
	return m, le.Uint32(b) == r.id.seal(^i, b) && m.Position >= (i+1)*r.stride && m.Position <= r.valid.To.Position
}

// nextMark returns the mark of the first intact slot from i to before end, or else valid.To.
func (r *reader) nextMark(i, end int64) Mark {
	for ; i < end && r.err == nil; i++ {
		if m, ok := r.slot(i); ok {
			return m
		}
	}
	return r.valid.To
}

// markAfter returns the first mark after a position that the index knows.
func (r *reader) markAfter(position int64) Mark {
	return r.nextMark(position/r.stride, r.valid.To.Position/r.stride)
}

// search returns the last mark before t that the index knows. Each file that it looks at may cost
// a disk read, so before it bisects, it tries to enclose t by probes on both sides of an estimate.
func (r *reader) search(t Target) Mark {
	left, aims := r.valid, []int64{-16, 16, -16, 16} // in slots
	for lo, hi := left.From.Position/r.stride, left.To.Position/r.stride; lo < hi; {
		probe := lo + (hi-lo)/2
		if len(aims) > 0 && hi-lo > slots {
			probe, aims = min(max(t.estimate(left)/r.stride+aims[0], lo), hi-1), aims[1:]
		}
		if m := r.nextMark(probe, hi); t.After(m) {
			left.From, lo = m, m.Position/r.stride
		} else {
			left.To, hi = m, probe
		}
	}
	return left.From
}

// walk follows the headers from at, and returns the start of the frame that t selects or whose
// header is damaged.
func (r *reader) walk(at Mark, t Target) Mark {
	window := make([]byte, pageLen)
	for h := header(nil); ; h = h[min(h.frameLen(), int64(len(h))):] {
		if len(h) < HeaderLen {
			h = window[:min(pageLen, r.valid.To.Position-at.Position)]
			r.read(h, at.Position)
		}
		if !r.intact(h, at) || !t.After(h.end(at.Position)) {
			return at
		}
		at = h.end(at.Position)
	}
}

// intact reports whether h is the header of a frame that starts at at and ends within valid.
func (r *reader) intact(h header, at Mark) bool {
	return h.intact(r.id, at.Position) && at.Position+h.frameLen() <= r.valid.To.Position
}

// frames reads the frame that starts at at, and more up to about limit bytes.
func (r *reader) frames(at Mark, limit int64) (Frames, error) {
	h := header(r.scratch[:])
	if r.read(h, at.Position); !r.intact(h, at) {
		return Frames{}, &Damage{Range{at, r.markAfter(at.Position)}}
	}
	first := Range{at, h.end(at.Position)}
	n := first.Bytes()
	if limit > n {
		// Ending at a mark saves reading a part of a frame in vain.
		if n = r.markAfter(at.Position+max(limit-r.stride, 0)).Position - at.Position; n > 2*limit {
			n = limit
		}
	}
	data, buffer := Allocate(n)
	r.read(data, at.Position)
	f := r.id.Verify(at, data)
	if len(f.Data) == 0 {
		buffer.Done()
		return Frames{}, &Damage{first}
	}
	f.Buffer = buffer
	return f, nil
}
