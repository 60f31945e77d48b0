package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// singleCopies finds what is durable and would be lost with one node of a cluster. Queues share a
// finding for each node, because there may be very many.
func (d *diagnosis) singleCopies() {
	s := d.Broker.State()
	nodes := slices.Collect(s.Nodes())
	if len(nodes) < 2 {
		return
	}
	for _, n := range nodes {
		if !d.Broker.Cluster().Reachable(n.Name) && d.wants("nodes") {
			continue // the finding about the node names them
		}
		node := d.Broker.Cluster().NodeName(n.Name)
		var queues []*meta.Queue
		for _, q := range s.OnlyCopies(n.Name) {
			switch {
			case !q.Durable:
			case q.Role().IsStore():
				d.singleStore(q, node)
			default:
				queues = append(queues, q)
			}
		}
		if len(queues) > 0 {
			d.found(info, &adminv1.Finding{Object: node,
				Finding:  fmt.Sprintf("node '%s' has the only copy of %s", node, (&membership.Holdings{Queues: len(queues)}).Text("durable queue")),
				Evidence: membership.OnlyCopies(queues),
				Remedy: fmt.Sprintf("give copies to those that must survive the node (%s, or add-member for a quorum queue or stream)",
					shell.Help("queues convert"))})
		}
	}
}

// singleStore reports a store that only one node has. That is a warning where a default
// lets an operator expect copies.
func (d *diagnosis) singleStore(q *meta.Queue, node string) {
	exchange, _ := q.StoreOf()
	f := &adminv1.Finding{Vhost: q.VHost, Object: exchange,
		Finding:  fmt.Sprintf("node '%s' has the only copy of %s", node, membership.OnlyCopy(q)),
		Evidence: "the store is of type classic",
		Remedy: fmt.Sprintf("give it copies (%s, or a policy for exchanges with queue-type)",
			shell.Offer(d.ClusterID, "exchanges convert", exchange).In(q.VHost))}
	severity := info
	switch x := d.Broker.State().Exchange(q.VHost, exchange); {
	case q.Group != 0:
		f.Evidence = "the store is of type quorum and has one member"
		f.Remedy = fmt.Sprintf("give it copies on nodes of your choice; its queue is '%s' (%s)", q.Name, shell.Help("queues add-member"))
	case d.Broker.QueueTypeIn(q.VHost) == meta.TypeQuorum:
		severity = warning
		f.Evidence += ", although the default queue type is quorum"
	case x != nil && d.Broker.ReplicatesStores(x):
		severity = warning
		f.Evidence += ", although a new exchange would get copies"
	}
	d.found(severity, f)
}

// copiesOn says which copies a node has, as clauses for the evidence that it is down.
func (d *diagnosis) copiesOn(node string) (clauses string) {
	s, replicated, streams := d.Broker.State(), 0, 0
	if only := s.OnlyCopies(node); len(only) > 0 {
		clauses = "; it has the only copy of " + membership.OnlyCopies(only)
	}
	for def := range s.ReplicaGroups() {
		switch {
		case !slices.Contains(def.Members, node):
		case def.Streams:
			streams += s.QueuesInGroup(def.ID)
		default:
			replicated += s.QueuesInGroup(def.ID)
		}
	}
	if replicated > 0 {
		clauses += "; it is a member of " + (&membership.Holdings{Queues: replicated}).Text("quorum queue")
	}
	if streams > 0 {
		clauses += "; it is a member of " + (&membership.Holdings{Queues: streams}).Text("stream")
	}
	if def := s.RecordGroup(); def != nil && s.HoldsMessages(def.ID) && slices.Contains(def.Members, node) {
		clauses += "; it has a copy of the messages that undo keeps"
	}
	return clauses
}

const leaderless = "the metadata group has no leader, so nothing can be declared"

