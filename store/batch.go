package store

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/amqp/block"
)

// alloc takes n bytes from the group's arena. They stay valid until the next group even when the
// arena moves.
func (c *committer) alloc(n int) []byte {
	at := len(c.arena)
	c.arena = append(c.arena, make([]byte, n)...)
	return c.arena[at : at+n : at+n]
}

// writeBlock writes the block of op and, with OpReplace, removes the replaced ones, in one
// transaction if they fit in one. If they do not, the block goes first: recovery drops blocks that
// a longer one covers, so that a crash in between leaves one or the other, never both and never
// none. lean is the result of leanValue.
func (c *committer) writeBlock(op *block.Op, lean []byte) error {
	d := op.Desc
	if got := len(op.Records) + len(op.Tail); got != int(d.Size) {
		return fmt.Errorf("store: queue %d, offset %d: %d bytes of records, described as %d", op.Queue, d.Base, got, d.Size)
	}
	entries := partsOf(d)
	for i := range op.Remove {
		entries += partsOf(op.Remove[i]) + 1
	}
	c.room(min(entries, c.s.maxEntries), int64(c.s.opt.Inline))
	fits := entries <= c.s.maxEntries && int64(c.s.opt.Inline+entries*(entryOverhead+maxKeyLen)) <= c.s.maxBytes
	if fits {
		for i := range op.Remove {
			c.remove(op.Queue, op.Remove[i])
		}
	}
	c.forgetSettled(op.Queue, d)
	at := len(c.arena)
	c.arena = appendBlockKey(c.arena, c.s.epoch, op.Queue, d)
	key := c.arena[at:]
	if lean != nil {
		c.set(key, lean)
		c.saved += int(storedLen(d)) - len(lean)
	} else {
		c.writePlain(key, op)
	}
	if !fits {
		for i := range op.Remove {
			c.remove(op.Queue, op.Remove[i])
		}
	}
	return nil
}

// writePlain writes the stored form of the block of op, in parts if it is long.
func (c *committer) writePlain(key []byte, op *block.Op) {
	rest := [...][]byte{c.storedHeader(op), op.Records, op.Tail}
	for i := range partsOf(op.Desc) {
		part := c.cut(rest[:], min(partLen, int(storedLen(op.Desc))-i*partLen))
		if i == 0 {
			c.set(key, part)
			continue
		}
		at := len(c.arena)
		c.arena = appendPartKey(c.arena, key, i)
		c.set(c.arena[at:], part)
	}
}

func (c *committer) storedHeader(op *block.Op) []byte {
	d := op.Desc
	h := block.Header{Queue: op.Queue, Base: d.Base, Count: d.Count, Persistent: d.Persistent, MinDeadline: d.MinDeadline}
	return block.AppendStoredHeader(c.alloc(block.HeaderLen)[:0], h, op.Records, op.Tail)
}

// cut removes the first n bytes from pieces and returns them. It copies only what spans two pieces,
// so that a large body is not in memory twice.
func (c *committer) cut(pieces [][]byte, n int) []byte {
	for len(pieces[0]) == 0 {
		pieces = pieces[1:]
	}
	if first := pieces[0]; len(first) >= n {
		pieces[0] = first[n:]
		return first[:n:n]
	}
	at := len(c.arena)
	c.arena = slices.Grow(c.arena, n+keyRoom)
	for i, p := range pieces {
		k := min(len(p), at+n-len(c.arena))
		c.arena, pieces[i] = append(c.arena, p[:k]...), p[k:]
	}
	return c.arena[at:]
}

// keyRoom keeps the keys that follow a large part from moving the arena, in bytes.
const keyRoom = 4 << 10

// remove deletes the block d with all its parts, and its bitmap if there is one.
func (c *committer) remove(queue uint64, d block.Desc) {
	at := len(c.arena)
	c.arena = appendBlockKey(c.arena, c.s.epoch, queue, d)
	key := c.arena[at:]
	c.removeKey(key)
	for i := 1; i < partsOf(d); i++ {
		at = len(c.arena)
		c.arena = appendPartKey(c.arena, key, i)
		c.removeKey(c.arena[at:])
	}
	id := blockID{queue, d.Base}
	if _, ok := c.gone[id]; ok && !d.Spill {
		delete(c.gone, id)
		at = len(c.arena)
		c.arena = appendGoneKey(c.arena, queue, d.Base)
		c.removeKey(c.arena[at:])
	}
}

