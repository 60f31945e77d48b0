package store

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/folder"
)

// The salvage mark is a file that exists from before a lost table is forgotten until its blocks are restored, so that a start that is cut
// off in between is made up for by the next one.
const salvageName = "SALVAGE"

// salvaging tells whether the last start was to restore blocks and did not come to the end.
func (s *Store) salvaging() (bool, error) {
	_, err := os.Lstat(filepath.Join(s.opt.Dir, salvageName))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

func (s *Store) beginSalvage(d *damage) error {
	if d.index {
		return nil
	}
	d.index = true
	return durable.Replace(filepath.Join(s.opt.Dir, salvageName), nil, filePerm)
}

func (s *Store) endSalvage() error {
	if err := os.Remove(filepath.Join(s.opt.Dir, salvageName)); err != nil {
		return err
	}
	return durable.SyncDir(s.opt.Dir)
}

// salvage puts every block of the value log back whose key is not in the tree in any version, not even as deleted. Among
// them are blocks that were deleted so long ago that their tombstones are gone; they are delivered again. To lose
// messages would be worse.
func (c *committer) salvage() error {
	s := c.s
	names, err := folder.Match(s.values, "*.vlog")
	if err != nil {
		return err
	}
	restored := 0
	for _, name := range names {
		n, err := c.salvageFile(name)
		restored += n
		if err != nil {
			return fmt.Errorf("restoring from %s: %w", filepath.Base(name), err)
		}
	}
	if err := c.syncNow(); err != nil {
		return err
	}
	s.opt.Logger.Warn("store: restored blocks whose table was lost; some may have been consumed before", "blocks", restored)
	return s.endSalvage()
}

func (c *committer) salvageFile(name string) (n int, err error) {
	err = withFile(name, func(b []byte) error {
		var err error
		scanLog(b, func(e logEntry) {
			if err != nil || len(e.key) == 0 || e.key[0] != prefixBlock && e.key[0] != prefixPart || c.s.knows(e.key) {
				return
			}
			c.set(bytes.Clone(e.key), bytes.Clone(e.value))
			err = c.flush()
			n++
		})
		return err
	})
	return n, err
}

// knows tells whether any version of key is in the tree.
func (s *Store) knows(key []byte) bool {
	txn := s.db.NewTransactionAt(math.MaxUint64, false)
	defer txn.Discard()
	opt := badger.DefaultIteratorOptions
	opt.PrefetchValues, opt.AllVersions = false, true
	it := txn.NewKeyIterator(key, opt)
	defer it.Close()
	it.Seek(key)
	return it.Valid()
}
