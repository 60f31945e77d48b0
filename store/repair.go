package store

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/shell"
)

// Damaged files
//
// Badger does not open a directory in which a file is damaged, ends the process over it, or
// silently cuts off what is behind the damage. So the store looks at the files first and brings
// them into a form that Badger takes, losing as little as possible:
//
//	value log     a damaged block is found when it is loaded. Badger would cut the newest file off at the first damaged
//	              entry: an empty file behind it prevents that.
//	memtable log  it is written anew without the damaged entries, and their blocks are restored from the
//	              value log. A lost end is found by the mark of the last sync (synced.go).
//	table         it is set aside, and what it listed is restored from the value log (salvage). Small blocks, which were
//	              in the table itself, are lost, and blocks may be restored that were consumed before.
//	MANIFEST      it is written anew with all tables that are there.
//
// A file that cannot be read is not damaged (package diskread). Open then fails, and leaves it as it is.

// damage collects the findings of the checks in Open.
type damage struct {
	clean   bool   // the last run ended with Close
	found   bool   // any damage was found
	index   bool   // keys are lost, so the value log must be searched for blocks
	after   uint64 // with index: no key up to this version is lost
	synced  uint64 // the last version that is known to have been synced
	values  uint64 // the same for values alone, if that is later
	marked  bool   // the mark of the last sync is intact
	rotated bool   // Badger has started a new memtable since that sync
}

// ErrBeyondRepair says that Badger cannot open the files even after their repair.
var ErrBeyondRepair = errors.New("the files of messages are damaged beyond repair")

// damageRemedy is the advice that accompanies ErrBeyondRepair.
var damageRemedy = fmt.Sprintf("move the directory away, and restore the messages from a backup (%s)",
	shell.Help("backup restore"))

// openManaged is replaced by tests.
var openManaged = badger.OpenManaged

// openBadger repairs what is damaged and opens the database.
func (s *Store) openBadger(d *damage) (db *badger.DB, err error) {
	if err := s.readSyncMark(d); err != nil {
		return nil, err
	}
	if err := s.manifestVersion(); err != nil && !d.marked { // else it is damage
		return nil, err
	}
	for _, repair := range []func(*damage) error{s.resumeSalvage, s.renameStrays, s.dropCached, s.repairKeys, s.repairLogs,
		s.repairTables, s.trimDiscards, s.renewManifest} {
		if err := repair(d); err != nil {
			return nil, err
		}
	}
	if err := removeCleanMark(s.opt.Dir); err != nil {
		return nil, err
	}
	if err := s.compactionGuard.reset(); err != nil {
		return nil, err
	}
	if !d.clean {
		// Badger makes tables of the memtables that it finds, and syncs them.
		if err := s.syncValueFiles(); err != nil {
			return nil, err
		}
	}
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		err = diskread.Retyped(fmt.Errorf("%v", p))
		if !diskread.Failed(err) {
			err = fmt.Errorf("%w: %v; %s", ErrBeyondRepair, p, damageRemedy)
		}
	}()
	db, err = openManaged(s.badgerOptions())
	if err != nil {
		return nil, diskread.Retyped(errors.New(strings.Join(strings.Fields(err.Error()), " ")))
	}
	return db, nil
}

// syncValueFiles makes the value log durable as the last run has left it.
func (s *Store) syncValueFiles() error {
	sync, err := newSyncer(s.opt.Dir, s.values, s.opt.datasync)
	if err != nil {
		return err
	}
	defer sync.close()
	_, err = sync.syncValues()
	return err
}

// repairKeys removes a damaged registry of encryption keys. The store uses none, and Badger makes a
// new one.
func (s *Store) repairKeys(d *damage) error {
	name := filepath.Join(s.opt.Dir, badger.KeyRegistryFileName)
	if _, err := os.Stat(name); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	err := parseReadable(name, func() error {
		kr, err := badger.OpenKeyRegistry(badger.KeyRegistryOptions{Dir: s.opt.Dir, ReadOnly: true})
		if err != nil {
			return err
		}
		return kr.Close()
	})
	if err == nil || diskread.Failed(err) {
		return err
	}
	s.damaged(d, "key registry is damaged, made anew; nothing is lost", name, "error", err)
	return os.Remove(name)
}

// parseReadable calls one of Badger's parsers, which report some read errors as wrong content. Its
// error counts only if it recurs, each time right after the store has read the whole file.
func parseReadable(name string, parse func() error) (err error) {
	for range 2 {
		if err := diskread.Copy(io.Discard, name); err != nil {
			return err
		}
		if err = parse(); err == nil {
			return nil
		}
	}
	return diskread.Retyped(err)
}

// repairLogs repairs the logs of memtables and the value log.
func (s *Store) repairLogs(d *damage) error {
	mems, err := numbered(s.opt.Dir, ".mem")
	if err != nil {
		return err
	}
	vlogs, err := numbered(s.values, ".vlog")
	if err != nil {
		return err
	}
	for _, name := range slices.Concat(mems, vlogs) {
		if err := s.repairHeader(d, name); err != nil {
			return err
		}
	}
	if err := readAnchors(d, mems); err != nil {
		return err
	}
	for _, name := range mems {
		if err := s.checkLength(d, name); err != nil {
			return err
		}
		if err := s.repairMemtable(d, name, mems); err != nil {
			return err
		}
		if err := s.cutAtMissingValue(d, name, vlogs); err != nil {
			return err
		}
	}
	if len(vlogs) == 0 {
		return nil
	}
	return s.guardValues(d, vlogs[len(vlogs)-1])
}

