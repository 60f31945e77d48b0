package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/store/volume"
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
//   - If too much remains, it moves the live entries out of files with much garbage (move.go).
//     While deletions go on, it does so only for the oldest of them.
//
// Badger must never collect a file with live entries. It copies any entry whose key and version are
// in the tree, even below a tombstone. If a compaction drops that tombstone before the copy is
// flushed, the deleted block reappears. It also ignores everything after a damaged entry.

const (
	padEvery = 2 // minimum steps between paddings
	// padInFlow replaces padEvery in a flow that has deleted less than a file since the last padding.
	// A padding delays commits by tens of milliseconds, and would most likely free nothing.
	padInFlow  = 60
	stuckLimit = 3 // steps without progress after which live blocks are moved
	// pinnedRatio is the share of garbage from which a file counts as pinned. Together with thinShare, it
	// keeps the files within twice the size of the messages.
	pinnedRatio = 1 - moveRatio
	// diedPerTree is how many times the size of the tree a flow deletes between two paddings at least,
	// because each rewrites the tree.
	diedPerTree = 8
	// restSteps is how many steps in a row must find nothing written and nothing to reclaim, before only
	// every restSteps-th looks at the files.
	restSteps = 5
)

// reclaim is the janitor's state for reclaiming space.
type reclaim struct {
	s                *Store
	stepped, flushed progress // at the last step, and at the last padding
	padded           time.Time
	stuck            int    // steps with too much garbage, nothing to pad and no dead file
	rested           int    // steps since the last write, while there is little garbage
	version          uint64 // of the last transaction before them
	mover            mover
	unpinned         map[string]bool // files that unpin has emptied, until they are collected
}

// progress has the store's counts of bytes written, bytes live, and blocks deleted.
type progress struct{ written, live, deleted int64 }

// died returns about how many bytes have become garbage since before.
func (p progress) died(before progress) int64 {
	return p.written - before.written - (p.live - before.live)
}

// step measures the disk use and reclaims space if needed.
func (r *reclaim) step() error {
	s := r.s
	rested := r.rested + 1
	if version := s.version.Load(); version != r.version {
		r.version, rested = version, 0
	}
	if rested > restSteps && rested%restSteps != 0 {
		r.rested = rested
		return nil
	}
	r.rested = 0
	used, err := s.diskUse()
	if err != nil {
		return err
	}
	now := progress{s.stats.bytes.Load(), s.live.Load(), s.stats.deleted.Load()}
	idle := now.written-r.stepped.written < 1<<20
	flows := now.written != r.stepped.written
	r.stepped = now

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
	if idle || garbage > s.Room()/2 {
		limit = min(limit, s.opt.ValueFile)
	}
	if garbage <= limit {
		r.stuck, r.rested = 0, rested
		return nil
	}
	// The padding and its table need space before they free any. The mover frees dead files without.
	if now.deleted != r.flushed.deleted && s.moveRoom() >= 0 {
		pause := padEvery * s.opt.tick
		if flows && now.died(r.flushed) < max(s.opt.ValueFile, min(diedPerTree*s.compactor.tables.Load(), s.Room()/4)) {
			pause = padInFlow * s.opt.tick
		}
		if time.Since(r.padded) < pause {
			return nil
		}
		r.flushed, r.padded = now, time.Now()
		return errors.Join(r.unpin(s.opt.Slack+live*2/3), s.pad())
	}
	r.stuck++
	if r.stuck < stuckLimit || garbage <= limit+live/2 && s.moveRoom() >= 0 {
		return nil
	}
	r.stuck = 0
	return r.mover.step(s, min(s.opt.ValueFile, s.moveRoom()))
}

