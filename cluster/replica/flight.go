package replica

import (
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/budget"
)

// An entry costs every member a write, a sync and several wake-ups, however small it is. So operations
// share an entry if waiting for it takes less than they would wait for disks and processors anyway, or
// only a small part of a commit. They do not wait for the round trip of an earlier entry.

const (
	// maxDepth is the number of entries over which the time of one commit is spread at most. An
	// operation thus waits for 1/maxDepth of a long round trip.
	maxDepth = 32
	// minGap is the least time between two entries in flight, unless the second is full.
	minGap = time.Millisecond
	// maxProposals bounds the entries in flight if commits stall.
	maxProposals = 2 * maxDepth
	// minFlight and maxFlight are the range of the bound on their bytes. The first keeps a disk busy.
	// More would only queue, and outlast the cache from which followers are served. So the bound grows
	// only by what a link of linkRate bytes a second holds during a round trip.
	minFlight, maxFlight = 3 * maxEntry, 8 << 20
	linkRate             = 100e6
	// tripPause is the time without entries after which the round trip is measured anew.
	tripPause = time.Second / 4
)

// flight tracks the entries that a leader has proposed and not yet committed, and says when the next
// may follow. It is safe for concurrent use.
type flight struct {
	limit int // the highest bound on bytes; one entry may exceed it

	mu      sync.Mutex
	entries int
	bytes   int
	last    time.Time     // of the newest proposal
	commit  time.Duration // moving average of the time from a proposal to its commit
	least   time.Duration // that time without queueing: it falls at once, and rises slowly
	trip    time.Duration // the shortest since the last pause; a load cannot raise it
}

// flightLimit returns the bound on the bytes in flight for a node's memory, which may be nil.
func flightLimit(memory *budget.Budget) int {
	if memory == nil {
		return maxFlight
	}
	return int(min(max(memory.Memory()/64, minFlight), maxFlight))
}

// flying is an entry of a flight.
type flying struct {
	at    time.Time // when it was proposed
	bytes int
	first bool // after a pause
}

// add counts a proposed entry.
func (f *flight) add(bytes int, now time.Time) flying {
	f.mu.Lock()
	defer f.mu.Unlock()
	e := flying{at: now, bytes: bytes, first: f.entries == 0 && now.Sub(f.last) >= tripPause}
	f.entries++
	f.bytes += bytes
	f.last = now
	return e
}

// remove counts an entry that has committed or failed.
func (f *flight) remove(e flying, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.entries--
	f.bytes -= e.bytes
	took := now.Sub(e.at)
	if e.first || took < f.trip {
		f.trip = took
	}
	if f.least == 0 {
		f.commit, f.least = took, took
	}
	f.commit += (took - f.commit) / 4
	f.least = min(took, f.least+(took-f.least)/16)
}

// full reports whether the next entry has to wait for a commit.
func (f *flight) full() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.entries >= maxProposals || f.bytes >= min(minFlight+int(f.trip.Seconds()*linkRate), f.limit)
}

// wait returns how much longer an entry that is not full should gather operations. syncTime is
// how long the leader's disk takes, which stands for the followers' disks too. But a majority has
// written and answered within a commit, so a slow disk of the leader alone does not count.
func (f *flight) wait(now time.Time, syncTime time.Duration) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.entries == 0 {
		return 0
	}
	queueing := f.commit - f.least
	gap := max(minGap, f.commit/maxDepth, min(syncTime, f.least/2)+queueing)
	return gap - now.Sub(f.last)
}
