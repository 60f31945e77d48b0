package meta

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"

	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// MaxVoters is how many members vote. Each change waits for a majority of them, so more would make
// the group slower and hardly safer. Those beyond it follow without a vote, and take the place of a
// voter that is removed, or whose zone has too many.
const MaxVoters = 5

// memberTimeout bounds a membership change on the leader, and a status request to a member.
const memberTimeout = 2 * time.Second

// Member is one member of the group.
type Member struct {
	ID     string
	Voter  bool
	Leader bool // as far as this node knows
}

// Members returns the members of the group as this node knows them, which may be a moment old.
// Errors: ErrShutdown.
func (g *Group) Members() ([]Member, error) {
	servers, _, err := g.servers()
	if err != nil {
		return nil, err
	}
	lead := g.Leader()
	members := make([]Member, len(servers))
	for i, s := range servers {
		members[i] = Member{ID: string(s.ID), Voter: s.Suffrage == raft.Voter, Leader: string(s.ID) == lead}
	}
	return members, nil
}

// servers returns the Raft configuration and its log index.
func (g *Group) servers() ([]raft.Server, uint64, error) {
	f := g.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, 0, groupError(err)
	}
	return f.Configuration().Servers, f.Index(), nil
}

// Voters returns the ids of the voting members, or nil if they are not known.
func (g *Group) Voters() (ids []string) {
	servers, _, _ := g.servers()
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

// Join adds node id to the group. It is idempotent and works on any member. The new member becomes
// a voter once it has caught up, if there are fewer than MaxVoters; calling Join again makes the
// leader check that immediately. The node should be registered by PutNode first, and must be
// reachable by its id. Errors are those of ReadIndex. After ErrTimeout the change may still take
// effect.
func (g *Group) Join(ctx context.Context, id string) error { return g.member(ctx, id, false) }

// Leave removes node id from the group. It is idempotent and works on any member. A leader
// transfers leadership before it leaves. Errors: ErrNoSuccessor if no other member can lead, and
// those of Join.
func (g *Group) Leave(ctx context.Context, id string) error { return g.member(ctx, id, true) }

func (g *Group) member(ctx context.Context, id string, remove bool) error {
	m := &metav1.ForwardRequest{Kind: &metav1.ForwardRequest_Member{Member: &metav1.ForwardMember{Id: id, Remove: remove}}}
	for backoff := (tasks.Backoff{First: minPause, Last: maxPause}); ; {
		changed := g.leaders.current().changed
		_, retry, err := g.askLeader(ctx, m)
		if err == nil || remove && id == g.opts.NodeID && g.askAll(ctx, m) {
			return nil
		}
		if err := g.retryAfter(ctx, changed, backoff.Next(), retry, err); err != nil {
			return err
		}
	}
}

// askAll tries a request on each other member, and reports whether one served it. A removed node
// that missed the response needs this, because it no longer learns who leads.
func (g *Group) askAll(ctx context.Context, m *metav1.ForwardRequest) bool {
	servers, _, err := g.servers()
	return err == nil && g.opts.Forward != nil && slices.ContainsFunc(servers, func(s raft.Server) bool {
		if string(s.ID) == g.opts.NodeID {
			return false
		}
		r, err := g.ask(ctx, string(s.ID), m)
		return err == nil && r.GetError() == nil
	})
}

// retryAfter waits before an idempotent request is retried. It returns an error if the caller must
// give up.
func (g *Group) retryAfter(ctx context.Context, changed <-chan struct{}, pause time.Duration, retry bool, err error) error {
	for _, final := range []error{ErrNotLeader, ErrIncompatible, ErrInvalidArgument, ErrNoSuccessor, ErrShutdown} {
		if !retry && errors.Is(err, final) {
			return err
		}
	}
	return g.pause(ctx, changed, pause, err)
}

// changeMember does what Join and Leave ask, on the leader.
func (g *Group) changeMember(ctx context.Context, id string, remove bool) error {
	if id == "" {
		return fmt.Errorf("%w: member without an id", ErrInvalidArgument)
	}
	if g.term.Load() == nil {
		return ErrNotLeader
	}
	servers, _, err := g.servers()
	if err != nil {
		return err
	}
	is := slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == id })
	switch {
	case is != remove:
		tasks.Signal(g.review) // a member that joins again may have caught up
		return nil
	case !remove && ctx.Err() != nil: // nobody would tell the node that it is a member
		return fmt.Errorf("%w: %w", ErrTimeout, context.Cause(ctx))
	case !remove:
		err = g.awaitFuture(ctx, func() raft.Future {
			return g.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, memberTimeout)
		})
	case id == g.opts.NodeID:
		if err := g.handOver(ctx, ""); err != nil {
			return err
		}
		return fmt.Errorf("%w: it handed over in order to leave", ErrNotLeader)
	default:
		err = g.awaitFuture(ctx, func() raft.Future { return g.raft.RemoveServer(raft.ServerID(id), 0, memberTimeout) })
	}
	tasks.Signal(g.review)
	return err
}

