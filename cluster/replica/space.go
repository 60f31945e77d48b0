package replica

import (
	"math"
	"slices"
	"time"
)

// A member retains applied entries so that lagging members need no transfer. It releases them early
// in four cases, each member by itself and without a new entry:
//
//   - Its disk is short.
//   - The group is at rest, and a transfer would be much smaller than what the log pins.
//   - They are old, pin a file, and a transfer would be far smaller still.
//   - No member is away, so all have had ample time to get them, and a transfer would be much smaller.
//
// Cutting the log copies its live blocks to the store, which takes space before it frees any. On a
// short disk a member therefore copies only what is in the journal's oldest file, and only if that
// pays. Entries without live blocks need no room.

const (
	// lagTimeouts is for how many Options.Timeout an entry is retained even on a short disk.
	lagTimeouts = 3
	// restTimeouts is how many Options.Timeout without an entry put a group at rest.
	restTimeouts = 15
	// oldTimeouts is how many Options.Timeout make an entry old. Most restarts take less.
	oldTimeouts = 60
	// spentTimeouts is how many Options.Timeout a running member has to get an entry.
	spentTimeouts = 10
	// spentShare is the fraction of Options.KeepLog that spent entries may pin, so that snapshots are rare.
	spentShare = 32
	// smallCopyShare is the fraction of Options.KeepLog that is worth copying for any file.
	smallCopyShare = 16
)

// anyRoom is the Options.Room of a disk without limit.
func anyRoom() int64 { return math.MaxInt64 }

// short reports whether the disk has an alarm, or less room than this log pins.
func (g *Group) short() bool {
	span := g.log.Span()
	return g.opts.DiskAlarm() || span > 0 && span >= g.opts.Room()
}

// logAges tells how old the entries of a log are. Only Group.compact uses it.
type logAges struct {
	recent []logEnd  // of the last lagTimeouts, oldest first
	aged   uint64    // the last entry that is older
	end    logEnd    // the last entry, and since when the group may be at rest
	aging  logEnd    // the next entry to become old
	spent  logEnd    // the next entry to be spent
	away   time.Time // when a member was last away
}

// logEnd is the last index of a log at some time.
type logEnd struct {
	index uint64
	at    time.Time
}

// release advances Group.released if the log is to give space back, and reports whether it is.
func (g *Group) release(a *logAges) bool {
	first, _ := g.log.FirstIndex()
	last, _ := g.log.LastIndex()
	if last != a.end.index {
		a.end = logEnd{last, time.Now()}
		a.recent = append(a.recent, a.end)
	}
	for len(a.recent) > 0 && time.Since(a.recent[0].at) >= lagTimeouts*g.opts.Timeout {
		a.aged, a.recent = a.recent[0].index, a.recent[1:]
	}
	span := g.log.Span()
	switch {
	case first == 0 || first > a.aged:
		return false
	case g.short():
		if span == 0 && a.aged != last { // the current file would stay in use
			return false
		}
	case span == 0 || time.Since(a.end.at) < restTimeouts*g.opts.Timeout:
		return false
	case moveShare*g.member.liveBytes() > span:
		a.end.at = time.Now() // counting visits every block
		return false
	}
	g.released.Store(a.aged)
	return true
}

// releaseOld is release for a group that never rests. Without it, even a trickle through empty queues
// would fill the journal up to its limit. The journal reuses the files that this frees.
func (g *Group) releaseOld(a *logAges) bool {
	if g.opts.Streams || time.Since(a.aging.at) < oldTimeouts*g.opts.Timeout {
		return false
	}
	old := a.aging.index
	a.aging = logEnd{a.end.index, time.Now()}
	return g.releaseUpTo(old, smallCopyShare)
}

// releaseSpent is releaseOld for a group whose members all run. An ordinary flow then goes round a few
// small files, and fills no further ones with zeros.
func (g *Group) releaseSpent(a *logAges) bool {
	if g.opts.Away == nil || slices.ContainsFunc(g.opts.Peers(), g.opts.Away) {
		a.away = time.Now()
	}
	if time.Since(a.spent.at) < spentTimeouts*g.opts.Timeout {
		return false
	}
	spent, span := a.spent.index, g.log.Span()
	a.spent = logEnd{a.end.index, time.Now()}
	catchingUp := time.Since(a.away) < oldTimeouts*g.opts.Timeout
	if catchingUp || span < g.opts.KeepLog/spentShare || smallCopyShare*g.member.indexBytes() > span {
		return false
	}
	return g.releaseUpTo(spent, moveShare)
}

// releaseUpTo releases entries if that frees a file, and the log pins share times the size of a transfer.
func (g *Group) releaseUpTo(last uint64, share int64) bool {
	span := g.log.Span()
	if span == 0 || last+1 < g.log.Before(math.MaxInt64, span-1) || share*g.member.liveBytes() > span {
		return false
	}
	g.released.Store(max(last, g.released.Load()))
	return true
}

// indexBytes estimates the size of a snapshot, without a visit to each block.
func (m *member) indexBytes() (bytes int64) {
	const perItem = 64
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, q := range m.state.queues {
		bytes += q.stateBytes + perItem*int64(1+q.blocks.Len())
	}
	return bytes
}

// settlementBytes returns how much log it takes to settle all messages, each with an entry of its own.
func (m *member) settlementBytes() int64 {
	const perEntry = 256
	m.mu.RLock()
	defer m.mu.RUnlock()
	return perEntry * m.state.records
}

// liveBytes returns the size of all blocks of quorum queues, without what the store would leave out
// as settled.
func (m *member) liveBytes() (bytes int64) {
	lean := m.leanStore() != nil
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, q := range m.state.queues {
		for _, b := range q.blocks.All() {
			if lean {
				bytes += b.unsettled(int64(b.desc.Size))
			} else {
				bytes += int64(b.desc.Size)
			}
		}
	}
	return bytes
}

// cutAt returns the first entry to keep when s is saved.
func (g *Group) cutAt(s *state) uint64 {
	before := g.log.Before(g.snapshots.kept.Load(), spanKept*g.opts.KeepLog/4)
	before = min(max(before, g.released.Load()+1), s.index+1)
	if !g.short() {
		return before
	}
	blocks := g.member.toCopy(s, before)
	second := g.log.Before(math.MaxInt64, g.opts.Journal.Span()-1) // the first entry after the oldest file
	var all, oldest int64
	next := before
	for _, b := range blocks {
		if all += b.bytes; b.first < second {
			oldest += b.bytes
		} else {
			next = min(next, b.first)
		}
	}
	if oldest > 0 && (oldest > g.opts.Room() || all > g.log.Span()+g.opts.KeepLog/smallCopyShare) {
		return blocks[0].first
	}
	return next
}

// waitsForRoom reports whether a short disk keeps a snapshot from deleting any applied entry.
func (g *Group) waitsForRoom() bool {
	if !g.short() {
		return false
	}
	first, _ := g.log.FirstIndex()
	g.member.mu.RLock()
	defer g.member.mu.RUnlock()
	return first <= g.member.state.index && g.cutAt(g.member.state) <= first
}
