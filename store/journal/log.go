package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/planted"
)

// Log is the raft.LogStore and raft.StableStore of one Raft group.
type Log struct {
	j     *Journal
	group uint64
	owed  atomic.Int64 // see Reserve

	mu sync.RWMutex
	// places[i] locates the entry with index first+i.
	first  uint64
	places []place
	bytes  int64 // total size of the entries on disk
	// cached holds the newest entries.
	cached      []raft.Log
	cachedBytes int64
	states      map[string][]byte
	voteTerm    []byte // term of a vote, held until Raft sets its candidate

	// submitted counts the queued jobs that change entries, and is guarded by Journal.mu. changes
	// counts those that were applied. copies locates the entries that a Move has rewritten so far.
	submitted, changes uint64
	copies             *Log

	// kept is the first index that DeleteRange preserves when it deletes a prefix.
	kept uint64
	// skip and skipEnd are the next and last index that SkipCommands applies to.
	skip, skipEnd uint64
}

var (
	_ raft.LogStore          = (*Log)(nil)
	_ raft.MonotonicLogStore = (*Log)(nil)
	_ raft.StableStore       = (*Log)(nil)
)

// place is the location of an entry on disk.
type place struct {
	file     *file
	at, size uint32
	kind     raft.LogType
}

func (p place) of(l *raft.Log) place {
	p.kind = l.Type
	return p
}

// IsMonotonic implements raft.MonotonicLogStore: there are no gaps.
func (l *Log) IsMonotonic() bool { return true }

// FirstIndex implements raft.LogStore.
func (l *Log) FirstIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.places) == 0 {
		return 0, nil
	}
	return l.first, nil
}

// LastIndex implements raft.LogStore.
func (l *Log) LastIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.last(), nil
}

// last returns the last index, 0 if there is none.
func (l *Log) last() uint64 {
	if len(l.places) == 0 {
		return 0
	}
	return l.first + uint64(len(l.places)) - 1
}

// Bytes returns the size of the entries on disk.
func (l *Log) Bytes() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.bytes
}

// Span returns the size of the files that were started after the one with the log's first entry.
// None of them can be reused while that entry exists.
func (l *Log) Span() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.places) == 0 {
		return 0
	}
	return l.places[0].span(l.j)
}

// span is Log.Span for the entry at p.
func (p place) span(j *Journal) int64 { return j.begun.Load() - p.file.ordinal }

// Before returns the first index to keep so that the last n bytes of the log remain, or a later
// index if that is needed to bring Span down to span.
func (l *Log) Before(n, span int64) uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	index, rest := l.first, l.bytes
	for _, p := range l.places {
		if rest -= int64(p.size); rest < n && p.span(l.j) <= span {
			break
		}
		index++
	}
	return index
}

// Keep protects the entries from index on when Raft deletes a prefix of the log, because Raft does
// not know the log's other readers. Before the first call all entries are protected.
func (l *Log) Keep(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.kept = index
}

// GetLog implements raft.LogStore.
func (l *Log) GetLog(index uint64, to *raft.Log) error {
	if l.skipped(index) {
		*to = raft.Log{Index: index, Type: raft.LogCommand}
		return nil
	}
	return l.read(index, to)
}

// skipped reports whether GetLog may omit the entry's data, see SkipCommands.
func (l *Log) skipped(index uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if index != l.skip || !l.has(index) {
		return false
	}
	if l.skip++; index == l.skipEnd {
		l.skip = 0
	}
	return l.places[index-l.first].kind == raft.LogCommand
}

func (l *Log) has(index uint64) bool {
	return len(l.places) > 0 && index >= l.first && index <= l.last()
}

// read reads a whole entry.
func (l *Log) read(index uint64, to *raft.Log) error {
	return l.use(index, func(e *raft.Log) error {
		*to = *e
		return nil
	}, func(p place) error {
		b := make([]byte, p.size)
		if _, err := p.file.f.ReadAt(b, int64(p.at)); err != nil {
			return readError(p.file.name, err)
		}
		if r, _, valid := l.j.codec.parse(b); valid && (r.kind == kindEntry || r.kind == kindCopy) {
			if group, e, ok := parseEntry(r.body); ok && group == l.group && e.Index == index {
				*to = e
				return nil
			}
		}
		return fmt.Errorf("%w: no entry at %s:%d", ErrDamaged, p.file.name, p.at)
	})
}

