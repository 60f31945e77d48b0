package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"sync"
)

const (
	slots   = 512 // of a file's index
	slotLen = HeaderLen
	// IndexLen is the number of bytes in a file before its frames.
	IndexLen = slots * slotLen
	// maxReaders bounds the reads in progress, each of which has one file open.
	maxReaders = 16
	// writeBackStep is the unit in which written bytes are sent to the disk ahead of Sync. One
	// large sync would delay the journal's syncs on the same disk.
	writeBackStep = 1 << 20
	pageLen       = 4 << 10
)

// ErrSync wraps the error of a failed sync. It is final for the Store, because the kernel may have
// dropped the pages: the owner opens a new one, and repeats its writes since the last Sync.
var ErrSync = errors.New("segments could not be synced")

// Store holds the streams of one group. Calls of Write and Reclaim must not overlap, nor may two of
// Sync. Everything else may run concurrently.
type Store struct {
	disk    Disk
	size    int64 // positions in a file
	stride  int64 // positions for a slot
	readers chan struct{}
	used    map[ID]extent // owned by Write and Reclaim
	failed  error         // owned by Sync

	mu    sync.Mutex
	dirty map[string]struct{} // files written since the last Sync
	hints map[hint]Mark
}

// extent is a range of positions outside which a stream takes no disk space.
type extent struct{ from, to int64 }

const nameFormat = "%d-%d-%016x.segment"

// name returns the name of the file that holds a position.
func (s *Store) name(id ID, position int64) string {
	return fmt.Sprintf(nameFormat, id.Queue, id.Serial, position-position%s.size)
}

// Path returns the path of the file that holds a position.
func (s *Store) Path(id ID, position int64) string { return s.disk.Path(s.name(id, position)) }

// Open returns the Store on disk, and deletes the files that lie outside the live ranges. size is
// the number of positions in a file. It is a multiple of 512, and part of the format.
func Open(disk Disk, size int64, live map[ID]Range) (*Store, error) {
	s := &Store{disk: disk, size: size, stride: size / slots, readers: make(chan struct{}, maxReaders),
		used: map[ID]extent{}, dirty: map[string]struct{}{}, hints: map[hint]Mark{}}
	names, err := disk.List()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		var id ID
		var start int64
		if _, err := fmt.Sscanf(name, nameFormat, &id.Queue, &id.Serial, &start); err != nil || s.name(id, start) != name {
			continue
		}
		if r := live[id]; start < r.To.Position && start+size > r.From.Position {
			s.use(id, extent{start, start + size})
		} else if err := disk.Remove(name); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *Store) use(id ID, e extent) {
	if old, ok := s.used[id]; ok {
		e = extent{min(e.from, old.from), max(e.to, old.to)}
	}
	s.used[id] = e
}

// Write stores frames and their index slots. They are durable after the next Sync. A failed Write
// may be repeated.
func (s *Store) Write(id ID, f Frames) error {
	s.use(id, extent{f.From.Position, f.To.Position})
	index := s.index(id, f)
	for at, data := f.From.Position, f.Data; len(data) > 0; {
		n := min(int64(len(data)), s.size-at%s.size)
		k := ((at+n)/s.stride - at/s.stride) * slotLen
		if err := s.writeFile(s.name(id, at), at%s.size, data[:n], index[:k]); err != nil {
			return err
		}
		at, data, index = at+n, data[n:], index[k:]
	}
	return nil
}

// Remove deletes the file that holds a position, so that Write makes a new one. The caller has a
// verified copy of its frames. A write in place would have to read the sectors that it changes.
func (s *Store) Remove(id ID, position int64) error { return s.disk.Remove(s.name(id, position)) }

func (s *Store) writeFile(name string, at int64, data, index []byte) error {
	f, err := s.disk.Open(name, true)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(data, IndexLen+at); err == nil && len(index) > 0 {
		_, err = f.WriteAt(index, at/s.stride*slotLen)
	}
	if from, to := (IndexLen+at)/writeBackStep, (IndexLen+at+int64(len(data)))/writeBackStep; to > from {
		f.WriteBack(from*writeBackStep, (to-from)*writeBackStep)
	}
	s.mu.Lock()
	s.dirty[name] = struct{}{}
	s.mu.Unlock()
	return errors.Join(err, f.Close())
}

