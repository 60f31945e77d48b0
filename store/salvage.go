package store

import (
	"encoding/binary"
	"os"
	"path/filepath"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
)

// The salvage mark is a file that is created before lost keys are given up and removed once their
// blocks are restored, so that the next start resumes an interrupted salvage. It holds
// damage.after; an empty file means 0.
const salvageName = "SALVAGE"

// resumeSalvage notes in d that the last start left a salvage unfinished, if it did.
func (s *Store) resumeSalvage(d *damage) error {
	b, err := diskread.File(filepath.Join(s.opt.Dir, salvageName))
	if d.index = err == nil; len(b) == 8 {
		d.after = binary.BigEndian.Uint64(b)
	}
	return ignoreMissing(err)
}

// beginSalvage notes that keys with versions greater than after are lost.
func (s *Store) beginSalvage(d *damage, after uint64) error {
	if d.index && d.after <= after {
		return nil
	}
	d.index, d.after = true, after
	return durable.Replace(filepath.Join(s.opt.Dir, salvageName), binary.BigEndian.AppendUint64(nil, after), filePerm)
}

func (s *Store) endSalvage() error {
	if err := os.Remove(filepath.Join(s.opt.Dir, salvageName)); err != nil {
		return err
	}
	return durable.SyncDir(s.opt.Dir)
}

// salvage restores every block of the value log that is newer than version after and has neither a
// key nor a tombstone in the tree. This includes deleted blocks whose tombstones were compacted
// away. They are redelivered, which is better than losing messages.
func (c *committer) salvage(after uint64) error {
	s := c.s
	restored, err := c.restore(0, func(e logEntry) (bool, error) {
		if e.version <= after || (e.key[0] != prefixBlock && e.key[0] != prefixPart) {
			return false, nil
		}
		known, _, err := s.trace(e.key)
		return !known, err
	})
	if err != nil {
		return err
	}
	if err := c.syncNow(); err != nil {
		return err
	}
	s.opt.Logger.Warn("store: restored blocks whose keys were lost; some may have been consumed before", "blocks", restored)
	return s.endSalvage()
}