// ReadData fills b with an entry's data, starting at pos. It does not verify the bytes, so the
// caller needs its own checksum. It returns raft.ErrLogNotFound, ErrDamaged or an I/O error.
func (l *Log) ReadData(index uint64, pos uint32, b []byte) error {
	return l.use(index, func(e *raft.Log) error {
		if end := uint64(pos) + uint64(len(b)); end > uint64(len(e.Data)) {
			return fmt.Errorf("%w: %d bytes, not %d", ErrDamaged, len(e.Data), end)
		}
		copy(b, e.Data[pos:])
		return nil
	}, func(p place) error {
		at := int64(p.at) + recordHead + entryHead
		var head [4]byte // entries with extensions are rare, but have them before their data
		_, err := p.file.f.ReadAt(head[:], at-entryHead+32)
		if err == nil {
			_, err = p.file.f.ReadAt(b, at+int64(binary.LittleEndian.Uint32(head[:]))+int64(pos))
		}
		return err
	})
}

// use calls inMemory or onDisk for an entry, without the lock. It repeats onDisk if the entry has
// moved meanwhile, because the old file may have been reused.
func (l *Log) use(index uint64, inMemory func(*raft.Log) error, onDisk func(place) error) (err error) {
	for read := (place{}); ; {
		p, e := l.find(index)
		switch {
		case p.file == nil:
			return raft.ErrLogNotFound
		case e != nil:
			err = inMemory(e)
		case p != read:
			read, err = p, onDisk(p)
			continue
		}
		if err != nil {
			return fmt.Errorf("journal: group %d, entry %d: %w", l.group, index, err)
		}
		return nil
	}
}

// find returns the location of an entry, zero if it does not exist, and the entry if it is cached.
func (l *Log) find(index uint64) (place, *raft.Log) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if !l.has(index) {
		return place{}, nil
	}
	if back := l.last() - index; back < uint64(len(l.cached)) {
		e := l.cached[len(l.cached)-1-int(back)]
		return l.places[index-l.first], &e
	}
	return l.places[index-l.first], nil
}

// SkipCommands makes the next sequential scan from index return commands without reading their
// data. Raft makes such a scan first when it starts, to find membership changes. The last entry is
// always read in full, because Raft votes by its term.
func (l *Log) SkipCommands(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.skip = 0
	if last := l.last(); index >= l.first && index < last {
		l.skip, l.skipEnd = index, last-1
	}
}

// StoreLog implements raft.LogStore.
func (l *Log) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore. It returns when the entries are durable, and retains their
// data. An entry with an existing index replaces the log from there on; one that would leave a gap
// replaces the whole log.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	for _, e := range entries {
		if int64(recordHead+entryHead+len(e.Extensions)+len(e.Data)) > l.j.opt.FileSize/2 {
			return fmt.Errorf("journal: group %d, entry %d of %d bytes: %w", l.group, e.Index, len(e.Data), ErrTooLarge)
		}
	}
	return l.j.submit(&job{kind: kindEntry, log: l, entries: entries})
}

// DeleteRange implements raft.LogStore. The range must be a prefix or a suffix. A suffix is deleted
// durably. A prefix is deleted only as far as Keep allows, and may reappear after a crash.
//
// The whole log counts as a prefix. Entries that Raft replaces from the first one on thus stay
// until one write stores their replacements, and entries appended concurrently are untouched.
func (l *Log) DeleteRange(from, to uint64) error {
	l.mu.RLock()
	first, last, kept := l.first, l.last(), l.kept
	l.mu.RUnlock()
	switch {
	case last == 0 || to < first || from > last:
		return nil
	case to >= last && from > first:
		return l.j.submit(&job{kind: kindCut, log: l, index: from})
	case from > first:
		return fmt.Errorf("journal: group %d: entries %d to %d are in the middle of the log", l.group, from, to)
	}
	if to = min(to+1, kept); to <= first {
		return nil
	}
	head := &job{kind: kindHead, log: l, index: to}
	if to > last { // the group may be idle, so no other write would carry this job
		return l.j.submit(head)
	}
	return l.j.push(head)
}

// Clear durably deletes all entries. The states stay.
func (l *Log) Clear() error {
	l.Keep(0)
	return l.j.submit(&job{kind: kindCut, log: l})
}

