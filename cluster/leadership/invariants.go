package leadership

import (
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/invariant"
)

// checkedPerState is the average number of engines and handles that checkInvariants visits. With
// more of them it skips some states, so that tests do not take quadratic time.
const checkedPerState = 64

// checkInvariants panics if the engines and handles of this node disagree with s, which has just
// taken effect. Review calls it if invariant.Checking is set.
//
// Each node runs exactly the classic engines that the metadata gives to it. So no queue has two
// leaders among the nodes that have applied the same entry.
func (l *Leaders) checkInvariants(s *meta.State) {
	if l.uncheckedStates--; l.uncheckedStates >= 0 {
		return
	}
	l.uncheckedStates = (l.queues.check(s, l.cluster.NodeID()) + l.handles.check(s)) / checkedPerState
	l.arrivals.mu.Lock()
	defer l.arrivals.mu.Unlock()
	for id, a := range l.arrivals.byQueue {
		assert(!a.over && !a.taken, id, "a listed copy is neither deleted nor in use")
	}
}

// check returns the number of engines.
func (r *registry) check(s *meta.State, node string) int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	classic := 0
	for id, e := range r.led {
		q := s.QueueOrShelf(id)
		if e.def.Group == 0 {
			classic++
			assert(q != nil && q.Leader == node, id, "only the leader runs a classic engine")
		} else { // the group ends the engine of a deleted queue later
			assert(q == nil || q.Group == e.def.Group && q.Generation == e.def.Generation, id, "an engine is of its queue's current group")
		}
	}
	assert(classic == s.AllQueuesLedBy(node), 0, "the leader runs an engine for each classic queue")
	for id, e := range r.leaving {
		assert(e != r.led[id] && s.QueueByID(id) != nil, id, "a leaving engine serves no more, and its queue exists")
	}
	return len(r.led)
}

// check returns the number of handles.
func (s *handles) check(state *meta.State) int {
	s.leaderOrder.Lock()
	defer s.leaderOrder.Unlock()
	all := s.list()
	for _, u := range all {
		assert(!state.Deleted(u.def.ID), u.def.ID, "a deleted queue has no handle")
		q := state.QueueByID(u.def.ID)
		assert(q == nil || q.Leader == u.def.Leader && q.Group == u.def.Group, u.def.ID, "a handle follows the current leader")
	}
	return len(all)
}

// assert reports a broken rule, with the id of the queue unless that is 0.
func assert(holds bool, queue uint64, rule string) {
	if holds {
		return
	}
	if queue != 0 {
		rule = fmt.Sprintf("%s: queue %d", rule, queue)
	}
	invariant.Broken("the leaders of queues break an invariant", errors.New(rule))
}
