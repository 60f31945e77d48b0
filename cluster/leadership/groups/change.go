package groups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/tasks"
)

var (
	// ErrCannotChange is wrapped by refusals to change the members of a group.
	ErrCannotChange = errors.New("the members stay as they are")
	// ErrCannotHandOver is wrapped by refusals to transfer leadership.
	ErrCannotHandOver = errors.New("the leader stays as it is")
)

func cannotChange(format string, args ...any) error {
	return &Refusal{What: ErrCannotChange, Reason: fmt.Sprintf(format, args...)}
}

func tryLater(format string, args ...any) error {
	return &Refusal{What: ErrCannotChange, Reason: fmt.Sprintf(format, args...), Later: true}
}

func cannotHandOver(later bool, format string, args ...any) error {
	return &Refusal{What: ErrCannotHandOver, Reason: fmt.Sprintf(format, args...), Later: later}
}

// CheckMembers returns an error unless a majority is reachable among both the group's current
// voters and the proposed members.
func (g *Groups) CheckMembers(def *meta.ReplicaGroup, members []string) error {
	if q := g.Quorum(def); !q.Majority() {
		return tryLater("%d of %d members can be reached, which is no majority; %s cannot",
			len(q.Voters)-len(q.Missing), len(q.Voters), g.names(q.Missing))
	}
	if q := (Quorum{Voters: members, Missing: g.unreachable(members)}); !q.Majority() {
		return tryLater("%d of %d members could be reached then, which is no majority; %s cannot: start it first",
			len(members)-len(q.Missing), len(members), g.names(q.Missing))
	}
	return nil
}

// names returns the display names of nodes, separated by commas.
func (g *Groups) names(nodes []string) string {
	var names []string
	for _, m := range nodes {
		names = append(names, g.opts.Cluster.NodeName(m))
	}
	return strings.Join(names, ", ")
}

// WithMembers returns the definition that def would have with members, which must be sorted. The
// target size becomes len(members). A larger target size is kept if no member is removed.
func WithMembers(def *meta.ReplicaGroup, members []string) *meta.ReplicaGroup {
	next := &meta.ReplicaGroup{Members: members, Size: len(members), Preferred: meta.PreferredOf(members, def.Preferred)}
	if !slices.ContainsFunc(def.Members, func(m string) bool { return !slices.Contains(members, m) }) {
		next.Size = max(next.Size, def.Size)
	}
	return next
}

// ChangeMembers commits the members and size of next to the metadata. The group's Raft
// configuration follows asynchronously.
func (g *Groups) ChangeMembers(ctx context.Context, def, next *meta.ReplicaGroup) error {
	_, err := g.opts.Cluster.Propose(ctx, meta.ChangeReplicaGroup{ID: def.ID, From: def.Members, Members: next.Members, Size: next.Size})
	return Refuse(ErrCannotChange, err)
}

// CheckLeader returns an error unless node is a reachable member that is not being drained. It does
// not check whether node is caught up.
func (g *Groups) CheckLeader(def *meta.ReplicaGroup, node string) error {
	switch name := g.opts.Cluster.NodeName(node); {
	case !slices.Contains(def.Members, node):
		return cannotHandOver(false, "%s has no copy", name)
	case !g.opts.Cluster.Reachable(node):
		return cannotHandOver(true, "%s cannot be reached", name)
	case g.opts.Cluster.Draining(node):
		return cannotHandOver(false, "%s is being drained", name)
	}
	return nil
}

const (
	// handOverTime bounds the wait for the new leader after a leadership transfer.
	handOverTime = 10 * time.Second
	handOverPoll = 10 * time.Millisecond
	// overtakenTime bounds the wait for a transfer that another request may have started.
	overtakenTime = time.Second
)

// HandOver makes member to the preferred leader of a group that this node leads, transfers
// leadership, and waits until that member leads. It also succeeds if another request does so first.
func (g *Groups) HandOver(ctx context.Context, id uint64, to string) error {
	err := g.tryHandOver(ctx, id, to)
	if refusal, ok := errors.AsType[*Refusal](err); ok && refusal.Later {
		def := g.opts.Cluster.State().ReplicaGroup(id)
		if def != nil && def.Preferred == to && g.awaitLeader(ctx, id, to, overtakenTime) == nil {
			return nil
		}
	}
	return err
}

func (g *Groups) tryHandOver(ctx context.Context, id uint64, to string) error {
	g.mu.Lock()
	p := g.groups[id]
	leads := p != nil && p.member != nil && p.ledGroup != nil
	g.mu.Unlock()
	def := g.opts.Cluster.State().ReplicaGroup(id)
	name := g.opts.Cluster.NodeName(to)
	if !leads || def == nil {
		return cannotHandOver(true, "the leader has just changed")
	}
	if err := g.CheckLeader(def, to); err != nil {
		return err
	}
	if !slices.ContainsFunc(g.Members(id), func(m Member) bool { return m.Member == replica.Member{Node: to, Voter: true} && m.Lag.CaughtUp() }) {
		return cannotHandOver(true, "%s is behind", name)
	}
	if def.Preferred != to {
		if _, err := g.opts.Cluster.Propose(ctx, meta.ChangeReplicaGroup{ID: id, From: def.Members, Members: def.Members, Preferred: to}); err != nil {
			return Refuse(ErrCannotHandOver, err)
		}
	}
	if to == g.node {
		return nil
	}
	if err := g.transfer(p, to); err != nil {
		return cannotHandOver(true, "%s leads as soon as it can, and not yet: %v", name, err)
	}
	if g.awaitLeader(ctx, id, to, handOverTime) != nil {
		return cannotHandOver(true, "%s was given the lead, and has not taken it up yet", name)
	}
	return nil
}

// awaitLeader waits up to timeout until node leads a group.
func (g *Groups) awaitLeader(ctx context.Context, id uint64, node string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for g.Leader(id) != node {
		if !tasks.Sleep(ctx, handOverPoll) {
			return context.Cause(ctx)
		}
	}
	return nil
}