// unpin empties the oldest pinned files, until at most keep bytes of garbage are left. It goes by
// Badger's counts, so it reads no other file and leaves recent garbage alone.
func (r *reclaim) unpin(keep int64) error {
	s := r.s
	pinned, err := s.counted(pinnedRatio)
	if err != nil {
		return err
	}
	garbage, err := s.discards()
	if err != nil {
		return err
	}
	all, err := s.counted(0)
	if err != nil {
		return err
	}
	excess := -keep
	for _, name := range all {
		excess += garbage[fileID(name)]
	}
	before := r.unpinned
	r.unpinned = map[string]bool{}
	for _, name := range pinned {
		if excess <= 0 {
			break
		}
		excess -= garbage[fileID(name)]
		if !before[name] {
			if tasks.Closed(s.janitor.stop) || s.moveRoom() < s.opt.ValueFile/2 {
				return nil
			}
			if _, err := r.mover.empty(s, name, s.moveRoom()); err != nil {
				return fmt.Errorf("emptying %s: %w", filepath.Base(name), err)
			}
		}
		r.unpinned[name] = true
	}
	return nil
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
	dead, err := s.countedDead()
	if err != nil {
		return 0, err
	}
	var vacated []string
	for _, name := range dead {
		if tasks.Closed(s.janitor.stop) {
			return 0, errEnding
		}
		if ok, err := s.vacate(name); err != nil {
			return 0, err
		} else if ok {
			vacated = append(vacated, name)
		}
	}
	if len(vacated) == 0 {
		return 0, nil
	}
	if err := s.cacheTables(); err != nil {
		return 0, err
	}
	for range vacated { // Badger chooses their order
		ok, err := r.collectOne(vacated)
		if err != nil || !ok {
			return n, err
		}
		n++
	}
	return n, nil
}

// countedDead returns the value-log files that Badger would collect.
func (s *Store) countedDead() ([]string, error) { return s.counted(s.deadRatio()) }

// counted returns the value-log files of which Badger counts at least a share as garbage, oldest
// first.
func (s *Store) counted(share float64) (names []string, err error) {
	files, err := numbered(s.values, ".vlog")
	if err != nil || len(files) < 2 {
		return nil, err
	}
	counted, err := s.discards()
	if err != nil {
		return nil, err
	}
	for _, name := range files[:len(files)-1] {
		fi, err := os.Stat(name)
		if ignoreMissing(err) != nil {
			return nil, err
		}
		if err == nil && float64(counted[fileID(name)]) >= share*float64(fi.Size()) {
			names = append(names, name)
		}
	}
	return names, nil
}

// vacate makes a hole of a file that Badger counts as dead. It still has live entries if it was
// truncated, or if the count is too high: a compaction that did not finish counts twice. Those
// are moved first, and ok is false while there is no room for them.
func (s *Store) vacate(name string) (ok bool, err error) {
	in, err := s.inspect(name)
	if err != nil || in.size > max(s.moveRoom(), 0) {
		return false, err
	}
	if _, err := s.moveEntries(in.live); err != nil {
		return false, err
	}
	if err = s.forceSync(); err == nil && in.end > logHeaderLen {
		err = s.hollow(name)
	}
	return err == nil, err
}

// hollow frees the space of a value-log file without live entries, which then reads as zeros behind
// its header. Every file system can truncate, while many cannot punch holes. The file gets its
// length back, because Badger has mapped all of it.
func (s *Store) hollow(name string) error {
	if !truncatesMapped {
		return nil // the space returns when Badger removes the file
	}
	info, err := os.Stat(name)
	if err != nil {
		return err
	}
	if err := os.Truncate(name, logHeaderLen); err != nil {
		return spaceError(err)
	}
	s.retry(func() error { return ignoreMissing(os.Truncate(name, info.Size())) })
	return nil
}

// collectOne has Badger remove the file with the most garbage, if it can only choose one of those
// that were vacated. From any other it would copy live entries, and remove it without a sync.
func (r *reclaim) collectOne(vacated []string) (ok bool, err error) {
	s := r.s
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
	// Badger would leave the removal to the last open iterator, which does not wait for readers. So
	// none may be open.
	if !s.files.TryLock() {
		return false, nil
	}
	defer s.files.Unlock()
	s.reading.Lock()
	defer s.reading.Unlock()
	s.valueFiles.byID.Clear()
	err = diskread.Guard(s.values, func() error { return s.db.RunValueLogGC(s.deadRatio()) })
	err = s.faultError(err) // tmpfs needs space even to read a hole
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
		n := volume.Allocated(fi)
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
