package meta

import (
	"github.com/brokerd/brokerd/internal/raftfork"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Witnesses ask the other members what they know of this one's past. The methods may block for a
// call to that member.
type Witnesses interface {
	// MayVote is called before this member votes for another one, or asks for its vote. It calls
	// Group.Distrust if this member turns out to be an older copy, and returns false if it cannot
	// tell.
	MayVote(member string) bool
	// MayReplace is called before a snapshot of the leader replaces this member's state. It returns
	// false if their histories differ, or if the leader does not answer.
	MayReplace(leader string) bool
}

func (g *Group) newGuard() *raftfork.Guard {
	return raftfork.New(raftfork.Options{Log: g.log, Recalled: g.fsm.ledger.recalled, Timeout: g.opts.ElectionTimeout,
		Logger: g.opts.Logger.With("group", "meta"),
		Applied: func() raftfork.Position {
			s := g.State()
			return raftfork.Position{Index: s.index, Term: s.term}
		}})
}

// Forked wraps raftfork.ErrForked if this member has applied changes that the leader of a majority
// lacks, and is nil otherwise. The member then keeps its log and its state as they are.
func (g *Group) Forked() error { return g.fork.Err() }

// Distrust tells a member that it runs on an older copy of its files. It then neither leads nor
// votes for a candidate that may lack what it has forgotten, until it has caught up; see Fenced.
func (g *Group) Distrust() error {
	err := g.fence.Distrust()
	tasks.Signal(g.distrusted)
	return err
}

func (g *Group) runFence() {
	for {
		g.fence.Run(g.raft, g.commits, g.quit)
		if !tasks.Await(g.distrusted, g.quit) {
			return
		}
	}
}
