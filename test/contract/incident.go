package contract

import (
	"fmt"
	"slices"
	"time"
)

// An Effect is a set of things that an incident does to the cluster. The rules ask only for effects,
// so a driver can add a fault or an operation without a change to them.
type Effect uint

// Effects on the nodes of an incident.
const (
	Crash    Effect = 1 << iota // the process ends without warning
	Stop                        // the process ends gracefully
	Wipe                        // the node loses data that it had synced
	Drain                       // the node sends its clients away and hands its queues over
	Stall                       // the disk hangs or fails
	Suspend                     // the process hangs
	PowerCut                    // after the restart, the node waits for absent members before it votes
	Refill                      // the node restores its classic queues from a backup
	Isolate                     // the node has no link to any other
	Cut                         // the link between two nodes is down
	Reset                       // the connections between two nodes break once
	Slow                        // a disk or a link is slow
	Sicken                      // the node may count as slow, and then holds its clients back
	Alarm                       // the node blocks publishers

	Move        // a queue gets another leader
	Convert     // a queue gets another type
	Reconfigure // a policy sets the limits of a queue to their first values, or to twice those
	Purge       // a client purges a queue
	Delete      // a client deletes a queue
	Absent      // a queue or its binding may be missing
	ClockJump   // the wall clock of all nodes is set
	Switch      // another cluster may take over the clients
	WrongClock  // the wall clock of the node is wrong
	Join        // the cluster gets another node, whose links no earlier incident strikes
	Passing     // the other effects end within cluster.silence_timeout, so the node keeps all that it has

	// Losses can end a node, or a connection between nodes.
	Losses = Crash | Stop | Wipe | Drain | Stall | Suspend | Isolate | Cut | Reset
)

// An Incident is a fault or an operation as it took place.
type Incident struct {
	Span
	Name   string // what the driver calls it
	Effect Effect
	Nodes  []string // that it strikes; none stands for all
	Queue  string   // that it changes, by Queue.Name; empty stands for all
	// Struck is when it has broken the last link or process, if that is after its start. Never stands
	// for its end.
	Struck time.Duration
	// Undoes is how far back a power cut reaches into the settlements of classic queues.
	Undoes time.Duration
	Detail string
	Err    error // of an operation
}

func (i *Incident) String() string {
	return fmt.Sprintf("%v ** %s %v %s %s: %v", i.Span, i.Name, i.Nodes, i.Queue, i.Detail, i.Err)
}

// Felt returns the time in which clients may notice the incident. Nodes return from a relay to the
// direct link after 9 s, which breaks their connections again.
func (i *Incident) Felt() Span {
	if i.Effect&(Cut|Isolate) != 0 {
		return Span{i.From, i.To + 15*time.Second}
	}
	return Span{i.From, i.To + 6*time.Second}
}

// During reports whether an incident with one of the effects may be felt during s. If nodes are
// given, it must strike one of them.
func (h *History) During(s Span, effects Effect, nodes ...string) bool {
	return slices.ContainsFunc(h.Incidents, func(i *Incident) bool {
		return i.Effect&effects != 0 && s.Overlaps(i.Felt()) && (len(nodes) == 0 || slices.ContainsFunc(nodes, i.strikes))
	})
}

func (i *Incident) strikes(node string) bool {
	return len(i.Nodes) == 0 || slices.Contains(i.Nodes, node)
}

// struck is Troubled for the incidents that strike one of the nodes.
func (h *History) struck(s Span, nodes ...string) bool {
	return slices.ContainsFunc(h.Incidents, func(i *Incident) bool {
		return i.Effect&Losses != 0 && s.Overlaps(Span{i.From, i.To + noticeTime}) && slices.ContainsFunc(nodes, i.strikes)
	})
}

// Disturbed reports whether a node or a connection between nodes may have been lost during s.
func (h *History) Disturbed(s Span) bool { return h.During(s, Losses) }

// movedOnRequest reports whether an operator may have moved the queue of that name during s.
func (h *History) movedOnRequest(queue string, s Span) bool {
	return slices.ContainsFunc(h.Incidents, func(i *Incident) bool {
		return i.Effect&Move != 0 && i.To != Never && (i.Queue == "" || i.Queue == queue) && s.Overlaps(Span{i.From, i.To + time.Second})
	})
}

// Deleted reports whether a client may have deleted the queue of that name during s, or just before.
func (h *History) Deleted(queue string, s Span) bool {
	return slices.ContainsFunc(h.Incidents, func(i *Incident) bool { return i.Effect&Absent != 0 && i.Queue == queue && s.Overlaps(i.Felt()) })
}
