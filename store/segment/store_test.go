package segment

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"testing"

	_ "github.com/brokerd/brokerd/test/kit/testchecks"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

var (
	must   = testmust.Succeed
	testID = ID{Queue: 7, Serial: 2}
)

const testSize = 64 << 10

// generate returns a frame for each size. Three blocks in a row have the same time.
func generate(at Mark, sizes ...int) (list []Frames) {
	for i, size := range sizes {
		f := Frames{Data: bytes.Repeat([]byte{byte(i + 1)}, HeaderLen+size)}
		f.Range = Range{at, Mark{at.Position + int64(len(f.Data)), at.Offset + uint64(1+i%5), int64(1 + i/3)}}
		testID.PutHeader(f.Data, f.Range, crc32.Checksum(f.Data[HeaderLen:], castagnoli))
		list, at = append(list, f), f.To
	}
	return list
}

// sample is a Store with one stream, whose frames were written in random order.
type sample struct {
	*Store
	frames []Frames
	valid  Range
	all    []byte
}

func newSample(t testing.TB, disk Disk) *sample {
	r := rand.New(rand.NewPCG(1, 1))
	sizes := make([]int, 120)
	for i := range sizes {
		sizes[i] = r.IntN([]int{10, 100, 3000}[r.IntN(3)])
	}
	sizes[60] = 2 * testSize
	store, err := Open(disk, testSize, nil)
	must(t, err)
	s := &sample{Store: store, frames: generate(Mark{}, sizes...)}
	for i, k := range r.Perm(len(sizes)) {
		must(t, s.Write(testID, s.frames[k]))
		s.all, s.valid.To = append(s.all, s.frames[i].Data...), s.frames[i].To
	}
	return s
}

// watchedDisk is a Disk that notes the opened files, and how far each was evicted.
type watchedDisk struct {
	Disk
	ends map[string]int64
}

type evictedFile struct {
	File
	note func(end int64)
}

func (d watchedDisk) Open(name string, create bool) (File, error) {
	f, err := d.Disk.Open(name, create)
	d.ends[name] = 0
	return evictedFile{f, func(end int64) { d.ends[name] = end }}, err
}

func (f evictedFile) Evict(at, n int64) { f.note(at + n) }

func TestSeekOpensFewFiles(t *testing.T) {
	t.Parallel()
	disk := watchedDisk{Dir(t.TempDir()), map[string]int64{}}
	s, err := Open(disk, testSize, nil)
	must(t, err)
	frames := generate(Mark{}, slices.Repeat([]int{1000}, 2000)...)
	for _, f := range frames {
		must(t, s.Write(testID, f))
	}
	for i := 0; i < len(frames); i += 37 {
		clear(disk.ends)
		got, err := s.Read(testID, Range{To: frames[len(frames)-1].To}, Target{ByOffset, frames[i].From.Offset}, 1)
		if err != nil || got.Range != frames[i].Range || len(disk.ends) > 2 {
			t.Fatalf("frame %d: got %+v, %v from %d files", i, got.Range, err, len(disk.ends))
		}
	}
}

func TestEvictBehind(t *testing.T) {
	t.Parallel()
	const size = 2 * evictStep
	disk := watchedDisk{Dir(t.TempDir()), map[string]int64{}}
	s, err := Open(disk, size, nil)
	must(t, err)
	for _, f := range generate(Mark{}, 100, evictStep, 3*evictStep, 100) {
		must(t, s.Write(testID, f))
		s.EvictBehind(testID, f.Range)
	}
	want := map[string]int64{s.name(testID, 0): IndexLen + size, s.name(testID, size): IndexLen + evictStep, s.name(testID, 2*size): 0}
	if !maps.Equal(disk.ends, want) {
		t.Errorf("evicted up to %v, want %v", disk.ends, want)
	}
}

