package store

import (
	"sync/atomic"
)

// Stats are counters since Open, and gauges.
type Stats struct {
	Commits int64 // group commits
	Syncs   int64 // files synced
	Ops     int64 // ops completed, with or without success
	Bytes   int64 // bytes of blocks written
	Loads   int64 // blocks loaded
	Corrupt int64 // damaged blocks found, excluding those of Options.Replicated
	Damaged int64 // damaged places in files
	Scrubs  int64 // complete passes of Scrub

	CorruptCopies int64 // damaged blocks of Options.Replicated found
	KeysLost      bool  // Open found that keys are lost, so blocks of any queue may be missing
	BadTable      bool  // Scrub found a damaged table, which only Open repairs

	Live int64 // gauge: bytes of stored blocks in the value log
	Disk int64 // gauge: disk usage of the directory at the janitor's last tick
	Free int64 // gauge: free bytes in the file system

	Bodies  int64 // gauge: shared bodies
	Thinned int64 // blocks written again without their settled records

	GCRuns  int64 // value-log files reclaimed
	Dropped int64 // keys of dropped queues removed

	LastError string // the last failure of any kind, empty if there was none
	Trouble   string // text of Store.Trouble
}

type counters struct {
	commits, syncs, ops, bytes, loads, corrupt    atomic.Int64
	disk, free, gcRuns, dropped, deleted, damaged atomic.Int64 // deleted: blocks
	scrubs, corruptCopies, thinned                atomic.Int64
	keysLost, badTable                            atomic.Bool
	lastError                                     atomic.Pointer[string]
}

// note keeps err for Stats.
func (s *Store) note(err error) {
	text := err.Error()
	s.stats.lastError.Store(&text)
}

// Stats returns the counters. It is cheap: it makes no system call but one for the free space.
func (s *Store) Stats() Stats {
	c := &s.stats
	st := Stats{
		Commits: c.commits.Load(), Syncs: c.syncs.Load(), Ops: c.ops.Load(), Bytes: c.bytes.Load(),
		Loads: c.loads.Load(), Corrupt: c.corrupt.Load(), Damaged: c.damaged.Load(),
		Live: s.live.Load(), Disk: c.disk.Load(), Free: s.FreeBytes(),
		Bodies: s.refs.bodies(), Thinned: c.thinned.Load(),
		GCRuns: c.gcRuns.Load(), Dropped: c.dropped.Load(),
		Scrubs: c.scrubs.Load(), CorruptCopies: c.corruptCopies.Load(),
		KeysLost: c.keysLost.Load(), BadTable: c.badTable.Load(),
	}
	if p := c.lastError.Load(); p != nil {
		st.LastError = *p
	}
	if err := s.Trouble(); err != nil {
		st.Trouble = err.Error()
	}
	return st
}

// FreeBytes returns the free space of the store's file system. If the system call fails, it returns
// the value from the last commit.
func (s *Store) FreeBytes() int64 {
	free, err := s.opt.Machine.FreeBytes(s.opt.Dir)
	if err != nil {
		return s.stats.free.Load()
	}
	return free
}

// Unsynced reports whether the last run may have ended with confirmed writes that were not synced. It
// assumes that the sync mode was the same, and must be called before Recovered.
func (s *Store) Unsynced() bool { return s.crashed.Load() && s.opt.Sync != SyncAlways }