func (d *diagnosis) reachable() {
	majority := d.reachesMajority()
	reason := d.Broker.Cluster().Leaderless()
	switch {
	case reason != "" && d.behindFirewall():
		return // the others only seem to be away
	case !majority:
		d.inMinority()
	case reason != "":
		d.found(critical, &adminv1.Finding{Finding: leaderless,
			Evidence: reason, Remedy: "start the nodes that are down, restore their network, or give them room on their disks"})
	}
	for _, n := range d.Nodes() {
		silent := d.Broker.Cluster().Silent(n.GetId()) && n.GetState() != adminv1.NodeState_NODE_STATE_JOINING
		if silent || n.GetState() == adminv1.NodeState_NODE_STATE_UNREACHABLE || n.GetState() == adminv1.NodeState_NODE_STATE_STOPPED {
			s, evidence := d.missing(n)
			if !majority {
				evidence = "it may be serving other clients; by the outdated view of this node, " + evidence
			}
			evidence += d.copiesOn(n.GetId())
			if links := d.Broker.Cluster().Network(); links != nil && links.OnlyCalls(n.GetId()) {
				d.found(s, &adminv1.Finding{Object: n.GetName(), Finding: fmt.Sprintf("node '%s' runs, but cannot be reached", n.GetName()),
					Evidence: fmt.Sprintf("it reaches node '%s', but its port at %s takes no connections from there; %s", d.Name, n.GetAddress(), evidence),
					Remedy:   openPort(n.GetAddress())})
				continue
			}
			what, remedy := "cannot be reached", "start it"
			if silent {
				remedy = "start it if it has stopped, check its machine and its network"
			}
			if n.GetUnfit() != "" {
				what, remedy = "has withdrawn from the cluster", "mend the cause"
				evidence = n.GetUnfit() + "; " + evidence
			}
			if majority { // else it may be serving, and this node be the lost one
				remedy += fmt.Sprintf(", or remove it if it is lost for good (%s)", shell.Offer(d.ClusterID, "cluster remove", n.GetName()))
			}
			if n.GetUnfit() == "" {
				remedy += "; if it does not start, read its log and run '" + shell.Server("config check") + "' on its machine"
			}
			d.found(s, &adminv1.Finding{Object: n.GetName(), Finding: fmt.Sprintf("node '%s' %s", n.GetName(), what),
				Evidence: evidence, Remedy: remedy})
		}
	}
}

// behindFirewall makes a finding if this node reaches others, and none of them reaches it.
func (d *diagnosis) behindFirewall() bool {
	c := d.Broker.Cluster()
	if c.Network() == nil {
		return false
	}
	deaf, address := c.Network().UnheardBy(), c.Network().Advertised()
	if len(deaf) == 0 {
		return false
	}
	d.found(critical, &adminv1.Finding{Object: d.Name, Finding: fmt.Sprintf("no other node can reach node '%s', so nothing can be declared here", d.Name),
		Evidence: fmt.Sprintf("it reaches %s, but no connection from there arrives at %s", strings.Join(c.NodeNames(deaf), " and "), address),
		Remedy:   openPort(address)})
	return true
}

func openPort(address string) string {
	return fmt.Sprintf("let the firewall pass the other nodes' connections to %s, or correct cluster.advertise if that is not the node's address", address)
}

// inMinority reports that this node reaches too few others. It cannot know which side has failed.
func (d *diagnosis) inMinority() {
	c := d.Broker.Cluster()
	var missing []string
	for _, n := range d.Nodes() {
		if !c.Reachable(n.GetId()) || c.Silent(n.GetId()) {
			missing = append(missing, n.GetName()+" at "+n.GetAddress())
		}
	}
	evidence := "no answer from " + strings.Join(missing, ", ")
	for _, l := range d.Signs().GetLogs() {
		if l.Message == dialFailed && continues(l, warningShown) {
			evidence += "; the last attempt: " + d.confided(l.Attributes)
			break
		}
	}
	d.found(critical, &adminv1.Finding{Evidence: evidence,
		Finding: fmt.Sprintf("node '%s' reaches no majority of the cluster: %s", d.Name, leaderless),
		Remedy: "ask another node: if the others work, this one is cut off, so check its network and the firewall for these ports; " +
			"else start the nodes that are down (docs/runbook.md#a-majority-is-permanently-lost if they are gone)"})
}

