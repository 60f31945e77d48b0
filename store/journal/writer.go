package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/invariant"
)

// writer writes the submitted jobs. Its goroutine owns all fields.
type writer struct {
	j     *Journal
	id    [idLen]byte
	names int // highest number used in a file name

	files []*file   // in use, oldest first; records go to the last
	free  []*file   // smallest first
	made  chan made // delivers the file that is being created; nil if there is none
	began time.Time // when the last file was started
	// newSize is the size of the next file to be created, and reserveSize that of the reserve; see resize.
	newSize, reserveSize int64
	// trimmed belongs to the last call of discard, or is nil.
	trimmed removal
	// createAt is when prepare may try again to create the reserve.
	createAt time.Time
	// idle fires every idleTime while no file is started.
	idle *time.Timer
	// tend fires when it is time to sync the witness and check retired files. It is nil if neither
	// is needed.
	tend <-chan time.Time

	witness     witness
	witnessFile File
	witnessBuf  []byte

	pos   int64  // where the next write begins
	write uint64 // its number
	buf   []byte // its records so far
	usual int    // moving average of the length of writes
	// states holds the StableStore values of each group, for the next checkpoint.
	states map[uint64]map[string][]byte
	// since is the file that was current when this batch of jobs began. Their entries are in it or
	// in later files.
	since   *file
	running bool  // Open has returned
	failed  error // final, see store

	uncheckedRounds int // see checkedPerRound
}

type made struct {
	f   *file
	err error
}

// maxWrite is the size at which a batch is split into several writes.
const maxWrite = 4 << 20

var endLen = recordLen(16)

func (w *writer) run() {
	j := w.j
	w.running = true
	defer close(j.ended)
	defer w.idle.Stop()
	for ended := false; !ended; {
		if invariant.Checking {
			w.checkInvariants()
		}
		select {
		case <-j.wake:
		case <-w.idle.C:
			w.rest()
		case <-w.tend:
			w.tend = nil
			w.j.writing.Store(clock.Steady(time.Now()))
			w.saveWitness(true)
			w.j.writing.Store(0)
			w.dropRetired()
		case m := <-w.reserving():
			w.addReserve(m)
			w.prepare() // the logs may owe more by now
		case <-j.owes:
			w.resize()
			w.prepare()
		case f := <-j.calls:
			f(w)
		case <-j.stop: // nothing more is submitted
			ended = true
		}
		w.commit(j.take())
	}
	w.witness.Closed = true
	w.saveWitness(true)
	j.err = errors.Join(w.failed, w.close())
}

func (w *writer) tendSoon() {
	if w.tend == nil {
		w.tend = time.After(witnessTime)
	}
}

func (w *writer) close() (err error) {
	w.trimmed.wait()
	if w.witnessFile != nil {
		err = w.witnessFile.Close()
	}
	if w.made != nil {
		if m := <-w.made; m.err == nil {
			w.free = append(w.free, m.f)
		}
	}
	for _, f := range append(w.files, w.free...) {
		err = errors.Join(err, f.f.Close())
	}
	return err
}

// commit makes jobs durable, applies them and wakes their callers.
func (w *writer) commit(jobs []*job) {
	if len(jobs) == 0 {
		return
	}
	w.since = w.files[len(w.files)-1]
	for _, b := range jobs {
		w.encode(b)
	}
	w.flush()
	for _, b := range jobs {
		if w.failed == nil {
			b.log.apply(b)
			if b.kind == kindDrop {
				w.j.forget(b.log)
			}
		}
		if b.done != nil {
			b.err = w.failed
			close(b.done)
		}
	}
	if cap(w.buf) > 2*maxWrite {
		w.buf = nil
	}
}

