package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Reclaiming space
//
// A deleted block stays in its value-log file. Badger counts it as garbage only when a compaction
// drops its key, and garbage collection (RunValueLogGC) removes files by these counts. The janitor
// computes the real garbage as file size minus live bytes. When there is too much:
//
//   - It forces a flush by padding the memtable (opPad). On a quiet node, deletions would otherwise
//     never be compacted.
//   - It collects dead files, which hold only garbage. This copies nothing and is the normal case,
//     because neighbouring blocks have similar lifetimes.
//   - If too much remains, it moves the live entries out of files that are mostly garbage
//     (move.go).
//
// Badger must never collect a file with live entries. It copies any entry whose key and version are
// in the tree, even below a tombstone. If a compaction drops that tombstone before the copy is
// flushed, the deleted block reappears. It also ignores everything after a damaged entry.

const (
	padEvery   = 2 // minimum steps between paddings
	stuckLimit = 3 // steps without progress after which live blocks are moved
)

// reclaim is the janitor's state for reclaiming space.
type reclaim struct {
	s       *Store
	written int64 // Stats.Bytes at the last step
	deleted int64 // counters.deleted at the last padding
	padded  time.Time
	stuck   int // steps with too much garbage, nothing to pad and no dead file
	mover   mover
}

// step measures the disk use and reclaims space if needed.
func (r *reclaim) step() error {
	s := r.s
	used, err := s.diskUse()
	if err != nil {
		return err
	}
	written := s.stats.bytes.Load()
	idle := written-r.written < 1<<20
	r.written = written

	collected, err := r.collect()
	if err != nil {
		return err
	}
	if collected > 0 {
		r.stuck = 0
		if used, err = s.diskUse(); err != nil {
			return err
		}
	}
	live := s.live.Load()
	garbage := used.values - live
	limit := s.opt.Slack
	if idle {
		limit = min(limit, s.opt.ValueFile)
	}
	if garbage <= limit {
		r.stuck = 0
		return nil
	}
	if d := s.stats.deleted.Load(); d != r.deleted {
		if time.Since(r.padded) < padEvery*s.opt.tick {
			return nil
		}
		r.deleted, r.padded = d, time.Now()
		if s.FreeBytes() < s.opt.MinFree/2 {
			return nil // the padding and its table need space before they free any
		}
		return s.pad()
	}
	r.stuck++
	if r.stuck < stuckLimit || garbage <= limit+live/2 {
		return nil
	}
	r.stuck = 0
	// On a full disk, moving is what makes room, so it may take half of what puts must leave.
	return r.mover.step(s, min(s.opt.ValueFile, s.FreeBytes()-s.opt.MinFree/2))
}

// deadRatio is the share of garbage that makes a file of about full length dead: all but its
// header. What may be missing is shorter than any entry, so that Badger has nothing to copy.
func (s *Store) deadRatio() float64 { return 1 - 64/float64(s.opt.ValueFile) }

// collect removes dead value-log files and returns their number.
//
// A collection reads all of the file, and must not run beside a write, because it looks at the
// memtable's version without regard to the writer. So the janitor reads the file itself first, and
// makes it a hole when it is really dead: then the collection finds the end at once, and the writes
// that it holds up do not notice.
func (r *reclaim) collect() (n int, err error) {
	s := r.s
	if s.faults.any.Load() {
		return 0, errHeld
	}
	dead, err := s.countedDead()
	if err != nil {
		return 0, err
	}
	for _, name := range dead {
		if tasks.Closed(s.janitor.stop) {
			return 0, errEnding
		}
		if err := s.vacate(name); err != nil {
			return 0, err
		}
	}
	for range dead { // Badger chooses their order
		ok, err := r.collectOne(dead)
		if err != nil || !ok {
			return n, err
		}
		n++
	}
	return n, nil
}

// countedDead returns the value-log files that Badger would collect.
func (s *Store) countedDead() (dead []string, err error) {
	files, err := numbered(s.values, ".vlog")
	if err != nil {
		return nil, err
	}
	counted, err := s.discards()
	if err != nil {
		return nil, err
	}
	for _, name := range files[:max(0, len(files)-1)] {
		fi, err := os.Stat(name)
		if ignoreMissing(err) != nil {
			return nil, err
		}
		if err == nil && float64(counted[fileID(name)]) >= s.deadRatio()*float64(fi.Size()) {
			dead = append(dead, name)
		}
	}
	return dead, nil
}

// vacate makes a hole of a file that Badger counts as dead. It still has live entries if it was
// truncated, or if the count is too high: a compaction that did not finish counts twice. Those
// are moved first.
func (s *Store) vacate(name string) error {
	in, err := s.inspect(name)
	if err != nil {
		return err
	}
	if _, err := s.moveEntries(in.live); err != nil {
		return err
	}
	if err := s.forceSync(); err != nil || in.end <= logHeaderLen {
		return err
	}
	return punch(name, logHeaderLen, in.end)
}

// collectOne has Badger remove the file with the most garbage, if it can only choose one of those
// that were vacated. From any other it would copy live entries, and remove it without a sync.
func (r *reclaim) collectOne(vacated []string) (ok bool, err error) {
	s := r.s
	s.files.RLock()
	defer s.files.RUnlock()
	s.writing.Lock() // before the compactor's lock: the commit may be waiting for a compaction
	defer s.writing.Unlock()
	if !s.compactor.running.TryLock() { // it changes the counts, and may be waiting for space
		return false, nil
	}
	defer s.compactor.running.Unlock()
	dead, err := s.countedDead()
	if err != nil || slices.ContainsFunc(dead, func(name string) bool { return !slices.Contains(vacated, name) }) {
		return false, err
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil { // tmpfs needs space even to read a hole
			err = fmt.Errorf("collecting the value log: %v", p)
		}
	}()
	err = s.db.RunValueLogGC(s.deadRatio())
	if errors.Is(err, badger.ErrNoRewrite) || errors.Is(err, badger.ErrRejected) {
		return false, nil
	}
	if err == nil {
		s.stats.gcRuns.Add(1)
	}
	return err == nil, err
}

// forceSync makes all writes so far durable. It must precede freeing a file: its live blocks may
// just have been rewritten, and a power cut must not lose both copies.
func (s *Store) forceSync() error { return s.await(block.OpSync) }

// releaseVersions lets compactions drop everything that is deleted or replaced by now.
func (s *Store) releaseVersions() { s.db.SetDiscardTs(s.version.Load()) }

// pad fills the memtable up.
func (s *Store) pad() error { return s.await(opPad) }

// use is the store's disk usage in bytes.
type use struct{ all, values int64 }

func (s *Store) diskUse() (u use, err error) {
	err = filepath.WalkDir(s.opt.Dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() && path != s.opt.Dir && path != s.values {
			return fs.SkipDir // such as lost+found, which may not be readable
		}
		if err != nil || e.IsDir() {
			return ignoreMissing(err)
		}
		fi, err := e.Info()
		if err != nil {
			return ignoreMissing(err)
		}
		n := allocated(fi)
		u.all += n
		if strings.HasSuffix(path, ".vlog") {
			u.values += n
		}
		return nil
	})
	s.stats.disk.Store(u.all)
	return u, err
}

// ignoreMissing drops the error of a file that Badger has removed meanwhile.
func ignoreMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