func (d *diagnosis) reachesMajority() bool {
	c, voters, reached := d.Broker.Cluster(), d.Broker.Meta().Voters(), 0
	for _, node := range voters {
		if c.Reachable(node) && !c.Silent(node) {
			reached++
		}
	}
	return len(voters) == 0 || reached > len(voters)/2
}

// missing describes what is unavailable while a node is unreachable.
func (d *diagnosis) missing(n *adminv1.Node) (severity adminv1.Severity, evidence string) {
	led := membership.Holdings{Queues: int(n.GetQueues())}
	for q := range d.Broker.State().AllQueues() {
		if q.Role().IsStore() && q.Leader == n.GetId() {
			led.Add(q)
		}
	}
	if led.Empty() {
		return warning, "it leads no queues, but with it away fewer other nodes may fail"
	}
	return critical, "it leads " + led.Text("queue") + ", not available until it is back"
}

// ClockReading is one measurement of the clock by which another node expires messages.
type ClockReading struct {
	Node  string
	Sent  time.Time // by the local clock
	Took  time.Duration
	There time.Time // by the remote clock
	// SystemSkew is how far the system clock of that node is ahead of There.
	SystemSkew time.Duration
}

// skew returns the least offset of the remote clock, which was read during the round trip.
func (r *ClockReading) skew() time.Duration {
	received := r.Sent.Add(r.Took)
	switch {
	case r.There.After(received):
		return r.There.Sub(received)
	case r.There.Before(r.Sent):
		return r.There.Sub(r.Sent)
	}
	return 0
}

// systemClock reports a node that does not go by its system clock.
func (d *diagnosis) systemClock(node string, skew time.Duration) {
	if skew.Abs() <= skewLimit {
		return
	}
	side := "ahead of"
	if skew < 0 {
		side = "behind"
	}
	d.found(warning, &adminv1.Finding{Object: node,
		Finding:  fmt.Sprintf("the system clock of node '%s' does not show the cluster's time", node),
		Evidence: fmt.Sprintf("%v %s the time by which messages expire", skew.Abs().Round(time.Second), side),
		Remedy:   "keep the clocks of all nodes in time (NTP); the cluster follows a majority of them after a minute"})
}

// clocks compares the time that each node uses with its system clock, and with the time of this node.
func (d *diagnosis) clocks() {
	d.systemClock(d.Name, d.Broker.Cluster().Clock().Skew())
	for _, r := range d.Clocks() {
		d.systemClock(r.Node, r.SystemSkew)
		if skew := r.skew(); skew.Abs() > skewLimit {
			d.found(warning, &adminv1.Finding{Object: r.Node, Finding: fmt.Sprintf("the clock of node '%s' is not that of node '%s'", r.Node, d.Name),
				Evidence: fmt.Sprintf("at least %v apart", skew.Round(time.Millisecond)), Remedy: "keep the clocks of all nodes in time (NTP): expiry and times in logs depend on them"})
		}
	}
}

// links reports the nodes that this one reaches only through a relay, and choked links.
func (d *diagnosis) links() {
	choked := d.Broker.Cluster().Choked()
	for _, name := range d.Broker.Cluster().NodeNames(choked) {
		d.found(warning, &adminv1.Finding{Object: name, Finding: fmt.Sprintf("the link to node '%s' carries heartbeats but no data", name),
			Evidence: "large packets do not pass, so the link counts as cut",
			Remedy:   "check the MTU of the interfaces and tunnels between the two nodes; the link returns by itself"})
	}
	for node, via := range d.Broker.Cluster().Relays() {
		if slices.Contains(choked, node) {
			continue
		}
		name := d.Broker.Cluster().NodeName(node)
		d.found(warning, &adminv1.Finding{Object: name, Finding: fmt.Sprintf("the link to node '%s' is cut", name),
			Evidence: fmt.Sprintf("node '%s' relays the traffic, and the two lose each other if it fails", d.Broker.Cluster().NodeName(via)),
			Remedy:   "restore the network between the two nodes: check routes and firewalls for the port of cluster.listen"})
	}
}
