package leadership

import (
	"math/rand/v2"

	"github.com/brokerd/brokerd/cluster/meta"
)

// manyQueues is the number of queues from which balanced placement picks a random node, because
// counting is no longer worth its cost.
const manyQueues = 1000

// Place chooses the leader of a new queue: this node or, if balanced is set, the node with the
// fewest queues in s. A node that is draining or has left chooses itself only if no other takes queues.
func (l *Leaders) Place(s *meta.State, balanced bool) meta.Owner {
	self := s.Node(l.cluster.NodeID())
	inService := self != nil && !self.Draining
	if l.network == nil || (inService && !balanced) {
		return l.cluster.Run()
	}
	var best []meta.Owner
	least := -1
	counting := s.NumQueues() < manyQueues
	for n := range s.Nodes() {
		if !l.takesQueues(n) || l.cluster.Slow(n.Name) {
			continue
		}
		led := 0
		if counting {
			led = s.AllQueuesLedBy(n.Name) + s.QueuesPreferring(n.Name)
		}
		if least < 0 || led < least {
			least, best = led, best[:0]
		}
		if led == least {
			best = append(best, meta.Owner{Node: n.Name, Incarnation: n.Incarnation})
		}
	}
	if len(best) == 0 {
		return l.cluster.Run()
	}
	return best[rand.IntN(len(best))]
}

// PlaceInTurn chooses leaders round-robin. It is for queues that are declared together, which Place
// would all put on the same node.
func (l *Leaders) PlaceInTurn(turn int) meta.Owner {
	var runs []meta.Owner
	for n := range l.cluster.State().Nodes() {
		if l.takesQueues(n) && !l.cluster.Slow(n.Name) {
			runs = append(runs, meta.Owner{Node: n.Name, Incarnation: n.Incarnation})
		}
	}
	if len(runs) == 0 {
		return l.cluster.Run()
	}
	return runs[turn%len(runs)]
}

func (l *Leaders) takesQueues(n *meta.Node) bool {
	return !n.Draining && !n.Ended && n.Incarnation > 0 && l.cluster.Reachable(n.Name)
}
