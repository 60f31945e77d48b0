package segment

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// modelSize makes small files, so that a few frames fill one.
const modelSize = 4 * pageLen

// modelStream is what the owner of a Store has recorded of a stream.
type modelStream struct {
	id     ID
	valid  Range
	frames []Frames // those of valid
}

// model is a Store with the streams that it must hold.
type model struct {
	t       *testing.T
	draw    testawkward.Source
	dir     Dir
	store   *Store
	streams []*modelStream
}

// TestModel appends to streams, trims them and reclaims their space, with restarts between the steps.
// All that is recorded must be readable, and no file may outlast its last frame.
func TestModel(t *testing.T) {
	t.Parallel()
	m := &model{t: t, draw: testawkward.New(testwait.Rand(t)), dir: Dir(t.TempDir())}
	for _, id := range []ID{{1, 1}, {1, 11}, {11, 1}} { // the names of their files begin alike
		m.streams = append(m.streams, &modelStream{id: id})
	}
	m.open()
	restart := m.draw.Restarts()
	for range testwait.Rounds(800) {
		s := testawkward.Pick(m.draw, m.streams...)
		testawkward.Pick(m.draw, m.append, m.append, m.append, m.trim, m.trim, m.reclaim)(s)
		if restart() {
			must(t, m.store.Sync())
			m.open()
		}
		for _, s := range m.streams {
			m.read(s)
		}
	}
}

func (m *model) live() map[ID]Range {
	live := map[ID]Range{}
	for _, s := range m.streams {
		live[s.id] = s.valid
	}
	return live
}

func (m *model) open() {
	var err error
	m.store, err = Open(m.dir, modelSize, m.live())
	must(m.t, err)
	m.expectNoSpareFiles("a restart")
}

// append writes a frame that ends next to the end of a slot, a page or a file, or fills more files
// than one Reclaim deletes.
func (m *model) append(s *modelStream) {
	at := s.valid.To
	unit := testawkward.Pick(m.draw, modelSize/slots, pageLen, pageLen, modelSize)
	length := m.draw.Size(unit) - int(at.Position)%unit
	if testawkward.Pick(m.draw, 0, 1, 2, 3, 4, 5, 6, 7) == 0 {
		length += (reclaimStep - 1) * modelSize
	}
	for length <= HeaderLen {
		length += unit
	}
	f := Frames{Data: bytes.Repeat([]byte{byte(at.Offset%255 + 1)}, length)}
	f.Range = Range{at, Mark{at.Position + int64(length), at.Offset + 2, at.Time + 1}}
	s.id.PutHeader(f.Data, f.Range, crc32.Checksum(f.Data[HeaderLen:], castagnoli))
	must(m.t, m.store.Write(s.id, f))
	s.frames, s.valid.To = append(s.frames, f), f.To
}

func (m *model) trim(s *modelStream) {
	if n := min(len(s.frames), testawkward.Pick(m.draw, 1, 1, 2, len(s.frames))); n > 0 {
		s.valid.From, s.frames = s.frames[n-1].To, s.frames[n:]
	}
}

func (m *model) reclaim(*modelStream) {
	live := m.live()
	for more := true; more; {
		var err error
		more, err = m.store.Reclaim(func(id ID) Range { return live[id] })
		must(m.t, err)
	}
	m.expectNoSpareFiles("reclaiming")
}

// expectNoSpareFiles allows an empty stream the file in which it will continue.
func (m *model) expectNoSpareFiles(after string) {
	var needed []string
	for _, s := range m.streams {
		for at := s.valid.From.Position / modelSize * modelSize; at < s.valid.To.Position; at += modelSize {
			needed = append(needed, fmt.Sprintf(nameFormat, s.id.Queue, s.id.Serial, at))
		}
	}
	names, err := m.dir.List()
	must(m.t, err)
	for _, name := range names {
		if !slices.Contains(needed, name) {
			m.t.Fatalf("%s is left after %s, with the streams %+v", name, after, m.live())
		}
	}
}

func (m *model) read(s *modelStream) {
	for _, want := range s.frames {
		target := testawkward.Pick(m.draw, Target{ByOffset, want.From.Offset}, Target{ByOffset, want.To.Offset - 1},
			Target{ByPosition, uint64(want.To.Position - 1)}, Target{ByTime, uint64(want.To.Time)})
		got, err := m.store.Read(s.id, s.valid, target, 0)
		if err != nil || got.Range != want.Range || !bytes.Equal(got.Data, want.Data) {
			m.t.Fatalf("stream %v with %+v, %+v: got %+v, %v, want %+v", s.id, s.valid, target, got.Range, err, want.Range)
		}
		got.Buffer.Done()
	}
}