// check reads each frame by each key. A read must return what was written, or damage that includes
// the frame. check returns the number of frames that cannot be read.
func (s *sample) check(t testing.TB, limit int64) (damaged int) {
	for _, want := range s.frames {
		targets := []Target{{ByOffset, want.From.Offset}, {ByOffset, want.To.Offset - 1}, {ByPosition, uint64(want.To.Position - 1)}}
		if want.To.Time > want.From.Time {
			targets = append(targets, Target{ByTime, uint64(want.To.Time)})
		}
		for i, target := range targets {
			got, err := s.Read(testID, s.valid, target, limit)
			if d, ok := errors.AsType[*Damage](err); ok && d.From.Offset <= want.From.Offset && d.To.Offset >= want.To.Offset {
				if i == 0 {
					damaged++
				}
			} else if err != nil || got.From != want.From || got.Bytes() < want.Bytes() || got.Bytes() > max(want.Bytes(), 2*limit) ||
				!bytes.Equal(got.Data, s.all[got.From.Position:got.To.Position]) {
				t.Fatalf("%+v: got %+v, %v, want %+v", target, got.Range, err, want.Range)
			}
			got.Buffer.Done()
		}
	}
	return damaged
}

func TestDamage(t *testing.T) {
	t.Parallel()
	overwrite := func(s *sample, at int64, n int) error {
		return s.writeFile(s.name(testID, 0), at, bytes.Repeat([]byte{0xff}, n), nil)
	}
	for name, c := range map[string]struct {
		harm        func(s *sample) error
		least, most int // frames lost
		indexed     bool
	}{
		"none":         {func(*sample) error { return nil }, 0, 0, true},
		"block":        {func(s *sample) error { return overwrite(s, testSize-1, 1) }, 1, 1, true},
		"header":       {func(s *sample) error { return overwrite(s, s.frames[9].From.Position+30, 1) }, 1, 4, true},
		"index":        {func(s *sample) error { return overwrite(s, -IndexLen, IndexLen) }, 0, 0, false},
		"missing file": {func(s *sample) error { return os.Remove(s.Path(testID, 0)) }, 61, 61, false},
		"short file":   {func(s *sample) error { return os.Truncate(s.Path(testID, 0), IndexLen+s.frames[50].From.Position) }, 11, 11, true},
		"wrong file":   {func(s *sample) error { return os.Rename(s.Path(testID, 0), s.Path(testID, testSize)) }, 61, 61, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSample(t, Dir(t.TempDir()))
			must(t, c.harm(s))
			if n, indexed := s.check(t, 0), s.Indexed(testID, s.valid); n < c.least || n > c.most || indexed != c.indexed {
				t.Errorf("%d frames are lost and indexed is %v, want %d to %d and %v", n, indexed, c.least, c.most, c.indexed)
			}
			must(t, s.Write(testID, testID.Verify(Mark{}, s.all)))
			if n := s.check(t, 5000); n > 0 || !s.Indexed(testID, s.valid) {
				t.Errorf("the index or %d frames are damaged after the repair", n)
			}
		})
	}
}

func TestReclaim(t *testing.T) {
	t.Parallel()
	dir := Dir(t.TempDir())
	s := newSample(t, dir)
	must(t, s.Write(ID{Queue: 8}, s.frames[0]))
	must(t, s.Sync())
	var err error
	s.Store, err = Open(dir, testSize, map[ID]Range{testID: s.valid})
	must(t, err)
	for ; len(s.frames) > 0; s.check(t, 0) {
		s.valid.From, s.frames = s.frames[19].To, s.frames[20:]
		_, err := s.Reclaim(func(ID) Range { return s.valid })
		must(t, err)
		want := min(s.valid.Bytes(), s.valid.To.Position/testSize-s.valid.From.Position/testSize+1)
		if names, _ := dir.List(); int64(len(names)) != want {
			t.Fatalf("%+v has the files %v, want %d", s.valid, names, want)
		}
	}
}

func TestRestartKeepsTheFileInWhichAStreamBegins(t *testing.T) {
	t.Parallel()
	dir := Dir(t.TempDir())
	s := newSample(t, dir)
	must(t, s.Sync())
	s.valid.From, s.frames = s.frames[0].To, s.frames[1:]
	var err error
	s.Store, err = Open(dir, testSize, map[ID]Range{testID: s.valid})
	must(t, err)
	if n := s.check(t, 0); n > 0 {
		t.Errorf("trimming the first frame has cost %d others", n)
	}
}