// evictStep is the unit of EvictBehind, and its distance from the last write: the kernel drops only
// pages whose write-back is complete.
const evictStep = 2 * writeBackStep

// EvictBehind releases the page cache behind a sequential writer that expects no readers. Call it
// after each Write. Reusing a few pages is cheaper than filling the cache, and displaces nothing.
func (s *Store) EvictBehind(id ID, written Range) {
	for step := max(written.From.Position/evictStep, 1); step < written.To.Position/evictStep; step++ {
		last := step*evictStep - 1
		if f, err := s.disk.Open(s.name(id, last), false); err == nil {
			f.Evict(IndexLen, last%s.size+1)
			_ = f.Close() // nothing was written
		}
	}
}

// index returns the slots that f determines. The layout of one, little endian: uint32 seal, uint32
// zero, and the fields of a Mark.
func (s *Store) index(id ID, f Frames) []byte {
	slot := f.From.Position / s.stride
	index := make([]byte, (f.To.Position/s.stride-slot)*slotLen)
	b := index
	for _, end := range f.Blocks() {
		for ; slot < end.Position/s.stride; slot, b = slot+1, b[slotLen:] {
			le.PutUint64(b[8:], uint64(end.Position))
			le.PutUint64(b[16:], end.Offset)
			le.PutUint64(b[24:], uint64(end.Time))
			le.PutUint32(b, id.seal(^slot, b))
		}
	}
	return index
}

// Sync makes durable what was written before the call. It may be repeated after any error but
// ErrSync.
func (s *Store) Sync() error {
	s.mu.Lock()
	dirty := s.dirty
	s.dirty = map[string]struct{}{}
	s.mu.Unlock()
	if s.failed != nil || len(dirty) == 0 {
		return s.failed
	}
	err := s.syncFiles(dirty)
	if err != nil {
		s.mu.Lock()
		maps.Copy(s.dirty, dirty)
		s.mu.Unlock()
	}
	return err
}

func (s *Store) syncFiles(names map[string]struct{}) error {
	for name := range names {
		f, err := s.disk.Open(name, false)
		if errors.Is(err, fs.ErrNotExist) { // reclaimed
			continue
		}
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			s.failed = fmt.Errorf("%w: %w", ErrSync, err)
			s.distrust(names)
			return s.failed
		}
	}
	return s.disk.Sync()
}

// distrust drops files from the page cache. ext4 would write a page whose write-back has failed to
// its block again without marking the block as written.
func (s *Store) distrust(names map[string]struct{}) {
	for name := range names {
		if f, err := s.disk.Open(name, false); err == nil {
			_ = f.Sync() // only clean pages are dropped
			f.Evict(0, 0)
			_ = f.Close()
		}
	}
}

// reclaimStep bounds the files that one Reclaim deletes, so that writes do not wait long.
const reclaimStep = 8

// Reclaim frees the disk space before each stream's live range, and all of it if that is empty. It
// needs no free space itself. If more is true, another call frees more.
func (s *Store) Reclaim(live func(ID) Range) (more bool, err error) {
	removed := 0
	for id, e := range s.used {
		r := live(id)
		for e.from < e.to && (r.Bytes() == 0 || e.from/s.size < r.From.Position/s.size) {
			if removed++; removed > reclaimStep {
				return true, nil
			}
			if err := s.disk.Remove(s.name(id, e.from)); err != nil {
				return false, err
			}
			e.from += s.size - e.from%s.size
			s.used[id] = e
		}
		if e.from >= e.to {
			delete(s.used, id)
		} else if first := r.From.Position; first-e.from >= s.stride {
			if err := s.discard(id, first); err != nil {
				return false, err
			}
			s.used[id] = extent{first, max(e.to, first+1)} // the file still exists
		}
	}
	return false, nil
}

// discard frees the frames before a position in its file.
func (s *Store) discard(id ID, position int64) error {
	f, err := s.disk.Open(s.name(id, position), false)
	if err != nil {
		return unlessMissing(err)
	}
	f.Discard(IndexLen, position%s.size/pageLen*pageLen)
	return f.Close()
}