// repairHeader corrects the id of the encryption key in the header of a log, without which Badger
// does not open. A crash may leave an empty file, while Badger creates or removes it.
func (s *Store) repairHeader(d *damage, name string) error {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return ignoreMissing(err)
	}
	defer f.Close()
	var header [logHeaderLen]byte
	n, err := diskread.Reader{File: f}.ReadAt(header[:], 0)
	switch {
	case err != nil && err != io.EOF:
		return err
	case n < len(header):
		if n > 0 {
			s.damaged(d, "log is truncated to nothing", name, "length", n)
		}
		// A value file stays. Badger would use its number again, and keys may still point into it.
		if filepath.Ext(name) == ".mem" {
			return os.Remove(name)
		}
	case [8]byte(header[:]) == [8]byte{}:
		return nil
	default:
		s.damaged(d, "log header is damaged, corrected; nothing is lost", name)
	}
	if _, err := f.WriteAt(make([]byte, len(header)), 0); err != nil {
		return err
	}
	return f.Sync()
}

// guardValues keeps Badger from cutting the newest value-log file off at a damaged entry when there
// are sound ones behind.
func (s *Store) guardValues(d *damage, name string) error {
	end, damaged := 0, false
	err := withFile(name, func(b []byte) error {
		e, holes := scanLog(b, func(logEntry) {})
		end, damaged = e, len(holes) > 0
		if !damaged {
			return nil
		}
		// A block in such a hole whose key is durable is still reported, when it is read.
		if next, _, _ := parseLogEntry(b[holes[0].to:]); d.marked && !d.clean && next.version > d.synced {
			s.opt.Logger.Warn(tornWrites, "file", name, "ranges", holes)
		} else {
			s.damaged(d, "value log is damaged, the entries there are lost", name, "ranges", holes)
		}
		return nil
	})
	if err != nil || !damaged {
		return err
	}
	if err := os.Truncate(name, int64(end)); err != nil {
		return err
	}
	return durable.Replace(filepath.Join(s.values, fmt.Sprintf(valueLogName, fileID(name)+1)), make([]byte, logHeaderLen), filePerm)
}

// repairTables sets damaged tables aside and makes the MANIFEST agree with the tables that are
// there. A table that is not in the MANIFEST is normally what a crash left of a flush or compaction.
// Its content is elsewhere, or obsolete: an input of a finished compaction may have blocks whose
// tombstones are gone. But when the MANIFEST has lost its end, such a table is all there is. So it
// is taken in if it is newer than the listed tables, or one of those is missing. At level 0 any
// tables may overlap.
func (s *Store) repairTables(d *damage) error {
	levels, torn, err := s.readManifest()
	if diskread.Failed(err) {
		return err
	}
	rewrite := err != nil
	if err != nil {
		s.damaged(d, "MANIFEST is damaged, made anew", badger.ManifestFilename, "error", err)
		levels = map[uint64]uint8{}
	}
	files, err := s.tableFiles()
	if err != nil {
		return err
	}
	versions, newest, whole := map[uint64]uint64{}, uint64(0), !rewrite
	for id, name := range files {
		_, listed := levels[id]
		version, err := checkTable(name)
		switch {
		case err == nil:
			versions[id] = version
			continue
		case diskread.Failed(err):
			return err
		case listed || rewrite || torn || levels == nil:
			s.lostKeys(d, "table is damaged and set aside; blocks are restored from the value log", name, "error", err)
			if err = s.beginSalvage(d, 0); err == nil {
				err = os.Rename(name, name+".damaged")
			}
		default: // it was not finished
			err = os.Remove(name)
		}
		if err != nil {
			return err
		}
		delete(files, id)
	}
	for id := range levels {
		newest, whole = max(newest, versions[id]), whole && files[id] != ""
	}
	for id, version := range versions {
		if _, listed := levels[id]; !listed && (!whole || version > newest) { // Badger removes the others
			if levels == nil {
				levels = map[uint64]uint8{}
			}
			levels[id], rewrite = 0, true
		}
	}
	for id := range levels {
		if _, ok := files[id]; ok {
			continue
		}
		delete(levels, id)
		rewrite = true
		if !d.index || d.after > 0 {
			s.lostKeys(d, "table is missing; blocks are restored from the value log", fmt.Sprintf("%06d.sst", id))
			if err := s.beginSalvage(d, 0); err != nil {
				return err
			}
		}
	}
	for id := range levels {
		s.lastOldTable = max(s.lastOldTable, id)
	}
	if !rewrite {
		return nil
	}
	return s.writeManifest(levels)
}

// damaged logs what was found in a file.
func (s *Store) damaged(d *damage, what, file string, args ...any) {
	d.found = true
	s.stats.damaged.Add(1)
	s.note(fmt.Errorf("%s: %s", filepath.Base(file), what))
	s.opt.Logger.Error("store: "+what, append([]any{"file", file}, args...)...)
}

// lostKeys is damaged for a file that held keys. It is not known which queues they belonged to.
func (s *Store) lostKeys(d *damage, what, file string, args ...any) {
	s.stats.keysLost.Store(true)
	s.damaged(d, what, file, args...)
}
