package protocolsuite

import (
	"regexp"
	"time"

	"github.com/brokerd/brokerd/admin/doctor"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// These cases are scaled down, and go by the budget's own figures. Package e2e plays the same
// scripts at full size, and measures a process.
const (
	tightMemory = 4 << 20
	largeBody   = 400 << 10
	crowdSize   = 20 // twice tightMemory
)

func tight(patience time.Duration) frontend.Options {
	return frontend.Options{Budget: budget.New(tightMemory, patience), HandshakeTimeout: Patience}
}

// crowd returns the protocol's script, and a function that starts clients.
func (n *Node) crowd(d Driver) (Script, func(clients int, b []byte) *Crowd) {
	if d.Protocol == nil {
		n.t.Skip("the client has no socket")
	}
	s, ok := Scripts[d.Title]
	if !ok {
		n.t.Fatalf("%q has no script", d.Title)
	}
	address := n.Server.Addrs(d.Protocol.Names().Service, false)[0].String()
	return s, func(clients int, b []byte) *Crowd { return s.Crowd(n.t, address, clients, b) }
}

// withinBudget checks that input takes at most a part of the memory.
func (n *Node) withinBudget(most uint64, uses ...budget.Use) {
	n.t.Helper()
	s, sum := n.Server.Budget().Stats(), uint64(0)
	for _, u := range uses {
		sum += s.Bytes[u.String()]
	}
	if sum > most {
		n.t.Errorf("the budget is at %+v, want at most %d bytes for %v", s, most, uses)
	}
}

func (n *Node) awaitEmptyBudget() {
	testwait.Until(n.t, "all memory is given back", func() bool { return n.Server.Budget().Stats().Total == 0 })
	n.diagnosesBudget(`^$`)
}

// diagnosesBudget waits until the doctor's evidence about the budget matches an expression.
func (n *Node) diagnosesBudget(want string) {
	testwait.Until(n.t, "the doctor says "+want, func() bool {
		evidence := ""
		for _, f := range doctor.Examine(&doctor.Node{Broker: n.Broker, AMQP: n.Server}, []string{"memory_budget"}, true) {
			evidence += f.GetEvidence()
		}
		return regexp.MustCompile(want).MatchString(evidence)
	})
}

// largeMessages checks that clients wait for memory without delaying small messages, and that all
// get their turn.
func largeMessages(n *Node, d Driver, queue string) {
	s, start := n.crowd(d)
	b := s.Publish("guest", queue, make([]byte, largeBody))
	halves := start(crowdSize, b[:len(b)/2])
	testwait.Until(n.t, "most clients wait", func() bool { return n.Server.Budget().Stats().Waiting >= crowdSize-4 })
	n.withinBudget(tightMemory*3/4, budget.Arriving)
	n.diagnosesBudget(`^waiting: connection '.+ -> .+' of user 'guest' \(\d+ bytes\), .* is held by: connection '.+' of user 'guest' \(\d{6,} bytes\)`)
	wholes := start(crowdSize, b)
	n.must(n.dial(d, "guest").Publish(queue, small, 1))
	halves.Leave()
	wholes.Confirmed()
	if got := n.ready(queue); got != crowdSize+1 {
		n.t.Errorf("%d messages in the queue, want %d", got, crowdSize+1)
	}
	n.awaitEmptyBudget()
}

// stoppedHalfway checks that the line moves on although no client finishes or leaves.
func stoppedHalfway(n *Node, d Driver, queue string) {
	s, start := n.crowd(d)
	b := s.Publish("guest", queue, make([]byte, largeBody))
	halves := start(crowdSize/2, b[:len(b)/2])
	testwait.Until(n.t, "clients are evicted until none waits", func() bool {
		s := n.Server.Budget().Stats()
		return s.Evicted >= crowdSize/2-4 && s.Waiting == 0
	})
	halves.Leave()
	n.awaitEmptyBudget()
}

func memoryAtQuota(n *Node, d Driver, queue string) {
	n.addUser("limited", ".*")
	limit := func(l cluster.Limits) { n.must(n.Broker.Admin().SetUserLimits(n.t.Context(), "limited", l)) }
	limit(cluster.Limits{cluster.MaxPublishRate: 0})
	heldMemory(n, d, "limited", queue, queue, func() { limit(nil) })
}

func memoryAtQueue(n *Node, d Driver, queue string) {
	if d.Streams {
		n.t.Skip("streams have no overflow mode")
	}
	n.addUser("blocked", ".*")
	n.must(n.dial(d, "guest").Publish(queue, small, 1))
	n.blockAt(queue, 1)
	heldMemory(n, d, "blocked", queue, n.declareFor(d, cluster.QueueSpec{Name: "roomy"}), func() { n.blockAt(queue, 2*crowdSize) })
}

// heldMemory checks that a user's messages for queue, which are held back until release, leave the
// budget to another user's messages for free.
func heldMemory(n *Node, d Driver, user, queue, free string, release func()) {
	s, start := n.crowd(d)
	body := make([]byte, largeBody)
	held := start(crowdSize, s.Publish(user, queue, body))
	testwait.Until(n.t, "all are held", func() bool {
		list, _ := n.Server.Held()
		return len(list) == crowdSize
	})
	n.withinBudget(crowdSize*largeBody*3/4, budget.Arriving, budget.Held)
	start(2, s.Publish("guest", free, body)).Confirmed()
	release()
	held.Confirmed()
	n.awaitEmptyBudget()
}

// unfinishedHandshakes checks that strangers take little memory, and keep no user out.
func unfinishedHandshakes(n *Node, d Driver, queue string) {
	s, start := n.crowd(d)
	strangers := start(crowdSize, s.UnfinishedLogin())
	testwait.Until(n.t, "most strangers wait", func() bool { return n.Server.Budget().Stats().Waiting >= crowdSize-4 })
	n.withinBudget(tightMemory/8+crowdSize*budget.LoginAllowance, budget.Handshakes)
	start(1, s.Publish("guest", queue, make([]byte, largeBody))).Confirmed()
	strangers.Leave()
	n.awaitEmptyBudget()
}