func (w *writer) encode(b *job) {
	le := binary.LittleEndian
	var head []byte
	switch b.kind {
	case kindEntry, kindCopy:
		b.places = make([]place, 0, len(b.entries))
		for _, l := range b.entries {
			head = appendEntryHead(head[:0], b.log.group, l)
			b.places = append(b.places, w.add(b.kind, head, l.Extensions, l.Data).of(l))
		}
	case kindStates:
		w.add(kindStates, appendStates(head, b.log.group, b.states))
		w.setStates(b.log.group, b.states)
	default:
		if b.kind == kindDrop {
			delete(w.states, b.log.group)
		}
		w.add(b.kind, le.AppendUint64(le.AppendUint64(head, b.log.group), b.index))
	}
}

func (w *writer) setStates(group uint64, list []state) {
	m := w.states[group]
	if m == nil {
		m = map[string][]byte{}
		w.states[group] = m
	}
	for _, s := range list {
		m[s.key] = s.value
	}
}

// add adds a record to the write, in another file if this one is full.
func (w *writer) add(k kind, parts ...[]byte) place {
	n := 0
	for _, p := range parts {
		n += len(p)
	}
	n = recordLen(n)
	if f := w.files[len(w.files)-1]; w.pos+int64(len(w.buf)+n+endLen) > f.size {
		w.roll(n)
	} else if len(w.buf) > 0 && len(w.buf)+n > maxWrite {
		w.flush()
	}
	at := len(w.buf)
	w.buf = w.j.codec.append(w.buf, k, w.write, uint32(w.pos), parts...)
	return place{file: w.files[len(w.files)-1], at: uint32(w.pos) + uint32(at), size: uint32(n)}
}

// flush makes durable what was added, and provides for the next file.
func (w *writer) flush() {
	if len(w.buf) > 0 {
		w.sync()
		w.prepare()
	}
}

// sync writes and syncs what was added.
func (w *writer) sync() {
	if f := w.files[len(w.files)-1]; w.failed == nil {
		w.j.writing.Store(clock.Steady(time.Now()))
		w.store(f.f, f.name, w.buf, w.pos, true)
		w.witness.Write, w.witness.End = w.write, w.pos+int64(len(w.buf))
		w.saveWitness(false)
		w.j.writing.Store(0)
	}
	w.j.writes.Add(1)
	w.pos += int64(len(w.buf))
	w.write++
	w.usual += (len(w.buf) - w.usual) / 64
	w.buf = w.buf[:0]
}

// store writes b to a file, and optionally syncs it. While the disk returns errors it repeats both,
// because the kernel may drop the pages of a failed sync. All earlier writes are synced, so nothing
// else is at risk.
func (w *writer) store(f File, name string, b []byte, at int64, sync bool) {
	for failing := false; ; failing = true {
		_, err := f.WriteAt(b, at)
		if err == nil && sync {
			err = f.Sync()
		}
		if err == nil {
			if failing {
				w.j.trouble.Store(nil)
				w.j.opt.Logger.Info("the journal is writable again")
			}
			return
		}
		trouble := fmt.Errorf("writing %s: %w", name, err)
		if _, ofDisk := errors.AsType[syscall.Errno](err); !ofDisk || !w.running {
			w.fail(trouble)
			return
		}
		if w.j.trouble.Store(&trouble); !failing {
			w.j.opt.Logger.Error("the journal cannot be written, trying again", "error", trouble)
		}
		if !w.pause() {
			w.fail(trouble)
			return
		}
	}
}

// pause waits before another attempt to use the disk. It reports false if the node is stopping.
func (w *writer) pause() bool {
	select {
	case <-time.After(retryPause):
		return true
	case <-w.j.stop:
	case <-w.j.leaving:
	}
	return false
}

// retryPause is the time between two attempts to create or write a file.
const retryPause = 50 * time.Millisecond

func (w *writer) fail(err error) {
	if w.failed == nil {
		w.failed = fmt.Errorf("%w: %w", ErrBroken, err)
		w.j.trouble.Store(&w.failed)
		w.j.opt.Logger.Error("journal is no longer writable, restart the node", "error", err)
	}
}

