package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Member is a node that has a copy of the group's queues.
type Member struct {
	Node string
	// Voter says that it counts for the majority. A new member does not before it has caught up.
	Voter bool
}

// Members returns the members that the group has by this node's log.
func (g *Group) Members() (list []Member) {
	for _, s := range g.raft.GetConfiguration().Configuration().Servers {
		list = append(list, Member{string(s.ID), s.Suffrage == raft.Voter})
	}
	return list
}

// Removed says whether the group has agreed, for certain, that a node is no member.
func (g *Group) Removed(node string) bool {
	g.member.mu.RLock()
	defer g.member.mu.RUnlock()
	s := g.member.state
	return s.membersAt > 0 && !slices.ContainsFunc(s.members.Servers, func(s raft.Server) bool { return string(s.ID) == node })
}

// Applied returns the index of the last entry that this node has applied.
func (g *Group) Applied() uint64 {
	g.member.mu.RLock()
	defer g.member.mu.RUnlock()
	return g.member.state.index
}

// changeTimeout bounds how long a change of the members may wait for those before it.
const changeTimeout = 10 * time.Second

// Change brings the members as near to those wanted as is possible now, and returns whether they are the same. New ones come before others go, and
// get their votes one right after the other when level says that all have caught up: between two of them there may be an even number of votes, of
// which no half can do without the other. It is for the leader.
func (g *Group) Change(want []string, level func(node string) bool) (done bool, err error) {
	for changed := true; changed; {
		if done, changed, err = g.changeOne(want, level); err != nil {
			return false, fmt.Errorf("replica: group %d: %w", g.opts.ID, err)
		}
	}
	return done, nil
}

// changeOne is a step of Change. changed says that there may be another one.
func (g *Group) changeOne(want []string, level func(node string) bool) (done, changed bool, err error) {
	f := g.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return false, false, err
	}
	have := f.Configuration().Servers
	step := func(what string, r raft.IndexFuture) (bool, bool, error) {
		if err := r.Error(); err != nil {
			return false, false, fmt.Errorf("%s: %w", what, err)
		}
		return false, true, nil
	}
	waiting := false
	for _, node := range want {
		i := slices.IndexFunc(have, func(s raft.Server) bool { return string(s.ID) == node })
		id, address := raft.ServerID(node), raft.ServerAddress(node)
		switch {
		case i < 0:
			return step("adding "+node, g.raft.AddNonvoter(id, address, f.Index(), changeTimeout))
		case have[i].Suffrage != raft.Voter && level(node):
			return step("giving a vote to "+node, g.raft.AddVoter(id, address, f.Index(), changeTimeout))
		case have[i].Suffrage != raft.Voter:
			waiting = true
		}
	}
	if waiting {
		return false, false, nil
	}
	for _, s := range have {
		if slices.Contains(want, string(s.ID)) {
			continue
		}
		if string(s.ID) == g.opts.Node { // another one removes it
			return false, false, g.Transfer("")
		}
		if g.Fault() != nil || len(have) == 2 && !g.scrubber.vouch() { // its copy may be the only sound one
			return false, false, nil
		}
		return step("removing "+string(s.ID), g.raft.RemoveServer(s.ID, f.Index(), changeTimeout))
	}
	return true, false, nil
}

// Leader returns the member that leads the group as far as this node knows, "" for none.
func (g *Group) Leader() string {
	_, id := g.raft.LeaderWithID()
	return string(id)
}

// Stand has this member stand for election at once.
func (g *Group) Stand() { g.hear(&raft.TimeoutNowRequest{RPCHeader: anonymous}) }

// StandAgain is Stand for a member that is a candidate in this term and has not found enough others who want it. That
// takes no notice of Stand and Elect, and would ask again after seconds. For any other member it does nothing.
func (g *Group) StandAgain(term uint64) {
	if g.raft.State() != raft.Candidate || g.raft.CurrentTerm() != term {
		return
	}
	// A candidate gives up for one of a later term, and has no vote for one without entries.
	g.hear(&raft.RequestVoteRequest{RPCHeader: anonymous, Term: term + 1}, &raft.TimeoutNowRequest{RPCHeader: anonymous})
}

// anonymous is the header of messages that no member has sent.
var anonymous = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

// hear gives Raft messages in this order, as if another member had sent them.
func (g *Group) hear(commands ...any) {
	if g.unfit() != nil {
		return // it would only raise its term
	}
	g.background.Go(func() {
		for _, c := range commands {
			select {
			case g.heard <- raft.RPC{RespChan: make(chan raft.RPCResponse, 1), Command: c}:
			case <-g.stop:
				return
			}
		}
	})
}

// Elect has another member stand for election at once, because the leader is gone for certain.
func (g *Group) Elect(node string) error {
	m := raft.TimeoutNowRequest{RPCHeader: anonymous}
	return g.opts.Transport.TimeoutNow(raft.ServerID(node), raft.ServerAddress(node), &m, new(raft.TimeoutNowResponse))
}

// Transfer gives the lead to another member: to node, or if that is empty to one that is level.
func (g *Group) Transfer(node string) error {
	g.mu.Lock()
	if g.closing {
		g.mu.Unlock()
		return errClosing
	}
	g.background.Add(1) // Raft never answers what comes while it is shut down
	g.mu.Unlock()
	defer g.background.Done()
	defer g.pulse.Transferring()()
	if node == "" {
		return g.raft.LeadershipTransfer().Error()
	}
	return g.raft.LeadershipTransferToServer(raft.ServerID(node), raft.ServerAddress(node)).Error()
}

// hasOthers says whether another member has a vote, so that it may have all that this one has.
func (g *Group) hasOthers() bool {
	return slices.ContainsFunc(g.Members(), func(m Member) bool { return m.Voter && m.Node != g.opts.Node })
}

// yieldSoon is yield for who cannot wait, and for a member that may be the only one.
func (g *Group) yieldSoon(why error) {
	if g.noteDamage(why); !g.yielding.Load() && g.hasOthers() && g.raft.State() == raft.Leader {
		go g.yield(why)
	}
}

// yield has another member lead because this one cannot read what it has. One attempt at a time: who needs it asks again.
func (g *Group) yield(why error) {
	g.noteDamage(why)
	if !g.yielding.CompareAndSwap(false, true) {
		return
	}
	defer g.yielding.Store(false)
	g.opts.Logger.Error("a stored block of replicated queues cannot be read here, another member is to lead them", "group", g.opts.ID, "error", why)
	if err := g.Transfer(""); err != nil {
		g.opts.Logger.Warn("no other member could take the lead", "group", g.opts.ID, "error", err)
	}
}
