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
	needed, err := c.neededBodies()
	if err != nil {
		return err
	}
	restored, err := c.restore(0, func(e logEntry) (bool, error) {
		if needed[string(e.key)] { // a body, whose tombstone may have outlived those of its blocks
			if version, err := s.versionOf(e.key); err != nil || version >= e.version {
				return false, err
			}
			_, err := s.readKey(nil, e.key)
			return isLost(err)
		}
		if e.version <= after || (e.key[0] != prefixBlock && e.key[0] != prefixPart) {
			return false, nil
		}
		return s.lacks(e)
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

// lacks reports whether the tree knows nothing of e, or only an older value that was reclaimed after
// the block was moved or thinned.
func (s *Store) lacks(e logEntry) (bool, error) {
	version, deleted, err := s.trace(e.key)
	if err != nil || version == 0 || version >= e.version || deleted {
		return version == 0, err
	}
	if _, queue, d, isBlock := parseBlockKey(e.key); isBlock {
		_, err = s.readRecords(queue, d)
	} else {
		_, err = s.readKey(nil, e.key)
	}
	return isLost(err)
}

// isLost reports whether the result of a read shows damage. It fails if the disk could not tell.
func isLost(err error) (bool, error) {
	if diskread.Failed(err) {
		return false, err
	}
	return err != nil, nil
}

// neededBodies returns the keys of the bodies of all blocks in the value log that the tree does not
// know to be deleted or replaced.
func (c *committer) neededBodies() (map[string]bool, error) {
	needed := map[string]bool{}
	_, err := c.rewrite(0, func(e logEntry) (bool, error) {
		ids := bodiesIn(e.key, e.value)
		if ids == nil {
			return false, nil
		}
		version, _, err := c.s.trace(e.key)
		if version <= e.version {
			for _, id := range ids {
				needed[string(id.key())] = true
			}
		}
		return false, err
	})
	return needed, err
}
