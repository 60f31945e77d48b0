package meta

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// An older release stops at an entry that is too new for it, whatever the entry would do. So a
// command that closes the way back must stay out of the log unless it changes something. The leader
// gives it a batch of its own, and first applies it to a copy of the state.

// rehearse returns the outcome of p if that needs no entry. Only the collector calls it, so no
// command comes between the rehearsal and the entry.
func (g *Group) rehearse(term *leaderTerm, p *proposal) (_ outcome, settled bool) {
	if err := g.Barrier(term.ctx); err != nil { // earlier batches may be in flight
		return outcome{err: fmt.Errorf("%w: %v", ErrNotLeader, err), retry: true}, true
	}
	s := g.State()
	if err := s.Require(p.version); err != nil {
		return outcome{err: err}, true
	}
	commands, version, err := decodeBatch(appendBatch(nil, []*proposal{p}), g.opts.Version)
	if err != nil {
		return outcome{err: err}, true
	}
	// The proposer waits until it has applied s, as it would for an entry.
	entry := &raft.Log{Index: s.index, Term: s.term}
	t := newTxn(s)
	t.raise(version, entry, commands)
	unchanged := *s
	unchanged.scalars = t.scalars
	o := applyAll(t, entry, commands)[0]
	idle := *t.commit(s.index) == unchanged && !meantToClose(commands[0].Command)
	return o, o.err != nil || idle
}

// meantToClose reports whether the version of its entry is the purpose of a decoded command.
func meantToClose(c Command) bool {
	switch c := c.(type) {
	case SetBehaviour:
		return true
	case PinQueues: // the form in which markRelease04 travels
		return len(c.IDs) == 0
	}
	return false
}
