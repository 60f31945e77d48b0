package replica

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/raftfence"
	"github.com/brokerd/brokerd/store/journal"
)

// ErrHalted means that a member could not decode an entry. It no longer applies or acknowledges
// entries, and does not vote.
var ErrHalted = errors.New("this member has stopped at a log entry that it does not understand")

// Distrust fences the given groups and all groups in j (see package raftfence) if j may have lost
// data or is a stale copy. It must be called before any of them is opened.
func Distrust(j *journal.Journal, stale bool, groups ...uint64) error {
	var cause raftfence.Cause
	switch {
	case j.Loss() == journal.Lost && !planted.On(planted.TrustTail):
		cause = raftfence.Lost
	case stale:
		cause = raftfence.Stale
	case j.Loss() == journal.Unsure:
		cause = raftfence.Unsure
	default:
		return nil
	}
	for _, id := range append(j.Groups(), groups...) {
		l := j.Log(id)
		if err := raftfence.Raise(l, cause); err != nil {
			return err
		}
		if _, err := l.GetUint64(keyTerm); err != nil && cause == raftfence.Lost { // keeps its snapshot, see restore
			if err := l.SetUint64(keyTerm, 0); err != nil {
				return err
			}
		}
	}
	return j.ClearLoss()
}

var keyTerm = []byte("CurrentTerm")

// errBadSnapshot means that the snapshot on which the log builds is missing or damaged.
var errBadSnapshot = fmt.Errorf("%w: its snapshot is missing or has wrong bytes", journal.ErrDamaged)

// restore reads the member's snapshot. If no snapshot matches the log, the member discards its data
// and fetches a new copy, provided that another member shows one.
func (g *Group) restore() (*snapshots, *state, error) {
	o := &g.opts
	// a new member, or a crash interrupted Forget
	if _, err := g.log.GetUint64(keyTerm); err != nil {
		if err := removeSnapshots(o.Snapshots, o.ID); err != nil {
			return nil, nil, err
		}
	}
	snapshots, state, err := g.readSnapshot()
	if errors.Is(err, errBadSnapshot) && o.Streams {
		switch failure := newSnapshots(o.Snapshots, o.ID, o.KeepLog).useSpare(); {
		case failure == nil:
			o.Logger.Error("the snapshot of a group of streams is damaged, and its spare is used", "group", o.ID, "error", err)
			o.OnDamage()
			snapshots, state, err = g.readSnapshot()
		case !errors.Is(failure, errBadSnapshot): // a full disk is no reason to discard the segments
			return nil, nil, failure
		}
	}
	if !errors.Is(err, errBadSnapshot) || !g.copyElsewhere() {
		return snapshots, state, err
	}
	o.Logger.Error("this node's copy of a group of quorum queues is damaged, and is fetched again", "group", o.ID, "error", err)
	o.OnDamage()
	if err := raftfence.Raise(g.log, raftfence.Lost); err != nil {
		return nil, nil, err
	}
	if err := g.clear(); err != nil {
		return nil, nil, err
	}
	return openSnapshots(o.Snapshots, o.ID, o.KeepLog)
}

// copyElsewhere reports whether another member answers that it has a copy. The list of members does
// not prove that: they may be new, or have lost their snapshots too.
func (g *Group) copyElsewhere() bool {
	return slices.ContainsFunc(g.opts.Peers(), func(node string) bool {
		return node != g.opts.Node && raftfence.HasCopy(g.opts.Transport, node)
	})
}

// readSnapshot is openSnapshots, and checks that the log continues the snapshot.
func (g *Group) readSnapshot() (*snapshots, *state, error) {
	o := &g.opts
	snapshots, state, err := openSnapshots(o.Snapshots, o.ID, o.KeepLog)
	if err == nil {
		first, _ := g.log.FirstIndex()
		saved, _ := g.log.GetUint64(keySnapshot)
		if first > state.index+1 || saved > state.index {
			err = fmt.Errorf("%w: the log begins with entry %d", errBadSnapshot, max(first, saved+1))
		}
	}
	return snapshots, state, err
}

// clear deletes the entries and the snapshot of a fenced member. Its term and vote stay.
func (g *Group) clear() error {
	if err := g.log.Clear(); err != nil {
		return err
	}
	if err := g.log.SetUint64(keySnapshot, 0); err != nil {
		return err
	}
	return removeSnapshots(g.opts.Snapshots, g.opts.ID)
}

// dropEntriesFrom makes a closed member one that has lost the end of its log, as the next start of
// the node would. The leader then sends those entries again.
func (g *Group) dropEntriesFrom(index uint64) error {
	if err := raftfence.Raise(g.log, raftfence.Lost); err != nil {
		return err
	}
	if first, _ := g.log.FirstIndex(); index <= first {
		return g.log.Clear() // DeleteRange would take it for a compaction
	}
	last, _ := g.log.LastIndex()
	return g.log.DeleteRange(index, last)
}

// Discard deletes the copy of a closed member, which gets a new one from the leader when it is
// opened again. Until then it votes as if it still had its log.
func (g *Group) Discard() error {
	if err := g.fence.Pledge(); err != nil {
		return err
	}
	if err := g.clear(); err != nil {
		return err
	}
	return g.deleteBlocks()
}

// Fault returns why this member's copy is unusable, or nil. Errors: ErrHalted,
// raftfork.ErrForked, those of raftfence.Fence.Err, *block.DamageError, and read and write errors.
func (g *Group) Fault() error {
	err := cmp.Or(g.member.halted.get(), g.fork.Err(), g.fence.Err(), g.scrubber.damage.get(), g.member.reads.err())
	if err == nil && g.opts.Streams {
		return g.member.streams.fault()
	}
	return err
}

// Fenced asks a member whether it lacks entries that it may have acknowledged.
func (g *Group) Fenced(node string) bool { return g.fence.RaisedAt(node) }

var errBlank = errors.New("this member has nothing yet, and no vote")

// admit reports whether Raft may see an incoming message, and answers it otherwise.
func (g *Group) admit(m *raft.RPC) bool {
	if g.opts.Streams && g.member.streams.answer(*m) {
		return false
	}
	if err := g.member.lag.Flush(); err != nil {
		m.Respond(nil, err)
		return false
	}
	if !g.fence.Admit(m) || !g.fork.Admit(m) {
		return false
	}
	err := g.member.halted.get()
	// A member that was removed and added again has forgotten its log, and must not vote. A raised
	// fence applies its own, more precise rule.
	if asksForVote(m.Command) && g.blank() && !g.fence.Raised() {
		err = errBlank
	}
	if err != nil {
		m.Respond(nil, err)
		return false
	}
	g.catchUp.note(m.Command)
	g.member.lag.Admit(m)
	skipCompacted(m, g.log, g.snapshots.end.Load())
	return true
}

func asksForVote(command any) bool {
	switch command.(type) {
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest:
		return true
	}
	return false
}

// unfit returns what keeps this member from leading, and nil if nothing does.
func (g *Group) unfit() error {
	return cmp.Or(g.opts.Journal.Trouble(), g.member.halted.get(), g.fork.Err(), g.fence.Err())
}
