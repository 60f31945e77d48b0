package replica

import (
	"errors"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/raftlag"
	"github.com/brokerd/brokerd/internal/raftread"
	"github.com/brokerd/brokerd/store/journal"
)

// raftLog adapts a member's log to raft.LogStore. Raft checks incoming entries against the term of
// the preceding one. The last entry of the snapshot may be the only one on which leader and
// follower agree, yet the log may start after it, or predate the snapshot. So raftLog always
// presents that entry, with its term but without data.
type raftLog struct {
	*raftlag.Log
	snapshots *snapshots
}

// termOnly is the type of such an entry without data. It is never stored.
const termOnly raft.LogType = 255

// GetLog implements raft.LogStore.
func (l *raftLog) GetLog(index uint64, to *raft.Log) error {
	err := l.Log.GetLog(index, to)
	if end := l.snapshots.end.Load(); end != nil && index == end.Index && (errors.Is(err, raft.ErrLogNotFound) || err == nil && to.Term != end.Term) {
		*to, err = *end, nil
	}
	if errors.Is(err, journal.ErrDamaged) {
		return l.damaged(index, to, err)
	}
	if diskread.Failed(err) {
		return l.unreadable(index, to, err)
	}
	return err
}

// damaged returns the result of GetLog for a damaged entry.
func (l *raftLog) damaged(index uint64, to *raft.Log, err error) error {
	m := l.snapshots.member
	m.report(err)
	if !raftread.Applying() {
		return err
	}
	m.damagedEntry.CompareAndSwap(0, index)
	l.startAnew(index, to, err)
	return nil
}

// unreadable returns the result of GetLog after a read error.
func (l *raftLog) unreadable(index uint64, to *raft.Log, err error) error {
	m := l.snapshots.member
	if !raftread.Applying() {
		m.reads.note(err, func() error { return m.log.GetLog(index, new(raft.Log)) }, nil)
		return err
	}
	l.startAnew(index, to, err)
	return nil
}

// startAnew halts a member that cannot apply an entry, and has it reopened. If it waited instead, it
// could stay a leader that commits nothing.
func (l *raftLog) startAnew(index uint64, to *raft.Log, why error) {
	m := l.snapshots.member
	m.halted.set(why)
	m.reopen()
	*to = raft.Log{Index: index, Type: raft.LogNoop}
}

// StoreLogs implements raft.LogStore.
func (l *raftLog) StoreLogs(entries []*raft.Log) error {
	if slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type == termOnly }) {
		return raft.ErrLogNotFound
	}
	m := l.snapshots.member
	m.pressure.admit(entries)
	if m.streams != nil {
		m.streams.admit()
	}
	return l.Log.StoreLogs(entries)
}
