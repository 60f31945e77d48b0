package store

import (
	"hash/maphash"

	"github.com/brokerd/brokerd/amqp/block"
)

// ledger knows which keys count towards Store.live. The ops alone do not tell: an owner may write a
// block twice, or delete one that was refused or is already gone, as a Raft log does when it is
// replayed. It belongs to the committer.
type ledger struct {
	keys    map[uint64]int64 // bytes by hash, which costs far less than a lookup in the tree
	peak    int              // greatest length of keys
	changes []keyChange      // of the current transaction
}

// keyChange is a write of a key, or a deletion if bytes is negative. A key determines its size.
type keyChange struct {
	hash  uint64
	bytes int64
}

var keySeed = maphash.MakeSeed()

// smallLedger is the number of keys whose memory an empty ledger keeps.
const smallLedger = 1 << 10

func (l *ledger) note(key []byte, bytes int64) {
	if bytes != 0 {
		l.changes = append(l.changes, keyChange{maphash.Bytes(keySeed, key), bytes})
	}
}

// settle ends a transaction in the ledger, and counts its changes if it was committed.
func (c *committer) settle(committed bool) {
	l := &c.ledger
	changes := l.changes
	if l.changes = changes[:0]; !committed {
		return
	}
	var bytes, died int64
	for _, change := range changes {
		_, stored := l.keys[change.hash]
		if stored {
			died++ // a value that is written again leaves garbage too
		}
		switch {
		case stored && change.bytes < 0:
			delete(l.keys, change.hash)
			bytes += change.bytes
		case !stored && change.bytes > 0:
			l.keys[change.hash] = change.bytes
			bytes += change.bytes
		}
	}
	if l.peak = max(l.peak, len(l.keys)); len(l.keys) == 0 && l.peak > smallLedger {
		l.keys, l.peak = map[uint64]int64{}, 0 // a map never shrinks
	}
	c.s.live.Add(bytes)
	c.s.stats.deleted.Add(died)
}

// found counts a key that is in the tree at startup.
func (c *committer) found(key []byte) {
	c.ledger.note(key, c.s.liveBytes(key))
	c.settle(true)
}

// valueBytes returns what d takes in the value log; a small block is in the tree instead.
func (s *Store) valueBytes(d block.Desc) int64 {
	if n := storedLen(d); n >= int64(s.opt.Inline) {
		return n + maxKeyLen
	}
	return 0
}

// liveBytes returns how much of Store.live is the value of key. The spilled blocks of earlier runs
// are not in it.
func (s *Store) liveBytes(key []byte) int64 {
	if epoch, _, d, ok := parseBlockKey(key); ok && (!d.Spill || epoch == s.epoch) {
		return s.valueBytes(d)
	}
	if _, d, ok := parseStateKey(key); ok {
		return s.stateBytes(d)
	}
	return 0
}
