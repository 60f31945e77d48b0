package replica

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Limits on a log's span, which is the size of the journal from the log's first entry on, in
// quarters of Options.KeepLog. They leave room below 16 quarters for writes during a compaction and
// for partly used journal files.
const (
	spanKept    = 5  // retained by a compaction
	spanCut     = 9  // starts a compaction
	spanPressed = 11 // see pressure
)

// pressure bounds the journal when a backlog grows faster than it is copied to the store. The copy
// is paced, so that it does not delay commits. Once the log is too long, the copy runs at full
// speed and new entries are stored at half its rate.
type pressure struct {
	tooLong func() bool
	copying atomic.Bool
	credit  atomic.Int64 // bytes of entries that may be stored
}

// copied notes the progress of a copy, and reports whether it has to hurry.
func (p *pressure) copied(bytes int) bool {
	if !p.tooLong() {
		return false
	}
	p.credit.Add(int64(bytes / 2))
	return true
}

// longestHold bounds one wait of Raft's main goroutine, which also handles elections.
const longestHold = 200 * time.Millisecond

// admit waits until entries may be stored.
func (p *pressure) admit(entries []*raft.Log) {
	if !p.copying.Load() || !p.tooLong() {
		return
	}
	for _, e := range entries {
		p.credit.Add(-unsharedLen(e.Data))
	}
	for began := time.Now(); p.credit.Load() < 0 && p.copying.Load() && time.Since(began) < longestHold; {
		time.Sleep(2 * time.Millisecond)
	}
}