// memory is a Disk without deletion that injects errors.
type memory struct {
	Disk
	files              map[string][]byte
	failOpen, failSync error
}

type memoryFile struct {
	File
	data     []byte
	failSync error
}

func (m *memory) List() ([]string, error) { return nil, nil }
func (m *memory) Sync() error             { return nil }

func (m *memory) Open(name string, create bool) (File, error) {
	switch {
	case m.failOpen != nil:
		return nil, m.failOpen
	case m.files[name] == nil && !create:
		return nil, fs.ErrNotExist
	case m.files[name] == nil:
		m.files[name] = make([]byte, IndexLen+testSize)
	}
	return memoryFile{data: m.files[name], failSync: m.failSync}, nil
}

func (f memoryFile) ReadAt(b []byte, at int64) (int, error) {
	return bytes.NewReader(f.data).ReadAt(b, at)
}
func (f memoryFile) WriteAt(b []byte, at int64) (int, error) { return copy(f.data[at:], b), nil }
func (f memoryFile) Sync() error                             { return f.failSync }
func (f memoryFile) Evict(int64, int64)                      {}
func (f memoryFile) Close() error                            { return nil }

func TestTransientAndFinalErrors(t *testing.T) {
	t.Parallel()
	disk := &memory{files: map[string][]byte{}}
	s := newSample(t, disk)
	disk.failOpen = syscall.EMFILE
	if _, err := s.Read(testID, s.valid, Target{}, 0); !errors.Is(err, syscall.EMFILE) || s.Sync() != syscall.EMFILE {
		t.Errorf("without file descriptors: %v, %v", err, s.Sync())
	}
	disk.failOpen = nil
	for _, disk.failSync = range []error{syscall.EIO, nil} {
		if err := s.Sync(); !errors.Is(err, ErrSync) {
			t.Errorf("got %v, want %v", err, ErrSync)
		}
	}
}

// FuzzRead overwrites a part of a file, and cuts off its end.
func FuzzRead(f *testing.F) {
	f.Add(uint8(0), uint32(IndexLen+28), []byte{0xff, 0xff, 0xff, 0xff}, uint32(0), uint16(100))
	f.Add(uint8(2), uint32(8), []byte("index"), uint32(30000), uint16(9000))
	f.Fuzz(func(t *testing.T, file uint8, at uint32, patch []byte, cut uint32, limit uint16) {
		disk := &memory{files: map[string][]byte{}}
		s := newSample(t, disk)
		name := s.name(testID, int64(int(file)%len(disk.files))*testSize)
		data := disk.files[name]
		copy(data[at%uint32(len(data)):], patch)
		disk.files[name] = data[:uint32(len(data))-cut%uint32(len(data))]
		s.check(t, int64(limit))
	})
}

// BenchmarkStore writes 256 MiB in blocks of 64 KiB, and reads them from the page cache.
func BenchmarkStore(b *testing.B) {
	s, err := Open(Dir(b.TempDir()), 32<<20, nil)
	must(b, err)
	var valid Range
	for range 4096 {
		f := generate(valid.To, 64<<10)[0]
		must(b, s.Write(testID, f))
		valid.To = f.To
	}
	must(b, s.Sync())
	read := func(b *testing.B, offset uint64, limit int64) uint64 {
		f, err := s.Read(testID, valid, Target{ByOffset, offset}, limit)
		must(b, err)
		f.Buffer.Done()
		return f.To.Offset
	}
	b.Run("replay", func(b *testing.B) {
		for b.SetBytes(valid.Bytes()); b.Loop(); {
			for offset := uint64(0); offset < valid.To.Offset; {
				offset = read(b, offset, 512<<10)
			}
		}
	})
	b.Run("seek", func(b *testing.B) {
		for b.Loop() {
			read(b, rand.Uint64N(valid.To.Offset), 0)
		}
	})
}
