package replica

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/raftfence"
)

// takeOver makes this member the only one of its group, behind everything that it has, committed or not.
//
// It writes what a leader would that has removed all others, in a term of its own. Nobody can have led in that: a member that had would have
// later entries than this one, which is to have the latest of all that are left.
func (g *Group) takeOver() error {
	last, err := g.log.LastIndex()
	if err != nil {
		return err
	}
	term, err := g.log.GetUint64(keyTerm)
	if err != nil {
		return fmt.Errorf("there is nothing to take over: %w", err)
	}
	if last < g.member.state.index { // the next entry replaces the log, in which the snapshot has records
		st := g.member.state.clone()
		if err := g.member.copyOld(st, last+1); err != nil {
			return err
		}
		if err := g.snapshots.save(st); err != nil {
			return err
		}
	}
	term = max(term, g.member.state.term) // the journal may have lost it
	if err := g.log.SetUint64(keyTerm, term+1); err != nil {
		return err
	}
	sole := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(g.opts.Node), Address: raft.ServerAddress(g.opts.Node)}}}
	err = g.log.StoreLog(&raft.Log{Index: max(last, g.member.state.index) + 1, Term: term + 1, Type: raft.LogConfiguration,
		Data: raft.EncodeConfiguration(sole)})
	if err != nil {
		return err
	}
	return raftfence.Lower(g.log)
}

// LastTerm returns the term of the last entry that this member has, 0 if that cannot be read.
func (g *Group) LastTerm() uint64 {
	var l raft.Log
	if err := (&raftLog{Log: g.log, snapshots: g.snapshots}).GetLog(g.raft.LastIndex(), &l); err != nil {
		return 0
	}
	return l.Term
}