// roll closes the current file and starts another, with room for a record of n bytes.
func (w *writer) roll(n int) {
	last := w.files[len(w.files)-1]
	var next *file
	if w.failed == nil {
		var err error
		if next, err = w.next(w.roomFor(n)); err != nil {
			w.fail(err)
		}
	}
	if w.end(next) {
		w.begin(next, last.number)
	}
}

// end closes the current file, and reports whether next may be started. The closing record names
// the oldest needed file, and is durable before any older file is reused.
func (w *writer) end(next *file) bool {
	unused := 0
	if w.failed == nil && !w.closed() {
		oldest := w.oldest()
		le := binary.LittleEndian
		w.buf = w.j.codec.append(w.buf, kindEnd, w.write, uint32(w.pos), le.AppendUint64(le.AppendUint64(nil, oldest.number), uint64(next.id)))
		w.sync()
		unused = slices.Index(w.files, oldest)
	}
	if w.failed != nil { // nothing is written any more
		w.buf, w.pos = w.buf[:0], 0
		return false
	}
	w.recycle(w.files[:unused], next)
	w.files = slices.Clone(w.files[unused:])
	return true
}

// recycle frees files that no start would read any more, except for next.
func (w *writer) recycle(files []*file, next *file) {
	for _, f := range files {
		if f.damaged {
			w.remove(f)
		} else if f != next {
			w.addFree(f)
		}
	}
}

// begin makes f the last file. Its checkpoint is the first thing of the next write.
func (w *writer) begin(f *file, before uint64) {
	f.number, f.ordinal = w.write, w.j.begun.Add(f.size)
	f.forReserve = false
	w.files = append(w.files, f)
	w.resize()
	w.idle.Reset(idleTime)
	w.pos, w.began = fileHead, time.Now()
	w.buf = w.j.codec.append(w.buf, kindCheckpoint, w.write, uint32(w.pos), w.checkpoint(w.files[0].number, before))
}

// checkpoint returns the body of a kindCheckpoint.
func (w *writer) checkpoint(oldest, before uint64) []byte {
	le := binary.LittleEndian
	body := le.AppendUint64(le.AppendUint64(nil, oldest), before)
	for group, m := range w.states {
		list := make([]state, 0, len(m))
		for k, v := range m {
			list = append(list, state{k, v})
		}
		body = appendStates(body, group, list)
	}
	return body
}

// oldest returns the oldest file that some log has an entry in.
func (w *writer) oldest() *file {
	oldest := w.since
	for _, l := range w.j.all() {
		if f := l.oldest(); f != nil && f.number < oldest.number {
			oldest = f
		}
	}
	return oldest
}

// Limits on the number of free files. Truncation frees many files at once, and reusing one saves
// filling a new one with zeros. An idle journal removes one file every idleTime, down to the
// space of idleFree large ones.
const (
	busyFree = 8
	idleFree = 2
	idleTime = 10 * time.Second
)

// next returns a free file of at least size bytes. If none can be created, as on a full disk,
// everything waits until one can.
func (w *writer) next(size int64) (*file, error) {
	w.collectMade() // so that the reserve is not preferred to it
	for told, began := (time.Time{}), time.Now(); ; {
		if w.spare() > 0 || len(w.free) > 0 && (w.rollFrees() || time.Since(began) >= reserveAfter) {
			if f := w.reuse(size); f != nil {
				w.j.trouble.Store(nil)
				return f, nil
			}
		}
		if w.made == nil {
			w.createOn(w.j.opt.Disk, max(w.newSize, w.j.opt.sizeFor(size)))
		}
		m := <-w.made
		w.made = nil
		if m.err == nil && m.f.size < size { // it was prepared for ordinary entries
			w.addFree(m.f)
			continue
		}
		if m.err == nil {
			w.j.trouble.Store(nil)
			return m.f, nil
		}
		if len(w.files) == 0 { // during Open, fail instead of waiting
			return nil, m.err
		}
		if len(w.free) == 0 {
			if f := w.reuse(size); f != nil {
				w.j.trouble.Store(nil)
				return f, nil
			}
		}
		if f := w.createSmall(size, m.err); f != nil {
			w.j.trouble.Store(nil)
			return f, nil
		}
		if time.Since(told) > 10*time.Second {
			told = time.Now()
			w.j.opt.Logger.Error("the journal cannot get another file, trying again", "error", m.err)
			waits := fmt.Errorf("quorum queues wait for room: %w", m.err)
			w.j.trouble.Store(&waits)
		}
		if !w.pause() {
			return nil, m.err
		}
	}
}

