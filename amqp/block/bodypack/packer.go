package bodypack

import (
	"bytes"
	"maps"
	"time"

	"github.com/cespare/xxhash/v2"
)

// IdleTime is how long an unused window is kept; see Packer.Expire.
const IdleTime = 10 * time.Second

// Packer is the sending end of a link. The zero value is ready.
type Packer struct {
	// Window must begin like the receiver's. Only the Packer may change it.
	Window Window
	// MaxReferences is how often a body is left out before it is carried again. 0 is no limit.
	MaxReferences int

	sent map[uint64]sentBody // by hash; some have left the window
	used time.Time
}

type sentBody struct {
	number     uint64 // see Window.added
	references int
}

// Pack returns data without those bodies that the receiver has, or data itself if it has none. spans
// must be ascending, not empty and not overlap. Without spans there are no marks.
func (p *Packer) Pack(data []byte, spans []Span) (carried, marks []byte) {
	if len(spans) == 0 {
		return data, nil
	}
	p.used = time.Now()
	copied, marked := 0, 0 // the positions in data that carried and marks have reached
	for _, s := range spans {
		nth := p.refer(s.In(data))
		marks = mark{s.Pos - marked, s.Len, nth}.appendTo(marks)
		marked = s.Pos + s.Len
		if nth > 0 {
			carried = append(carried, data[copied:s.Pos]...)
			copied = marked
		}
	}
	if copied == 0 {
		return data, marks
	}
	return append(carried, data[copied:]...), marks
}

// refer returns the place of body in the window, or adds it and returns 0.
func (p *Packer) refer(body []byte) int {
	hash := xxhash.Sum64(body)
	known := p.sent[hash]
	usable := p.MaxReferences == 0 || known.references < p.MaxReferences
	if !usable || !bytes.Equal(p.Window.newest(p.placeOf(known)), body) {
		p.add(hash, body)
		return 0
	}
	known.references++
	p.sent[hash] = known
	return int(p.placeOf(known))
}

func (p *Packer) placeOf(b sentBody) uint64 { return p.Window.added - b.number + 1 }

// Add enters a body that the receiver has got in another way, and passed to Window.Add.
func (p *Packer) Add(body []byte) { p.add(xxhash.Sum64(body), body) }

func (p *Packer) add(hash uint64, body []byte) {
	if p.sent == nil {
		p.sent = map[uint64]sentBody{}
	}
	p.Window.Add(body)
	p.sent[hash] = sentBody{number: p.Window.added}
	if len(p.sent) > 2*len(p.Window.bodies) {
		maps.DeleteFunc(p.sent, func(_ uint64, b sentBody) bool { return p.Window.newest(p.placeOf(b)) == nil })
	}
}

// Expire frees a window that was not used for IdleTime, or that takes too much of the node's memory, and
// reports whether it did. The receiver should then call Window.Clear, before it unpacks anything that is
// packed later. The sender thus bounds both ends, at the price of carrying some bodies once more. A
// single body stays whatever its size, because each of its copies would have to be carried otherwise.
func (p *Packer) Expire() bool {
	if p.sent == nil {
		return false
	}
	excessive := len(p.Window.bodies) > 1 && p.Window.Tally.Excessive()
	if !excessive && time.Since(p.used) < IdleTime {
		return false
	}
	p.Clear()
	return true
}

// Clear frees the window in any case. The receiver should follow as after Expire.
func (p *Packer) Clear() {
	p.Window.Clear()
	p.sent = nil
}
