package leadership

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/placement"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// rosterPoll is how often the balancer looks at the nodes, and calmTime how long they must have
	// stayed the same before it acts.
	rosterPoll, calmTime = 5 * time.Second, 30 * time.Second
	// The pause between two plans doubles from minReview to maxReview while moves fail.
	minReview, maxReview = time.Minute, time.Hour
	// balanceWindow is how long the balancer measures the load.
	balanceWindow = 10 * time.Second
	// After a move the balancer rests for minRest, and a second for each restBytes that it moved.
	minRest, restBytes = 2 * time.Second, 16 << 20
)

// balancing is what Rebalance and the balancer share on a node.
type balancing struct {
	moving tasks.Mutex // held while a plan is made and carried out
	// Rebalance sets requested before it reads interrupt, and the balancer sets interrupt before it
	// reads requested, so the balancer always gives way.
	requested atomic.Bool
	interrupt atomic.Pointer[context.CancelFunc]

	leaders, replicas, failed atomic.Uint64
}

func (b *balancing) count(s RebalanceStep) {
	switch {
	case s.Err != nil:
		b.failed.Add(1)
	case s.Replica:
		b.replicas.Add(1)
	default:
		b.leaders.Add(1)
	}
}

// Moves counts the moves of queues that a node has directed, for Rebalance or by itself.
type Moves struct{ Leaders, Replicas, Failed uint64 }

// Moves returns the counts since this node started.
func (l *Leaders) Moves() Moves {
	return Moves{l.balancing.leaders.Load(), l.balancing.replicas.Load(), l.balancing.failed.Load()}
}

// KeepBalance runs until the node closes. While the node leads the metadata, it moves replicas out
// of crowded zones. With even set it also evens out the nodes: fully and by load after they have
// changed, and otherwise only by numbers, so that a varying load moves nothing.
func (l *Leaders) KeepBalance(even bool) {
	var roster []*meta.Node
	var due time.Time
	goal, review := placement.Even, minReview
	for tasks.Sleep(l.tasks.Staying(), rosterPoll) {
		if !even && l.cluster.State().Zones() == nil {
			continue
		}
		if now := l.roster(); !slices.Equal(now, roster) {
			roster, due, goal, review = now, time.Now().Add(calmTime), placement.Even, minReview
			if !even || slices.Contains(roster, nil) {
				goal = placement.SpreadZones
			}
		}
		if roster == nil || time.Now().Before(due) {
			continue
		}
		switch failed, err := l.balance(roster, goal); {
		case err != nil:
			continue
		case failed:
			review = min(2*review, maxReview)
		default:
			goal, review = min(goal, placement.NearlyEven), minReview
		}
		due = time.Now().Add(review)
	}
}

// roster returns the nodes, with nil for each that is out of service. A node that restarts or changes
// its zone gets another pointer. The list is nil if this node must not move anything.
func (l *Leaders) roster() (nodes []*meta.Node) {
	s := l.cluster.State()
	if !l.cluster.Meta().IsLeader() || !upgrade.Placement.In(s) {
		return nil
	}
	alarms := l.cluster.Alarms()
	for n := range s.Nodes() {
		if len(alarms[n.Name]) > 0 || l.cluster.Slow(n.Name) {
			return nil
		}
		if !l.takesQueues(n) {
			n = nil
		}
		nodes = append(nodes, n)
	}
	return nodes
}

var errUnsteady = errors.New("the cluster is changing")

// balance makes one plan and carries it out, as long as the roster stays the same. It reports whether
// a move failed. An error means that it did not get to the end.
func (l *Leaders) balance(roster []*meta.Node, goal placement.Goal) (failed bool, err error) {
	ctx, cancel := context.WithCancel(l.tasks.Staying())
	defer cancel()
	l.balancing.interrupt.Store(&cancel)
	if l.balancing.requested.Load() || !l.balancing.moving.TryLock() {
		return false, ErrRebalancing
	}
	defer l.balancing.moving.Unlock()
	var moved int64 // bytes since the last rest
	p := &plan{Leaders: l, state: l.cluster.State(), automatic: true, selected: func(*meta.Queue) bool { return true }}
	p.proceed = func(ctx context.Context) error {
		rested := tasks.Sleep(ctx, minRest+time.Duration(moved/restBytes)*time.Second)
		moved = 0
		if !rested || !slices.Equal(l.roster(), roster) {
			return errUnsteady
		}
		return nil
	}
	if goal != placement.Even && len(p.moves(goal)) == 0 {
		return false, nil
	}
	// The previous leader of the metadata may have begun a move.
	reported := l.survey(ctx, false)
	for def := range p.state.ReplicaGroups() {
		if l.inService(def.Members) && !reported.settled(def) {
			return false, errUnsteady
		}
	}
	p.survey = l.measure(ctx, balanceWindow)
	p.state = l.cluster.State()
	err = p.run(ctx, p.moves(goal), false, func(s RebalanceStep) {
		moved += s.bytes
		log := l.log.With("vhost", s.VHost, "queue", s.Queue, "replica", s.Replica, "from", l.cluster.NodeName(s.From), "to", l.cluster.NodeName(s.To))
		if s.Err != nil {
			failed = true
			log.Warn("balancing could not move a queue", "error", s.Err)
		} else {
			log.Info("balancing moved a queue", "done", s.Done, "planned", s.Planned)
		}
	})
	return failed, err
}
