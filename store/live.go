package store

import (
	"hash/maphash"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/amqp/block"
)

// ledger knows which keys count towards Store.live. The ops alone do not tell: an owner may write a
// block twice, or delete one that was refused or is already gone, as a Raft log does when it is
// replayed. It belongs to the committer.
type ledger struct {
	keys    map[keyHash]int32 // bytes by hash, which costs far less than a lookup in the tree
	peak    int               // greatest length of keys
	changes []keyChange       // of the current transaction
}

// keyHash has 64 bits. As two halves, it leaves no padding in the ledger.
type keyHash [2]uint32

var keySeed = maphash.MakeSeed()

func hashKey(key []byte) keyHash {
	h := maphash.Bytes(keySeed, key)
	return keyHash{uint32(h), uint32(h >> 32)}
}

// keyChange is a write or a deletion of a key that may count.
type keyChange struct {
	key    []byte
	bytes  int64    // what it counts for afterwards
	bodies []bodyID // to which it refers afterwards
}

// smallLedger is the number of keys whose memory an empty ledger keeps.
const smallLedger = 1 << 10

func (l *ledger) note(change keyChange) { l.changes = append(l.changes, change) }

// settle ends a transaction. If it was committed, the ledger, the references and the sparse blocks
// take its changes.
func (c *committer) settle(committed bool) {
	l := &c.ledger
	if committed {
		for _, change := range l.changes {
			c.account(change.key, change.bytes)
		}
		c.s.refs.apply(l.changes)
		for _, b := range c.settled {
			c.s.sparse.add(b)
		}
	}
	clear(c.settled)
	clear(l.changes)
	l.changes = l.changes[:0]
	if len(l.keys) == 0 && l.peak > smallLedger {
		l.keys, l.peak = map[keyHash]int32{}, 0 // a map never shrinks
	}
}

// account sets the bytes that a key in the tree counts for.
func (c *committer) account(key []byte, bytes int64) {
	l, hash := &c.ledger, hashKey(key)
	before, stored := l.keys[hash]
	if stored {
		c.s.stats.deleted.Add(1) // a value that is written again leaves garbage too
	}
	if bytes > 0 {
		l.keys[hash] = int32(bytes)
	} else {
		delete(l.keys, hash)
	}
	l.peak = max(l.peak, len(l.keys))
	c.s.live.Add(bytes - int64(before))
}

// found counts an item that is in the tree at startup.
func (c *committer) found(it *badger.Item) {
	bytes := c.s.liveBytes(it.Key())
	if it.UserMeta()&(userMetaBodies|userMetaBlanks) != 0 {
		bytes = it.ValueSize() + maxKeyLen
	}
	c.account(it.Key(), bytes)
}

// valueBytes returns what d takes in the value log; a small block is in the tree instead.
func (s *Store) valueBytes(d block.Desc) int64 {
	if n := storedLen(d); n >= int64(s.opt.Inline) {
		return n + maxKeyLen
	}
	return 0
}

// liveBytes returns how much of Store.live is the value of key, unless that is lean. The spilled
// blocks of earlier runs are not in it.
func (s *Store) liveBytes(key []byte) int64 {
	if epoch, _, d, ok := parseBlockKey(key); ok && (!d.Spill || epoch == s.epoch) {
		return s.valueBytes(d)
	}
	if id, ok := parseBodyKey(key); ok {
		return id.size() + maxKeyLen
	}
	if _, d, ok := parseStateKey(key); ok {
		return s.stateBytes(d)
	}
	return 0
}
