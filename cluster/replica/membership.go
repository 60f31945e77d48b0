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
	// Voter is true if the member counts towards the majority. A new member becomes a voter once it
	// has caught up.
	Voter bool
}

// Members returns the latest configuration in this node's log, which may be uncommitted.
func (g *Group) Members() (list []Member) {
	for _, s := range g.raft.GetConfiguration().Configuration().Servers {
		list = append(list, Member{string(s.ID), s.Suffrage == raft.Voter})
	}
	return list
}

// voters counts the members that have a vote.
func voters(members []raft.Server) (n int) {
	for _, m := range members {
		if m.Suffrage == raft.Voter {
			n++
		}
	}
	return n
}

// Majority returns on how many nodes an entry must be to commit, in the configuration of Members.
func (g *Group) Majority() int {
	return voters(g.raft.GetConfiguration().Configuration().Servers)/2 + 1
}

// Removed reports whether the last applied configuration excludes node.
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

// changeTimeout bounds how long a membership change waits for earlier ones.
const changeTimeout = 10 * time.Second

// Change moves the membership as close to want as is possible now, and reports whether it is
// reached. Only the leader may call it. It adds members before it removes any. It promotes the new
// members for which caughtUp is true back to back, because an even number of voters in between
// cannot survive an even split. caughtUp must be false for a member with a Fault.
func (g *Group) Change(want []string, caughtUp func(node string) bool) (done bool, err error) {
	for changed := true; changed; {
		if done, changed, err = g.changeOne(want, caughtUp); err != nil {
			return false, fmt.Errorf("replica: group %d: %w", g.opts.ID, err)
		}
	}
	return done, nil
}

// changeOne performs one step of Change. If changed is true, another step may be possible.
func (g *Group) changeOne(want []string, caughtUp func(node string) bool) (done, changed bool, err error) {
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
		case have[i].Suffrage != raft.Voter && caughtUp(node):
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
		if string(s.ID) == g.opts.Node { // the next leader removes this member
			return false, false, g.handOver("")
		}
		// The copy of s may be the only intact one.
		if g.Fault() != nil || len(have) == 2 && !g.scrubber.recentlyVerified() {
			return false, false, nil
		}
		if g.opts.Streams && !g.wholeMajority(want, caughtUp) {
			return false, false, nil
		}
		return step("removing "+string(s.ID), g.raft.RemoveServer(s.ID, f.Index(), changeTimeout))
	}
	return true, false, nil
}

// wholeMajority reports whether most of nodes have a full copy, given that this leader has one. Raft
// does not ensure that for streams: a member acknowledges a new configuration while it has gaps.
func (g *Group) wholeMajority(nodes []string, caughtUp func(node string) bool) bool {
	whole := 0
	for _, node := range nodes {
		if node == g.opts.Node || caughtUp(node) {
			whole++
		}
	}
	return whole > len(nodes)/2
}

// Leader returns the member that leads the group as far as this node knows, "" for none.
func (g *Group) Leader() string {
	_, id := g.raft.LeaderWithID()
	return string(id)
}

// Stand makes this member start an election immediately.
func (g *Group) Stand() { g.inject(&raft.TimeoutNowRequest{RPCHeader: anonymous}) }

// StandAgain restarts the election if this member is still a candidate in term. A candidate ignores
// Stand and Elect, and would retry only after its election timeout.
func (g *Group) StandAgain(term uint64) {
	if g.raft.State() != raft.Candidate || g.raft.CurrentTerm() != term {
		return
	}
	// A vote request of a later term turns the candidate into a follower. It does not grant the
	// vote, because the request shows an empty log.
	g.inject(&raft.RequestVoteRequest{RPCHeader: anonymous, Term: term + 1}, &raft.TimeoutNowRequest{RPCHeader: anonymous})
}

// anonymous is the header of messages that no member has sent.
var anonymous = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

// inject passes messages to Raft, in the given order, as if another member had sent them.
func (g *Group) inject(commands ...any) {
	if g.unfit() != nil {
		return // it would only raise its term
	}
	g.background.Go(func() {
		for _, c := range commands {
			if g.transport.Inject(c, g.stop) == nil {
				return
			}
		}
	})
}

// Elect makes another member start an election immediately. Call it when the leader is known to be
// gone.
func (g *Group) Elect(node string) error {
	m := raft.TimeoutNowRequest{RPCHeader: anonymous}
	return g.opts.Transport.TimeoutNow(raft.ServerID(node), raft.ServerAddress(node), &m, new(raft.TimeoutNowResponse))
}

// Transfer transfers leadership to node, or to the most up-to-date voter if node is empty.
func (g *Group) Transfer(node string) error {
	g.mu.Lock()
	if g.closing {
		g.mu.Unlock()
		return errClosing
	}
	g.background.Add(1) // Raft never answers a request that arrives during shutdown
	g.mu.Unlock()
	defer g.background.Done()
	defer g.pulse.Transferring()()
	if node == "" {
		return g.raft.LeadershipTransfer().Error()
	}
	return g.raft.LeadershipTransferToServer(raft.ServerID(node), raft.ServerAddress(node)).Error()
}

// handOver is Transfer by way of Options.HandOver.
func (g *Group) handOver(node string) error {
	if g.opts.HandOver != nil {
		return g.opts.HandOver(node)
	}
	return g.Transfer(node)
}

// hasOthers reports whether the group has another voter, and thus possibly another full copy.
func (g *Group) hasOthers() bool {
	return slices.ContainsFunc(g.Members(), func(m Member) bool { return m.Voter && m.Node != g.opts.Node })
}

// yieldSoon records damage, and calls yield in the background if this member leads and another one
// could.
func (g *Group) yieldSoon(why error) {
	if g.noteDamage(why); !g.yielding.Load() && g.hasOthers() && g.raft.State() == raft.Leader {
		go g.yield(why)
	}
}

// yield transfers leadership because this member cannot read its data. Only one attempt runs at a
// time; the next failed read starts another.
func (g *Group) yield(why error) {
	if !g.yielding.CompareAndSwap(false, true) {
		return
	}
	defer g.yielding.Store(false)
	g.opts.Logger.Error("a stored block of replicated queues cannot be read here, another member is to lead them", "group", g.opts.ID, "error", why)
	if err := g.Transfer(""); err != nil {
		g.opts.Logger.Warn("no other member could take the lead", "group", g.opts.ID, "error", err)
	}
}