// The keys of the present term, and of a vote, which Raft sets one after the other.
const (
	keyTerm          = "CurrentTerm"
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

// errNotFound has the text that Raft expects.
var errNotFound = errors.New("not found")

// Set implements raft.StableStore: it returns when the value is durable.
func (l *Log) Set(key, value []byte) error {
	list := []state{{string(key), slices.Clone(value)}}
	if string(key) == keyVoteCandidate {
		l.mu.Lock()
		if l.voteTerm != nil {
			list = append(list, state{keyVoteTerm, l.voteTerm})
			l.voteTerm = nil
		}
		l.mu.Unlock()
		if planted.On(planted.ForgetVote) {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.setStates(list)
			return nil
		}
	}
	return l.j.submit(&job{kind: kindStates, log: l, states: list})
}

// SetSoon is Set without a sync of its own. The value joins the journal's next write, if there is one,
// and Get returns it from then on.
func (l *Log) SetSoon(key, value []byte) error {
	return l.j.push(&job{kind: kindStates, log: l, states: []state{{string(key), slices.Clone(value)}}})
}

// Get implements raft.StableStore.
func (l *Log) Get(key []byte) ([]byte, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	v, ok := l.states[string(key)]
	if !ok {
		return nil, errNotFound
	}
	return slices.Clone(v), nil
}

// SetUint64 implements raft.StableStore. The term of a vote is written together with its candidate,
// which Raft sets next: a crash in between would leave the new term with the candidate of an older
// one.
//
// If the present term cannot be written, Raft ends the process. So a broken journal keeps it in
// memory alone. That is safe, because such a member can neither vote nor store an entry any more,
// in that term or any other.
func (l *Log) SetUint64(key []byte, n uint64) error {
	value := binary.LittleEndian.AppendUint64(nil, n)
	if string(key) == keyVoteTerm {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.voteTerm = value
		return nil
	}
	err := l.Set(key, value)
	if err != nil && string(key) == keyTerm {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.states[keyTerm] = value
		return nil
	}
	return err
}

// GetUint64 implements raft.StableStore.
func (l *Log) GetUint64(key []byte) (uint64, error) {
	v, err := l.Get(key)
	if err != nil || len(v) != 8 {
		return 0, err
	}
	return binary.LittleEndian.Uint64(v), nil
}

// oldest returns the file of the first entry, nil if there is none.
func (l *Log) oldest() *file {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.places) == 0 {
		return nil
	}
	return l.places[0].file
}

// apply updates the in-memory log for a durable job.
func (l *Log) apply(b *job) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b.kind.changesEntries() {
		l.changes++
		l.copies = nil // any Move in progress will fail
	}
	switch b.kind {
	case kindCopy:
		for i, e := range b.entries {
			l.copied(e.Index, b.places[i])
		}
	case kindMoved:
		l.moved(b.index)
	case kindEntry:
		for i, e := range b.entries {
			l.append(e.Index, b.places[i])
			l.remember(e)
		}
	case kindHead:
		l.head(b.index)
	case kindCut:
		l.cut(b.index)
	case kindStates:
		l.setStates(b.states)
	case kindDrop:
		l.cut(0)
		clear(l.states)
	}
}

func (l *Log) setStates(list []state) {
	for _, s := range list {
		l.states[s.key] = s.value
	}
}

// append notes where an entry is.
func (l *Log) append(index uint64, p place) {
	if index <= l.last() && index >= l.first {
		l.cut(index)
	}
	if len(l.places) == 0 || index != l.last()+1 {
		l.cut(0)
		l.first = index
	}
	l.places = append(l.places, p)
	l.bytes += int64(p.size)
}

// remember keeps the last entry in memory, and forgets old ones.
func (l *Log) remember(e *raft.Log) {
	kept := *e
	if cap(e.Data) > 2*len(e.Data) { // do not retain the unused capacity
		kept.Data = slices.Clone(e.Data)
	}
	l.cached = append(l.cached, kept)
	l.cachedBytes += footprint(e)
	n := 0
	for l.cachedBytes > l.j.opt.Cache {
		l.cachedBytes -= footprint(&l.cached[n])
		l.cached[n] = raft.Log{}
		n++
	}
	l.cached = l.cached[n:]
}

// footprint is how many bytes an entry counts for in memory.
func footprint(e *raft.Log) int64 {
	return int64(unsafe.Sizeof(*e)) + int64(len(e.Data)+len(e.Extensions))
}

// head deletes the entries before index.
func (l *Log) head(index uint64) {
	if index <= l.first || len(l.places) == 0 {
		return
	}
	n := min(index-l.first, uint64(len(l.places)))
	for _, p := range l.places[:n] {
		l.bytes -= int64(p.size)
	}
	l.places, l.first = l.places[n:], l.first+n
	l.trim()
}

// cut deletes the entries from index on.
func (l *Log) cut(index uint64) {
	if len(l.places) == 0 || index > l.last() {
		return
	}
	n := uint64(0)
	if index > l.first {
		n = index - l.first
	}
	gone := len(l.places) - int(n)
	for _, p := range l.places[n:] {
		l.bytes -= int64(p.size)
	}
	l.places = l.places[:n]
	for keep := max(len(l.cached)-gone, 0); len(l.cached) > keep; {
		last := len(l.cached) - 1
		l.cachedBytes -= footprint(&l.cached[last])
		l.cached[last] = raft.Log{}
		l.cached = l.cached[:last]
	}
}

// trim forgets entries in memory that are deleted.
func (l *Log) trim() {
	for len(l.cached) > len(l.places) {
		l.cachedBytes -= footprint(&l.cached[0])
		l.cached[0] = raft.Log{}
		l.cached = l.cached[1:]
	}
}
