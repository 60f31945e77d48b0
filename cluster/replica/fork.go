package replica

import (
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/raftfork"
	"github.com/brokerd/brokerd/internal/tasks"
)

// keyApplied holds a recent applied entry: Raft forgets at a restart what was committed.
var keyApplied = []byte("Applied")

func (g *Group) newGuard() (*raftfork.Guard, error) {
	o := &g.opts
	recorded, _ := g.log.Get(keyApplied) // there may be none
	recalled, err := raftfork.Recall(recorded, g.log)
	if err != nil {
		return nil, err
	}
	return raftfork.New(raftfork.Options{Log: g.member.lag, Recalled: recalled, Timeout: o.Timeout,
		Logger: o.Logger.With("group", o.ID),
		Applied: func() raftfork.Position {
			g.member.mu.RLock()
			defer g.member.mu.RUnlock()
			return raftfork.Position{Index: g.member.state.index, Term: g.member.state.term}
		}}), nil
}

// recordApplied keeps keyApplied up to date, with at most one write per tick. In a steady flow that
// write shares the sync of the next entry. A member that is alone can meet no other history, and writes
// nothing.
func (g *Group) recordApplied() {
	tick := clock.NewTicker(min(compactEvery, g.opts.Timeout/4))
	defer tick.Stop()
	recorded := g.fork.Applied()   // durably
	seen, moved := recorded, false // at the last tick
	for stopped := false; !stopped; {
		stopped = !tasks.Await(tick.C(), g.stop)
		p := g.fork.Applied()
		steady := moved && p != seen && !stopped
		seen, moved = p, p != seen
		if p == recorded || g.opts.Journal.Trouble() != nil || len(g.opts.Peers()) <= 1 {
			continue
		}
		// The record is void without its entry. A write that fails is reported by the journal, and tried
		// again.
		if g.member.lag.Await(p.Index) != nil {
			continue
		}
		if steady {
			_ = g.log.SetSoon(keyApplied, p.Encode())
		} else if g.log.Set(keyApplied, p.Encode()) == nil {
			recorded = p
		}
	}
}
