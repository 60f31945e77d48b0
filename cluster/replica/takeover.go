package replica

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/raftfence"
)

// takeOver makes this member the only voter of its group, and keeps all its entries, committed or
// not.
//
// It appends a configuration entry in a new term, as a leader would that had removed all others. No
// survivor can have led in that term: it would have later entries, and this member must have the
// most up-to-date log.
func (g *Group) takeOver() error {
	last, err := g.log.LastIndex()
	if err != nil {
		return err
	}
	term, err := g.log.GetUint64(keyTerm)
	if err != nil {
		return fmt.Errorf("there is nothing to take over: %w", err)
	}
	// The next entry replaces the log, but the snapshot still refers to records in it.
	if last < g.member.state.index {
		st := g.member.state.clone()
		needed, err := g.member.copyOld(st, last+1, anyRoom)
		if err != nil {
			return err
		}
		if needed <= last {
			return cmp.Or(g.member.reads.err(), errTransient)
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
	for _, node := range g.opts.Sources {
		sole.Servers = append(sole.Servers, raft.Server{Suffrage: raft.Nonvoter, ID: raft.ServerID(node), Address: raft.ServerAddress(node)})
	}
	err = g.log.StoreLog(&raft.Log{Index: max(last, g.member.state.index) + 1, Term: term + 1, Type: raft.LogConfiguration,
		Data: raft.EncodeConfiguration(sole)})
	if err != nil {
		return err
	}
	return raftfence.Lower(g.log)
}

// LastTerm returns the term of this member's last entry, or 0 if the entry is damaged.
func (g *Group) LastTerm() uint64 {
	var l raft.Log
	err := (&raftLog{Log: g.member.lag, snapshots: g.snapshots}).GetLog(g.raft.LastIndex(), &l)
	if diskread.Failed(err) { // with 0, a recovery would prefer a member that has less
		l.Term, err = strconv.ParseUint(g.raft.Stats()["last_log_term"], 10, 64)
	}
	if err != nil {
		return 0
	}
	return l.Term
}
