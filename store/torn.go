package store

import (
	"bytes"
	"errors"
	"os"
	"slices"
)

// Torn writes
//
// The kernel may write back any dirty page of any file at any time. After a power cut, the
// memtable's log can therefore hold a transaction whose values are missing, or one whose
// predecessor is. Such a transaction may delete or overwrite the only other copy of a message.
// Open cuts the log off before the first incomplete transaction, so that what remains is a state
// that the store once had. Nothing behind the cut was reported as durable, except for blocks that
// the replay restores: each sync covers the values of all earlier transactions.
//
// A transaction that is known to be synced is never cut off, because its defects are damage. The
// sync mark and the anchors in the log say which transactions those are.

// tornWrites is logged for what an ordinary power cut leaves.
const tornWrites = "store: writes after the last known sync are incomplete"

// readAnchors adds to d what the anchors in the memtables' logs know about syncs.
func readAnchors(d *damage, mems []string) error {
	for _, name := range mems {
		if err := withFile(name, func(b []byte) error {
			scanLog(b, func(e logEntry) {
				if bytes.Equal(e.key, anchorKey) {
					a := parseAnchor(e.value)
					d.synced, d.values = max(d.synced, a.keys), max(d.values, a.values)
				}
			})
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// cutAtMissingValue cuts a memtable's log off before the first unsynced transaction that points to
// a value that was not written. vlogs are the files of the value log. Only the newest can be
// incomplete, because Badger syncs a file before it creates the next.
func (s *Store) cutAtMissingValue(d *damage, name string, vlogs []string) error {
	if len(vlogs) == 0 {
		return nil
	}
	newest, cut := vlogs[len(vlogs)-1], 0
	err := withFile(newest, func(values []byte) error {
		return withFile(name, func(b []byte) error {
			start, version := 0, uint64(0) // of the current transaction
			scanLog(b, func(e logEntry) {
				if e.version != version {
					start, version = e.offsetIn(b), e.version
				}
				if cut == 0 && e.version > max(d.synced, d.values) && !e.hasValue(fileID(newest), values) {
					cut = start
				}
			})
			return nil
		})
	})
	if err != nil || cut == 0 {
		return err
	}
	return s.cutLog(name, cut)
}

// hasValue reports false if e points to a value that should be in the newest value-log file, or in
// a later one, and is not. id and values are the number and the content of the newest file.
func (e logEntry) hasValue(id uint64, values []byte) bool {
	if e.meta&metaPointer == 0 || len(e.value) != pointerLen {
		return true
	}
	p := parsePointer(e.value)
	if uint64(p.file) != id {
		return uint64(p.file) < id
	}
	v, sound, _ := parseLogEntry(values[min(p.from, int64(len(values))):])
	return sound && v.version == e.version && slices.Equal(v.key, e.key)
}

// cutLog durably truncates a memtable's log.
func (s *Store) cutLog(name string, length int) error {
	s.opt.Logger.Warn(tornWrites, "file", name, "from", length)
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(int64(length)), f.Sync(), f.Close())
}
