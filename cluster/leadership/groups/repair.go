package groups

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/raftfence"
	"github.com/brokerd/brokerd/store/journal"
)

// Remedy says what to do about an error of [Groups.Trouble] or [Groups.Faults], "" if it does not know.
func Remedy(err error) string {
	switch {
	case errors.Is(err, replica.ErrHalted):
		return "upgrade this node to the release of the others"
	case errors.Is(err, raftfence.ErrMajorityLost):
		return "no copy is known to be whole: go on with the best one (brokerctl queues recover), which loses what was written after " +
			"its damage, or delete the queues and restore them (brokerctl backup restore)"
	case errors.Is(err, journal.ErrDamaged):
		return "some quorum queues have no other member: if the directory replicas was moved, stop the node and put it back; else delete " +
			"those queues, restart the node, and restore them (brokerctl backup restore)"
	}
	return ""
}

// Faults returns why copies of this node do not count, by group.
func (g *Groups) Faults() map[uint64]error {
	faults := map[uint64]error{}
	for _, p := range g.own() {
		if member := g.memberOf(p); member != nil {
			if err := member.Fault(); err != nil {
				faults[p.id] = err
			}
		}
	}
	return faults
}

// stuck returns a fault that only an operator can mend, nil if there is none.
func (g *Groups) stuck() error {
	for id, err := range g.Faults() {
		if (errors.Is(err, replica.ErrHalted) || errors.Is(err, raftfence.ErrMajorityLost)) && g.opts.Cluster.State().QueuesInGroup(id) > 0 {
			return fmt.Errorf("group %d of quorum queues: %w", id, err)
		}
	}
	return nil
}

// peers returns the members that the metadata want for a group.
func (g *Groups) peers(id uint64) []string {
	if def := g.opts.Cluster.State().ReplicaGroup(id); def != nil {
		return def.Members
	}
	return nil
}

// replace has a damaged member drop its copy and fetch the leader's. It waits as long as the group
// needs the member for its majority because another one is away.
func (g *Groups) replace(p *group, member *replica.Group) {
	voters := votersOf(member)
	online := slices.DeleteFunc(slices.Clone(voters), func(v string) bool { return v == g.node || !g.opts.Cluster.Reachable(v) })
	def := g.opts.Cluster.State().ReplicaGroup(p.id)
	if def != nil && len(online) >= min(len(voters)/2+1, len(voters)-1) && g.discard(p, member) {
		g.open(p, def)
	}
}

// discard closes a member and deletes its copy. It returns false if the member is already closed.
func (g *Groups) discard(p *group, member *replica.Group) bool {
	g.opening.Lock()
	defer g.opening.Unlock()
	g.mu.Lock()
	ours := p.member == member && !g.closed
	if ours {
		p.member = nil // and nobody opens it, as p.opened stays
	}
	g.mu.Unlock()
	if !ours {
		return false
	}
	g.opts.Logger.Warn("this node drops its damaged copy of a group of quorum queues, and fetches the leader's", "group", p.id)
	if err := errors.Join(member.Close(), member.Discard()); err != nil {
		g.opts.Logger.Warn("a damaged copy could not be deleted", "group", p.id, "error", err)
	}
	return true
}

// noteDamage counts damage that a member has found, and has the journal checked for it.
func (g *Groups) noteDamage() {
	g.damages.Add(1)
	select {
	case g.suspect <- struct{}{}:
	default:
	}
}

// scrubJournal verifies the journal every ScrubInterval. Opening it has been the first pass.
func (g *Groups) scrubJournal(j *journal.Journal) {
	for leaving := g.opts.Tasks.Leaving(); ; {
		var next <-chan time.Time
		if g.opts.ScrubInterval > 0 {
			next = time.After(g.opts.ScrubInterval)
		}
		select {
		case <-next:
		case <-g.suspect:
		case <-leaving:
			return
		}
		n, err := j.Scrub(replica.Pace(leaving))
		if g.damages.Add(uint64(n)); err != nil {
			return // closed or broken
		}
	}
}
