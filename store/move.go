package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/tasks"
)

// mover empties value-log files with much garbage, oldest first, by rewriting their live
// blocks. It belongs to the janitor.
type mover struct {
	last string // the last file inspected
}

const (
	moveFiles = 64      // most files inspected in one step
	moveRatio = 0.6     // largest live share of a file that is emptied
	moveBytes = 1 << 20 // bytes in one op; small, so that the commits of queues are not delayed
)

// moving owns an opMove. Its entries were live when their file was inspected.
type moving struct {
	rawDelete
	entries []moved
}

// moved is the key of an entry and the version it has there.
type moved struct {
	key     []byte
	version uint64
	size    int
}

// step inspects the next files and empties those with much garbage, until it has written
// budget bytes.
func (m *mover) step(s *Store, budget int64) error {
	names, err := numbered(s.values, ".vlog")
	if err != nil {
		return err
	}
	if len(names) < 3 {
		return nil
	}
	names = names[:len(names)-2] // Badger writes to the newest
	from, ok := slices.BinarySearchFunc(names, m.last, byAge)
	if ok {
		from++
	}
	if from >= len(names) {
		from = 0
	}
	for _, name := range names[from:min(len(names), from+moveFiles)] {
		m.last = name
		n, err := m.empty(s, name, budget)
		if err != nil {
			return fmt.Errorf("emptying %s: %w", filepath.Base(name), err)
		}
		if budget -= n; n > 0 && budget <= 0 {
			return nil
		}
	}
	return nil
}

// moveRoom returns how many bytes may be moved now. On a full disk, moving is what makes room, so it
// may take half of what puts must leave.
func (s *Store) moveRoom() int64 { return s.FreeBytes() - s.opt.MinFree/2 }

// inspection describes the contents of a value-log file.
type inspection struct {
	live []moved
	size int64 // bytes of the live entries
	end  int64 // of the last entry
	dead bool  // no live entry, no damage and no trailing bytes
}

// inspect finds out what is live in a value-log file that Badger no longer writes to. What is dead
// stays dead.
func (s *Store) inspect(name string) (in inspection, err error) {
	err = withFile(name, func(b []byte) error {
		var err error
		end, holes := scanLog(b, func(e logEntry) {
			var version uint64
			if err == nil {
				version, err = s.versionOf(e.key)
			}
			if err != nil || version != e.version {
				return
			}
			in.live = append(in.live, moved{slices.Clone(e.key), e.version, len(e.value)})
			in.size += int64(len(e.raw))
		})
		in.end = int64(end)
		in.dead = err == nil && len(in.live) == 0 && len(holes) == 0 && end == len(b) && end > logHeaderLen
		return err
	})
	if diskread.OfDisk(err) {
		return s.inspectByKeys(name)
	}
	return in, err
}

// inspectByKeys is inspect for a file that cannot be read, so that a bad sector among garbage keeps
// no space from returning. It visits all keys.
func (s *Store) inspectByKeys(name string) (in inspection, err error) {
	info, err := os.Stat(name)
	if err != nil {
		return in, err
	}
	id := fileID(name)
	err = s.eachKey(nil, nil, func(item *badger.Item) error {
		stored, isPointer := storedValue(item)
		if !isPointer {
			return nil
		}
		if p := parsePointer(stored); uint64(p.file) == id {
			in.live = append(in.live, moved{item.KeyCopy(nil), item.Version(), int(p.to - p.from)})
			in.size += p.to - p.from
		}
		return nil
	})
	in.end, in.dead = info.Size(), err == nil && len(in.live) == 0
	return in, err
}

// empty moves the live entries out of a file if they are few and fit the budget, and returns their
// size. It frees a file without live entries at once: Badger relies on its garbage counts, and a
// crash loses some of them.
func (m *mover) empty(s *Store, name string, budget int64) (bytes int64, err error) {
	in, err := s.inspect(name)
	switch {
	case err != nil:
		return 0, err
	case in.dead:
		if err := s.forceSync(); err != nil {
			return 0, err
		}
		return 0, s.hollow(name)
	case float64(in.size) > moveRatio*float64(in.end) || in.size > budget:
		return 0, nil
	}
	return s.moveEntries(in.live)
}

// moveEntries rewrites entries through the committer and returns their size.
func (s *Store) moveEntries(live []moved) (bytes int64, err error) {
	for len(live) > 0 {
		n, batch := 0, 0
		for n < len(live) && (n == 0 || batch+live[n].size <= moveBytes) {
			batch += live[n].size
			n++
		}
		op := &moving{rawDelete: rawDelete{done: make(chan error, 1)}, entries: live[:n]}
		s.Submit(&block.Op{Kind: opMove, Owner: op})
		if err := <-op.done; err != nil {
			return bytes, err
		}
		bytes += int64(batch)
		live = live[n:]
		if tasks.Closed(s.janitor.stop) {
			return bytes, errEnding
		}
	}
	return bytes, nil
}

// versionOf returns the version of the value that key has, 0 if it has none.
func (s *Store) versionOf(key []byte) (version uint64, err error) {
	err = s.view(func(txn *badger.Txn) error {
		item, err := txn.Get(key)
		if err == nil {
			version = item.Version()
		}
		return err
	})
	if errors.Is(err, badger.ErrKeyNotFound) {
		return 0, nil
	}
	return version, err
}

// move rewrites the entries of op that were not deleted or replaced meanwhile. The committer is the
// only writer, so the check and the write are atomic.
func (c *committer) move(op *moving) error {
	for _, e := range op.entries {
		v, err := c.s.versionOf(e.key)
		if err != nil {
			return fmt.Errorf("store: moving %x: %w", e.key, err)
		}
		if v != e.version {
			continue
		}
		value, err := c.s.readKey(nil, e.key)
		if err != nil {
			return fmt.Errorf("store: moving %x: %w", e.key, err)
		}
		c.set(e.key, value)
		c.s.stats.deleted.Add(1) // the ledger does not know every kind of key
	}
	return nil
}
