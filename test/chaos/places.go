package chaos

import (
	"fmt"
	"time"
)

// place is one of the queues that serve the same purpose for the whole round: there are Nodes
// classic ones, each led by another node in the beginning, and as many quorum queues.
type place int

// places returns all, or those of quorum queues.
func places(quorumOnly bool) (list []place) {
	for p := range place(2 * Nodes) {
		if p.isQuorum() || !quorumOnly {
			list = append(list, p)
		}
	}
	return list
}

const quorumMark = "quorum"

func (p place) isQuorum() bool { return p >= Nodes }
func (p place) node() int      { return int(p) % Nodes }

// after returns the place of the same type n nodes on.
func (p place) after(n int) place { return p/Nodes*Nodes + (p%Nodes+place(n))%Nodes }

// queue names the queue of that place for a purpose.
func (p place) queue(purpose string) string {
	if p.isQuorum() {
		return fmt.Sprintf("%s%s-%d", purpose, quorumMark, p.node())
	}
	return fmt.Sprintf("%s%d", purpose, p.node())
}

// Most of what comes to a kept queue stays until the end. What consumers reject from a lettered
// queue goes to one that another node leads, and so does what gets too old in an aging one, or is
// too much for it.
func consumedQueue(p place) string { return p.queue(consumedPrefix) }
func keptQueue(p place) string     { return p.queue("kept-") }
func letteredQueue(p place) string { return p.queue(letteredPrefix) }
func lettersQueue(p place) string  { return p.after(1).queue("letters-") }
func agingQueue(p place) string    { return p.queue("aging-") }
func rankedQueue(p place) string   { return p.queue("ranked-") } // classic only
func singleQueue(p place) string   { return p.queue(singlePrefix) }

// stableQueues are those that are declared on a node.
func stableQueues(node int, quorumOnly bool) map[string]Traits {
	queues := map[string]Traits{bindingQueue(node): {MaxLength: 1}}
	for _, p := range places(quorumOnly) {
		if p.node() != node {
			continue
		}
		q := p.isQuorum()
		queues[consumedQueue(p)] = Traits{Quorum: q}
		queues[keptQueue(p)] = Traits{Quorum: q}
		queues[letteredQueue(p)] = Traits{Quorum: q, Letters: lettersQueue(p)}
		queues[lettersQueue(p.after(Nodes-1))] = Traits{Quorum: q}
		queues[singleQueue(p)] = Traits{Quorum: q, Single: true}
		queues[agingQueue(p)] = Traits{Quorum: q, Letters: lettersQueue(p), Lifetime: agingLifetime, MaxLength: agingLength}
		if !q {
			queues[rankedQueue(p)] = Traits{Priorities: maxPriority}
		}
	}
	return queues
}

const (
	consumedPrefix = "consumed-"
	letteredPrefix = "lettered-"
	singlePrefix   = "single-"
	maxPriority    = 3
	agingLifetime  = 700 * time.Millisecond
	agingLength    = 10
)

// consumedOn are the queues that have a consumer on a node.
func consumedOn(node int, quorumOnly bool) (queues []string) {
	for _, p := range places(quorumOnly) {
		queues = append(queues, consumedQueue(p))
		if p.node() != (node+1)%Nodes {
			continue
		}
		queues = append(queues, letteredQueue(p), lettersQueue(p))
		if !p.isQuorum() {
			queues = append(queues, rankedQueue(p))
		}
		if queues = append(queues, singleQueue(p.after(Nodes-p.node()))); p.node() != 0 {
			queues = append(queues, singleQueue(p))
		}
	}
	return queues
}
