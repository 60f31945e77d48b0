package cluster

import (
	"maps"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
)

// ZoneLoss says what stops if a zone is lost, on top of the nodes that are unreachable now.
type ZoneLoss struct {
	Zone     string
	Nodes    []string // their names, sorted
	Metadata bool     // it loses its majority
	// Replicated counts the quorum queues, streams and stores that lose their majority, and Classic
	// the other queues and stores that are in the zone.
	Replicated, Classic int

	state  *meta.State
	groups []uint64 // of Replicated
}

// maxExamples bounds ZoneLoss.Examples.
const maxExamples = 10

// Examples names the first of the replicated queues that stop, each after its vhost.
func (z *ZoneLoss) Examples() (names []string) {
	for q := range z.state.AllQueues() {
		if len(names) == min(z.Replicated, maxExamples) {
			break
		}
		if slices.Contains(z.groups, q.Group) {
			names = append(names, q.VHost+" "+q.Name)
		}
	}
	return names
}

// ZoneLosses returns a ZoneLoss for each zone, sorted by name. A node that has closed its links
// cannot know, and returns none.
func (b *Broker) ZoneLosses() (list []ZoneLoss) {
	if b.cluster.Withdrawn() {
		return nil
	}
	s := b.State()
	zones := s.Zones()
	for _, zone := range slices.Compact(slices.Sorted(maps.Values(zones))) {
		inside := func(node string) bool { return zones[node] == zone }
		stops := func(voters []string) bool {
			left := slices.DeleteFunc(slices.Clone(voters), func(n string) bool { return inside(n) || !b.cluster.Reachable(n) })
			return 2*len(left) <= len(voters) && slices.ContainsFunc(voters, inside)
		}
		loss := ZoneLoss{Zone: zone, Metadata: stops(b.Meta().Voters()), state: s}
		for node := range zones {
			if inside(node) {
				loss.Nodes = append(loss.Nodes, b.cluster.NodeName(node))
				loss.Classic += s.AllQueuesLedBy(node)
			}
		}
		slices.Sort(loss.Nodes)
		for def := range s.ReplicaGroups() {
			if stops(b.leaders.Replicas().Quorum(def).Voters) {
				loss.groups = append(loss.groups, def.ID)
				loss.Replicated += s.QueuesInGroup(def.ID)
			}
		}
		list = append(list, loss)
	}
	return list
}