// reconcile chooses the voters while this node leads.
func (g *Group) reconcile(t *leaderTerm) {
	tick := clock.NewTicker(g.opts.ElectionTimeout)
	defer tick.Stop()
	applied := g.State().Index() // as of the last tick; a member at this index is caught up
	for {
		for g.changeVoter(t.ctx, applied) {
		}
		select {
		case <-g.review:
		case <-tick.C():
			applied = g.State().Index()
		case <-t.ctx.Done():
			return
		}
	}
}

// suffrage returns the voters, with the leader first, and the other members.
func (g *Group) suffrage(servers []raft.Server) (voters, others []string) {
	leader := g.Leader()
	for _, s := range servers {
		switch id := string(s.ID); {
		case s.Suffrage != raft.Voter:
			others = append(others, id)
		case id == leader:
			voters = slices.Insert(voters, 0, id)
		default:
			voters = append(voters, id)
		}
	}
	return voters, others
}

// AwaitsVote reports whether a node has no vote yet, and the group has too few voters without it.
func (g *Group) AwaitsVote(id string) bool {
	voters := g.Voters()
	return !slices.Contains(voters, id) && len(g.State().Zones().Voters(voters, []string{id}, MaxVoters)) > len(voters)
}

// changeVoter takes one step towards the voters that placement.Zones.Voters chooses among the members
// that have reached index applied, and reports whether it did. It promotes before it demotes.
func (g *Group) changeVoter(ctx context.Context, applied uint64) bool {
	servers, index, err := g.servers()
	if err != nil || ctx.Err() != nil {
		return false
	}
	caughtUp := func(ids []string) (list []string) {
		for _, p := range g.probe(ctx, ids) {
			if p.applied >= applied {
				list = append(list, p.id)
			}
		}
		return list
	}
	zones := g.State().Zones()
	voters, others := g.suffrage(servers)
	if want := zones.Voters(voters, others, MaxVoters); len(want) == len(voters) && firstMissing(want, voters) == "" {
		return false
	}
	want := zones.Voters(voters, caughtUp(others), MaxVoters)
	id, change := firstMissing(want, voters), g.raft.AddVoter
	if id == "" {
		// The vote of a running member is worth more than that of a lost one in a better zone.
		if id = firstMissing(voters, want); id == "" || len(caughtUp(want[1:])) < len(want[1:]) {
			return false
		}
		change = func(id raft.ServerID, _ raft.ServerAddress, index uint64, timeout time.Duration) raft.IndexFuture {
			return g.raft.DemoteVoter(id, index, timeout)
		}
	}
	// The configuration index prevents re-adding a member that has just left.
	err = g.awaitFuture(ctx, func() raft.Future { return change(raft.ServerID(id), raft.ServerAddress(id), index, memberTimeout) })
	if err != nil && ctx.Err() == nil {
		g.opts.Logger.Warn("the vote of a metadata member could not be changed", "node", id, "err", err)
	}
	return err == nil
}

// firstMissing returns the first of ids that is not in set, or "".
func firstMissing(ids, set []string) string {
	for _, id := range ids {
		if !slices.Contains(set, id) {
			return id
		}
	}
	return ""
}

// progress is a member's position in the log.
type progress struct {
	id      string
	last    uint64 // end of its log
	applied uint64 // index of its state
}