func (c *committer) set(key, value []byte) {
	n := int64(len(value))
	if n >= int64(c.s.opt.Inline) {
		n = 0
	}
	lean := leanMeta(key, value)
	c.add(badger.NewEntry(key, value).WithMeta(c.userMeta|lean), n)
	switch bytes := c.s.liveBytes(key); {
	case bytes == 0:
	case lean != 0:
		c.ledger.note(keyChange{key, int64(len(value)) + maxKeyLen, bodiesIn(key, value)})
	default:
		c.ledger.note(keyChange{key: key, bytes: bytes})
	}
}

func (c *committer) removeKey(key []byte) {
	c.room(1, int64(len(key)))
	c.redo.note(redoDelete, key, nil)
	if err := c.txn.Delete(key); err != nil {
		c.txnErr = errors.Join(c.txnErr, err)
	}
	c.count++
	c.size += entryOverhead + int64(len(key))
	if c.s.liveBytes(key) > 0 {
		c.ledger.note(keyChange{key: key})
	}
	if _, queue, d, ok := parseBlockKey(key); ok {
		c.forgetSettled(queue, d)
	}
}

func (c *committer) add(e *badger.Entry, inline int64) {
	c.room(1, inline)
	if err := c.txn.SetEntry(e); err != nil {
		c.txnErr = errors.Join(c.txnErr, err)
	}
	c.count++
	c.size += entryOverhead + int64(len(e.Key)) + inline
	if len(e.Value) >= c.s.opt.Inline {
		c.values += int64(logEntryBytes + len(e.Key) + len(e.Value))
		c.redo.note(redoLogged, e.Key, e.Value)
	} else {
		c.redo.note(redoInline, e.Key, e.Value)
	}
}

// entryOverhead is more than what Badger counts for an entry besides its key and inlined value:
// version, value pointer, meta.
const entryOverhead = 32

// room makes sure that the transaction takes n more entries with size bytes of inlined values
// altogether.
func (c *committer) room(n int, size int64) {
	need := size + int64(n)*(entryOverhead+maxKeyLen)
	if c.txn != nil && (c.count+int64(n) > int64(c.s.maxEntries) || c.size+need > c.s.maxBytes) {
		c.flush()
	}
	if c.txn == nil {
		c.txn = c.s.db.NewTransactionAt(math.MaxUint64, true)
		c.count, c.size = 0, 0
	}
}

// flush commits the transaction to Badger. Its entries are then readable and survive a process
// crash, but not a power cut. If it fails, all ops with entries in it fail.
func (c *committer) flush() error {
	if c.txn == nil {
		return nil
	}
	err := errors.Join(c.failed, c.txnErr, c.setAnchor())
	bytes := c.size - c.count*entryOverhead
	if m := c.s.memtable; err == nil && (m.full() || (!c.onlyMarks && m.lacksHeadroom(c.count, bytes))) {
		err = c.rotate()
	}
	if err == nil {
		err = c.commitTxn(c.txn, logBytes(c.count, bytes), c.values)
		c.s.memtable.add(c.count, bytes)
		c.dirtyKeys, c.dirtyValues = true, c.dirtyValues || c.values > 0
		c.redo.seal(c.s.version.Load())
		c.s.releaseVersions()
	}
	c.settle(err == nil)
	c.txn.Discard()
	c.txn, c.values = nil, 0
	if err != nil {
		c.txnErr = err
		c.redo.abandon()
		err = fmt.Errorf("store: writing: %w", spaceError(err))
		for i := c.first; i < len(c.group); i++ {
			if c.group[i].err == nil {
				c.group[i].err = err
			}
		}
	}
	// The current op may continue in the next transaction.
	c.first = max(0, len(c.group)-1)
	return err
}
