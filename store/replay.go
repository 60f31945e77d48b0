package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/amqp/block"
)

// An entry of the value log includes its key. So a commit that only adds blocks syncs the value log
// alone, and the start after a power cut replays the entries whose keys are missing from the tree.
//
// Every transaction also writes the anchor key. Its version is that of the last transaction in the
// tree, even after a compaction has dropped everything else of it.

// userMetaReplay marks the entries that are replayed. Others are valid only with their transaction.
const userMetaReplay = 1

var anchorKey = []byte{prefixAnchor}

// anchor is the value of the anchor key: these fields, big endian. Earlier releases wrote only the
// first.
type anchor struct {
	file uint64 // number of the value-log file in which later entries begin
	// keys and values are the last versions that were synced to the two logs, see torn.go.
	keys, values uint64
}

const anchorLen = 24

func parseAnchor(b []byte) anchor {
	var v [anchorLen]byte
	copy(v[:], b)
	be := binary.BigEndian
	return anchor{be.Uint64(v[:]), be.Uint64(v[8:]), be.Uint64(v[16:])}
}

// replayable reports whether the value log holds everything that op writes. A replay
// copies the values, so they must also fit into the space that puts leave free.
func (c *committer) replayable(op *block.Op) bool {
	n := c.s.valueBytes(op.Desc)
	return op.Kind == block.OpPut && syncs(op) && len(op.With) == 0 && len(op.Remove) == 0 && partsOf(op.Desc) == 1 &&
		c.s.opt.Sync == SyncAlways && n > 0 && c.toReplay+n <= c.s.opt.MinFree/8
}

// dispensable reports whether a power cut may take op although later blocks are durable. That holds
// for acknowledgements, whose loss means redelivery, and for spilled blocks.
func dispensable(op *block.Op) bool {
	removes := op.Kind == block.OpDelete || op.Kind == block.OpGone
	return (removes || op.Kind == block.OpPut && op.Desc.Spill) && !syncs(op) && len(op.With) == 0
}

// setAnchor adds the anchor to the transaction. The limits of a transaction leave room for it.
func (c *committer) setAnchor() error {
	if !c.replayed {
		return nil // a start that is interrupted must replay the same entries again
	}
	c.count++
	c.size += entryOverhead + int64(len(anchorKey)) + anchorLen
	v := c.alloc(anchorLen)
	binary.BigEndian.PutUint64(v, c.valueLog.id)
	binary.BigEndian.PutUint64(v[8:], c.s.mark.keys)
	binary.BigEndian.PutUint64(v[16:], c.s.mark.values)
	return c.txn.Set(anchorKey, v)
}

// readAnchor returns the version and file number of the anchor, or badger.ErrKeyNotFound.
func (s *Store) readAnchor() (version, file uint64, err error) {
	err = s.view(func(txn *badger.Txn) error {
		item, err := txn.Get(anchorKey)
		if err != nil {
			return err
		}
		v, err := s.appendValue(nil, item)
		version, file = item.Version(), parseAnchor(v).file
		return err
	})
	return version, file, err
}

// replay repeats the redo records and marked entries that follow the anchor. The caller syncs them.
func (c *committer) replay(d damage) error {
	after, first, err := c.s.readAnchor()
	if errors.Is(err, badger.ErrKeyNotFound) {
		return nil // the first commit of each run syncs its keys, so no block depends on a replay
	}
	if err != nil {
		return err
	}
	redo := redoReader{after: after, logged: map[string]uint64{}, changes: map[string]redoChange{}}
	_, err = c.rewrite(first, func(e logEntry) (bool, error) {
		redo.read(e)
		return false, nil
	})
	if err != nil {
		return err
	}
	if redo.lost > 0 && !d.index {
		c.s.damaged(&d, "synced values are missing from the value log", c.s.values, "values", redo.lost)
	}
	if err := c.redoKeys(redo.changes, d.index); err != nil {
		return err
	}
	n, err := c.restore(first, func(e logEntry) (bool, error) { return redo.picks(e), nil })
	if err != nil || n+len(redo.changes) == 0 {
		return err
	}
	c.s.opt.Logger.Info("store: replayed the end of the value log", "blocks", n)
	if err := c.syncNow(); err != nil {
		return err
	}
	c.replayed = true
	c.room(0, 0) // a transaction for the anchor
	return c.flush()
}

// restore writes the entries that pick accepts again, from value-log file number first on, and
// returns how many they were, apart from bodies. It leaves out a block that lacks a shared body: its
// write was torn, or it was deleted long ago.
func (c *committer) restore(first uint64, pick func(logEntry) (bool, error)) (int, error) {
	_, err := c.rewrite(first, func(e logEntry) (bool, error) {
		if e.key[0] != prefixBody {
			return false, nil
		}
		return pick(e)
	})
	if err != nil {
		return 0, err
	}
	return c.rewrite(first, func(e logEntry) (bool, error) {
		if e.key[0] == prefixBody {
			return false, nil
		}
		if picked, err := pick(e); !picked || err != nil {
			return false, err
		}
		return c.s.hasBodies(e)
	})
}

// rewrite is one pass of restore.
func (c *committer) rewrite(first uint64, pick func(logEntry) (bool, error)) (n int, err error) {
	names, err := numbered(c.s.values, ".vlog")
	if err != nil {
		return 0, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return fileID(name) < first || fileID(name) >= c.valueLog.id })
	for _, name := range names {
		if err := withFile(name, func(b []byte) (err error) {
			scanLog(b, func(e logEntry) {
				picked := false
				if err == nil {
					picked, err = pick(e)
				}
				if err != nil || !picked {
					return
				}
				if _, err = c.space(); err == nil {
					c.set(bytes.Clone(e.key), bytes.Clone(e.value))
					err = c.flush()
					n++
				}
			})
			return err
		}); err != nil {
			return n, fmt.Errorf("restoring from %s: %w", filepath.Base(name), err)
		}
	}
	return n, nil
}
