package store

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	scrubRate     = 16 << 20 // bytes a second
	scrubMinBytes = 4 << 10  // the least that a block counts as, for its look-up
)

// Scrub slowly verifies the tables, and all blocks but those of Options.Replicated, whose owner
// verifies them. It reports damage to the log and in Stats; an error means that the pass is
// incomplete. It must have returned before Close is called.
func (s *Store) Scrub(ctx context.Context) error {
	pace := tasks.Pace(ctx.Done(), scrubRate, tasks.PaceAhead)
	spend := func(bytes int) error {
		pace(bytes)
		return ctx.Err()
	}
	if sound, err := s.scrubTables(spend); err != nil || !sound {
		return err // Badger does not survive all damage to a table that it reads
	}
	// Newer blocks are left to the next pass, so that this one ends while a backlog grows.
	newest := s.version.Load()
	var unread error
	for from, more := []byte{prefixBlock}, true; more; {
		var keys [][]byte
		seen := 0
		err := s.eachKey([]byte{prefixBlock}, from, func(it *badger.Item) error {
			if seen++; seen > sweepBatch {
				from = it.KeyCopy(nil)
				return errEnough
			}
			if it.Version() <= newest {
				keys = append(keys, it.KeyCopy(nil))
			}
			return nil
		})
		if more = err == errEnough; err != nil && !more {
			return err
		}
		for _, key := range keys {
			if err := s.scrubBlock(spend, key); diskread.Failed(err) {
				unread = err // the other blocks may be readable
			} else if err != nil {
				return err
			}
		}
	}
	if unread == nil {
		s.stats.scrubs.Add(1)
	}
	return unread
}

func (s *Store) scrubBlock(spend func(bytes int) error, key []byte) error {
	_, queue, d, ok := parseBlockKey(key)
	if !ok || s.opt.Replicated(queue) {
		return spend(len(key))
	}
	_, damage := s.readRecords(queue, d)
	if diskread.Failed(damage) {
		s.reread(func() error {
			_, err := s.read(queue, d)
			return err
		})
		return cmp.Or(spend(scrubMinBytes), damage)
	}
	if damage != nil && !errors.Is(damage, errMending) {
		if version, err := s.versionOf(key); err != nil || version == 0 { // deleted meanwhile
			return err
		}
		s.corrupt(queue, d.Base, damage)
	}
	return spend(max(int(d.Size), scrubMinBytes))
}

func (s *Store) scrubTables(spend func(bytes int) error) (sound bool, err error) {
	if err := s.cacheTables(); err != nil {
		s.reread(s.cacheTables)
		return false, err
	}
	for _, t := range s.db.Tables() {
		name := table.NewFilename(t.ID, s.opt.Dir)
		_, err := checkTable(name)
		if diskread.Failed(err) {
			return false, err
		}
		if err != nil && slices.ContainsFunc(s.db.Tables(), func(now badger.TableInfo) bool { return now.ID == t.ID }) {
			if !s.stats.badTable.Swap(true) {
				s.damaged(new(damage), "table is damaged; a restart of the node repairs it", name, "error", err)
			}
			return false, nil
		}
		if err := spend(int(t.OnDiskSize)); err != nil {
			return false, err
		}
	}
	return true, nil
}

// reread has the janitor repeat a read that has failed, and so report trouble until it succeeds. One
// such read at a time is enough for that.
func (s *Store) reread(read task) {
	if s.rereading.Swap(true) {
		return
	}
	s.janitor.add(func() error {
		if err := read(); diskread.Failed(err) {
			return err
		}
		s.rereading.Store(false)
		return nil
	})
}
