package store

import (
	"errors"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/invariant"
)

// checkedPerCommit is the average number of keys that checkInvariants visits after a commit. It adds
// up a larger ledger only now and then, so that tests do not take quadratic time.
const checkedPerCommit = 64

// checkInvariants panics if the committer's state is inconsistent. It is called after each commit if
// invariant.Checking is set, and does not allocate.
func (c *committer) checkInvariants() {
	s := c.s
	s.assert(c.txn == nil && len(c.ledger.changes) == 0, "a commit leaves no transaction open")
	if c.uncheckedCommits--; c.uncheckedCommits < 0 {
		c.uncheckedCommits = len(c.ledger.keys) / checkedPerCommit
		var live int64
		for _, bytes := range c.ledger.keys {
			s.assert(bytes > 0, "a live key has bytes")
			live += int64(bytes)
		}
		s.assert(live == s.live.Load(), "live is the sum of the ledger")
	}
	s.assert(s.mark.keys <= s.mark.values && s.mark.values <= s.version.Load(), "synced keys <= synced values <= version")
	s.assert(c.toReplay <= s.opt.MinFree/8, "a replay fits into the free space")
	for _, r := range c.group {
		if r.op != nil && r.err == nil { // planted.ConfirmEarly has cleared the group
			c.checkDurable(r)
		}
	}
	if c.failed != nil {
		return // the logs may be anywhere
	}
	s.assert(s.mends.Load()%2 == 0, "a repair ends within its commit")
	s.assert(c.dirtyValues || c.valueLog.synced == c.valueLog.end, "a clean value log is synced to its end")
	s.assert(s.memtable.id == c.keyLog.id, "only the committer replaces the memtable")
	s.assert(c.keyLog.end-logHeaderLen <= s.memtable.log, "memtable.log bounds the memtable's log")
	for _, l := range [...]*activeLog{c.keyLog, c.valueLog} {
		s.assert(logHeaderLen <= l.synced && l.synced <= l.end && l.end <= l.guess, "synced <= end <= guess")
		s.assert(l.reserved == 0 || l.end <= l.reserved, "Badger writes only to allocated space")
	}
}

// checkDurable compares what block.Op promises for a successful op with the syncs that have ended. It
// uses none of the flags and functions by which the committer decides to sync, so that a mistake in
// them cannot excuse itself.
func (c *committer) checkDurable(r result) {
	s, op := c.s, r.op
	promised, writes, synced := s.opt.Sync == SyncAlways && !op.Lazy, true, s.mark.keys
	switch op.Kind {
	case block.OpPut:
		promised = promised && !op.Desc.Spill
		if len(op.With)+len(op.Remove) == 0 && partsOf(op.Desc) == 1 && s.valueBytes(op.Desc) > 0 {
			synced = s.mark.values // a replay restores its key
		}
	case block.OpDelete:
		promised = promised && slices.ContainsFunc(op.Remove, func(d block.Desc) bool { return !d.Spill })
		writes = len(op.Remove) > 0
	case block.OpState:
		writes = len(op.Records)+len(op.Remove) > 0
	case block.OpReplace, block.OpGone, block.OpMark:
	case block.OpBarrier:
		writes = false
	case block.OpSync:
		promised, writes = true, false
	default:
		return
	}
	if writes {
		c.checkedVersion = r.after + 1
	}
	if c.redo.written <= s.mark.values {
		synced = max(synced, c.redo.written)
	}
	s.assert(!promised || synced >= c.checkedVersion, "a completed op is durable")
}

func (s *Store) assert(holds bool, rule string) {
	if !holds {
		invariant.Broken("the store in "+s.opt.Dir+" breaks an invariant", errors.New(rule))
	}
}