// probe returns the progress of the members that answer in time, longest log first. Without
// Options.Forward all members count as caught up.
func (g *Group) probe(ctx context.Context, ids []string) []progress {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	answers := make([]progress, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		if g.opts.Forward == nil {
			answers[i] = progress{id, g.raft.LastIndex(), g.State().Index()}
			continue
		}
		wg.Go(func() {
			m, err := g.ask(ctx, id, &metav1.ForwardRequest{Kind: &metav1.ForwardRequest_Status{Status: &metav1.ForwardStatus{}}})
			if err == nil && m.Error == nil {
				answers[i] = progress{id, m.GetLastIndex(), m.GetIndex()}
			}
		})
	}
	wg.Wait()
	answers = slices.DeleteFunc(answers, func(p progress) bool { return p.id == "" })
	slices.SortStableFunc(answers, func(a, b progress) int { return cmp.Compare(b.last, a.last) })
	return answers
}

// TransferLeadership transfers leadership to member to. If to is empty it picks a reachable voter,
// preferring nodes that are not draining and then the longest log. It returns when this node knows
// the new leader. Errors: ErrNotLeader, ErrNoSuccessor, ErrTimeout.
func (g *Group) TransferLeadership(ctx context.Context, to string) error {
	if g.term.Load() == nil {
		return ErrNotLeader
	}
	return g.handOver(ctx, to)
}

// handOver is TransferLeadership for a node that leads, or did a moment ago.
func (g *Group) handOver(ctx context.Context, to string) error {
	others := slices.DeleteFunc(g.Voters(), func(id string) bool { return id == g.opts.NodeID || to != "" && id != to })
	switch {
	case len(others) == 0 && to != "":
		return fmt.Errorf("%w: %q has no vote", ErrNoSuccessor, to)
	case len(others) == 0:
		return fmt.Errorf("%w: there is no other voter", ErrNoSuccessor)
	}
	asking, cancel := halfTime(ctx) // a silent member must leave time for the transfer
	defer cancel()
	candidates := g.probe(asking, others)
	if len(candidates) == 0 {
		return fmt.Errorf("%w: none of %d other voters answers", ErrNoSuccessor, len(others))
	}
	s := g.State()
	drained := func(p progress) int { // such a node may stop at any moment
		if n := s.Node(p.id); n != nil && n.Draining {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(candidates, func(a, b progress) int { return cmp.Compare(drained(a), drained(b)) })
	defer g.pulse.Transferring()()
	var errs error
	for _, c := range candidates {
		err := g.awaitFuture(ctx, func() raft.Future {
			return g.raft.LeadershipTransferToServer(raft.ServerID(c.id), raft.ServerAddress(c.id))
		})
		if err == nil {
			return g.awaitOther(ctx)
		}
		errs = errors.Join(errs, fmt.Errorf("transfer to %q: %w", c.id, err))
		if ctx.Err() != nil {
			return errs
		}
	}
	return fmt.Errorf("%w: %w", ErrNoSuccessor, errs)
}

// halfTime returns a context that ends halfway to the deadline of ctx, if that has one.
func halfTime(ctx context.Context) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, time.Until(end)/2)
	}
	return context.WithCancel(ctx)
}

// resign makes another voter start an election because this node cannot write its log. The
// others would otherwise wait for their election timeout.
func (g *Group) resign(t *leaderTerm) {
	if t.resigned.Swap(true) {
		return
	}
	ctx, cancel := context.WithTimeout(g.ctx, transferTimeout)
	defer cancel()
	others := slices.DeleteFunc(g.Voters(), func(id string) bool { return id == g.opts.NodeID })
	for _, next := range g.probe(ctx, others) { // longest log first, since a shorter one may lose
		if g.commits.electOther(next.id) == nil {
			return
		}
	}
}

// awaitOther waits until another node is known to lead.
func (g *Group) awaitOther(ctx context.Context) error {
	for {
		l := g.leaders.refresh(g.raft)
		if l.id != "" && l.id != g.opts.NodeID {
			return nil
		}
		select {
		case <-l.changed:
		case <-time.After(minPause):
		case <-ctx.Done():
			return fmt.Errorf("%w: no new leader yet: %w", ErrTimeout, context.Cause(ctx))
		}
	}
}

// Succeed starts an election immediately, because the leader lost is known to be gone. It does
// nothing if a voter in others has a longer log, or an equally long one and a lower id. So if all
// voters call it, one becomes a candidate.
func (g *Group) Succeed(ctx context.Context, lost string, others []string) {
	last := g.raft.LastIndex()
	for _, p := range g.probe(ctx, others) {
		if p.last > last || p.last == last && p.id < g.opts.NodeID {
			return
		}
	}
	if g.leaders.refresh(g.raft).id == lost {
		g.commits.elect()
	}
}
