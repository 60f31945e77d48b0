package contract

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Topology is a definitions file that an operator has applied. It spans the time from the first
// request to the one that has succeeded.
type Topology struct {
	Span
	Routes   map[string][]string // the queues that each routing key reaches; at least one
	Objects  []string            // all that it defines, sorted
	Stepwise bool                // a plan has said that it is not one change
}

// An Export is what a node has said that it has, in the form of Topology.Objects.
type Export struct {
	Span
	Node    string
	Objects []string
}

// Deployed is what clients have seen of a virtual host to which files were applied one after the other.
type Deployed struct {
	Topologies []*Topology
	Exports    []*Export
	Publishes  []*Publish
	// Deliveries has the messages of each queue, including its dead letters.
	Deliveries map[string]*[]*Delivery
	// Removed has the queues that a file has deleted, and when the last reading of each began. What was
	// confirmed later may have gone with the queue.
	Removed map[string]time.Duration
}

// possible returns the topologies that a node may have had during s, and whether it may have had a state
// between two of them. Incidents with one of the effects keep a node from learning of changes.
func (h *History) possible(d *Deployed, s Span, effects Effect) (list []*Topology, between bool) {
	for _, i := range slices.Backward(h.Incidents) {
		if i.Effect&effects != 0 && i.Felt().Overlaps(Span{s.From, s.From}) {
			s.From = i.From
		}
	}
	for i, t := range d.Topologies {
		life := Span{t.From, Never}
		if i+1 < len(d.Topologies) {
			life.To = d.Topologies[i+1].To
		}
		if life.Overlaps(s) {
			list = append(list, t)
			between = between || (t.Stepwise && t.Overlaps(s))
		}
	}
	return list, between
}

// reached returns the queues that each message was found in, sorted.
func (d *Deployed) reached() map[string][]string {
	queues := map[string][]string{}
	for _, queue := range sorted(d.Deliveries) {
		for id := range ByID(*d.Deliveries[queue]) {
			queues[id] = append(queues[id], queue)
		}
	}
	return queues
}

// explains reports whether t routes p to the queues in which it was found. Any of them may lack a message
// that was not confirmed.
func (d *Deployed) explains(t *Topology, p *Publish, found []string) bool {
	route := t.Routes[p.Key]
	stray := slices.ContainsFunc(found, func(queue string) bool { return !slices.Contains(route, queue) })
	missing := slices.ContainsFunc(route, func(queue string) bool {
		readAt, removed := d.Removed[queue]
		owed := p.Outcome == Confirmed && (!removed || p.To < readAt)
		return owed && !slices.Contains(found, queue)
	})
	return !stray && !missing
}

// CheckDeployed requires that each message was routed by one topology, that none is lost, and that no
// node has had half a file. It takes the lock.
func (h *History) CheckDeployed(d *Deployed) {
	reached := d.reached()
	for _, p := range d.Publishes {
		found := reached[p.ID]
		// "A node that is cut off cannot learn of changes, and continues with what it has."
		cutsOff := Isolate | Cut
		if h.During(p.Span, Losses&^Reset) { // a reset may then break a node's last link
			cutsOff |= Reset
		}
		topologies, between := h.possible(d, p.Span, cutsOff)
		explained := slices.ContainsFunc(topologies, func(t *Topology) bool { return d.explains(t, p, found) })
		var routes strings.Builder
		for _, t := range topologies {
			fmt.Fprintf(&routes, "\n  %v routes it to %v", t.Span, t.Routes[p.Key])
		}
		if p.Outcome == Confirmed {
			h.Judge("deployed", len(found) > 0, len(found) == 0 && explained, "a confirmed message is gone: %v%s", p, &routes)
		}
		if len(found) > 0 {
			h.Judge("one topology", explained, between, "a message has reached %v: %v%s", found, p, &routes)
		}
	}
	for _, e := range d.Exports {
		topologies, between := h.possible(d, e.Span, Losses|Slow)
		whole := slices.ContainsFunc(topologies, func(t *Topology) bool { return slices.Equal(t.Objects, e.Objects) })
		var differences strings.Builder
		for _, t := range topologies {
			fmt.Fprintf(&differences, "\n  of the file of %v, it lacks %q, and adds %q", t.Span, except(t.Objects, e.Objects), except(e.Objects, t.Objects))
		}
		h.Judge("whole file", whole, between, "%v the export of %s equals no file%s", e.Span, e.Node, &differences)
	}
}

func except(list, others []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return slices.Contains(others, s) })
}