// reuse returns an existing file of at least size bytes for the next roll, or nil: a free one, or
// else one that the roll itself frees.
func (w *writer) reuse(size int64) *file {
	for i, f := range w.free {
		if f.size >= size {
			w.free = slices.Delete(w.free, i, i+1)
			return f
		}
	}
	if w.rollFrees() && !w.files[0].damaged && !w.closed() && w.files[0].size >= size {
		return w.files[0]
	}
	return nil
}

func (w *writer) halfFull() bool { return w.pos > w.files[len(w.files)-1].size/2 }

// closed reports whether Open has found the closing record in the current file.
func (w *writer) closed() bool {
	return w.pos+int64(len(w.buf)+endLen) > w.files[len(w.files)-1].size
}

// roomAhead returns how many more bytes the existing files take, without the reserve.
func (w *writer) roomAhead() int64 {
	return w.files[len(w.files)-1].size - w.pos + totalSize(w.free[:max(w.spare(), 0)])
}

// prepare creates the next file once the room ahead is down to half of it, so that no write waits
// for it. It also replaces the reserve, and removes surplus free files.
func (w *writer) prepare() {
	w.dropOutgrownReserve()
	due, size := w.roomAhead() < w.newSize/2, w.newSize
	if w.lacksReserve() {
		due, size = time.Now().After(w.createAt), w.reserveSize
	}
	if due && w.made == nil && w.failed == nil {
		w.createOn(w.j.opt.Disk, size)
	}
	w.trim(busyFree)
}

// trim removes the smallest free files until n are left.
func (w *writer) trim(n int) { w.discard(0, len(w.free)-n) }

// discard removes free[from:to]. It does so in the background, one file at a time, because each
// removal can take tens of milliseconds, which no commit should wait for.
func (w *writer) discard(from, to int) {
	if to <= from || w.failed != nil {
		return
	}
	surplus, earlier, done := slices.Clone(w.free[from:to]), w.trimmed, make(chan struct{})
	w.free, w.trimmed = slices.Delete(w.free, from, to), done
	go func() {
		defer close(done)
		earlier.wait()
		for _, f := range surplus {
			w.remove(f)
		}
	}()
}

// removal is closed when the files of a call of discard, and of all earlier ones, are gone.
type removal <-chan struct{}

func (r removal) wait() {
	if r != nil {
		<-r
	}
}

func (w *writer) remove(f *file) {
	if err := errors.Join(f.f.Close(), w.j.opt.Disk.Remove(f.name)); err != nil {
		w.j.opt.Logger.Warn("a file of the journal that is not needed could not be removed", "file", f.name, "error", err)
	}
}

// largeWrite is the average length of writes from which new files are not filled. Filling doubles
// the bytes of a file's first use. Without it, each sync in that use also writes some pages of the
// file system's metadata.
const largeWrite = 24 << 10

// createOn creates a file in the background.
func (w *writer) createOn(disk Disk, size int64) {
	w.made = make(chan made, 1)
	w.names++
	id, result := w.names, w.made
	head, forReserve := w.j.opt.header(w.id, size), w.lacksReserve() && size >= w.reserveSize
	mayStayUnused := forReserve || (w.j.opt.Quiet && len(w.files) == 0 && size == w.j.opt.FileSize)
	if w.usual >= largeWrite || (w.j.opt.Unfilled && w.usual > 0) || mayStayUnused {
		disk = allocating(disk)
	}
	go func() {
		f, err := disk.Create(fileName(id), head, size)
		result <- made{&file{f: f, name: fileName(id), id: id, size: size, forReserve: forReserve}, err}
	}()
}
