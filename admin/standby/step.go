package standby

import (
	"cmp"
	"sync"
	"time"
)

// The size of a round has two bounds: what the link carries in a short time, and what the nodes of both
// clusters can hold.
const (
	minStep, firstStep = 128 << 10, 1 << 20
	// restStep is the budget of a round whose messages go on in a request, which cannot be resumed.
	restStep = 2 << 20
	// stepTime is how long the reply of a round should travel at most.
	stepTime = 2 * time.Second
	// roomShare is the divisor of the memory limit that gives the room of a round.
	roomShare = 16
	// largeBlock is the size from which a block needs room. Budgets absorb the smaller ones.
	largeBlock = 256 << 10
	// readerMemory is the part of the memory limit that allows for one read, whose size is not known.
	readerMemory = 256 << 20
)

// pace fits the budget of rounds to the link. The zero value begins with firstStep.
type pace struct{ step int }

func (p *pace) budget() int { return cmp.Or(p.step, firstStep) }

// note takes the reply of a round, or nil if it has failed.
func (p *pace) note(a *reply) {
	step := p.budget()
	switch {
	case a == nil:
		step = min(step/2, firstStep)
	case a.travel > stepTime:
		step /= 2
	case a.unpackedTravel() < stepTime/2 && 2*max(a.size, a.unpacked)*len(a.Round.Parts) >= step: // one node may have half used its share
		step *= 2
	}
	p.step = min(max(step, minStep), roundBytes)
}

// unpackedTravel estimates how long a would have travelled if its queues shared no body. The next round
// may be such a one.
func (a *reply) unpackedTravel() time.Duration {
	return time.Duration(float64(a.travel) * max(float64(a.unpacked)/float64(max(a.size, 1)), 1))
}

// room returns the bytes of large blocks that a round may bring to this node.
func (s *Service) room() int { return int(s.Memory() / roomShare) }

// readers returns how many queues this node may read at a time.
func (s *Service) readers() int { return int(min(max(s.Memory()/readerMemory, 1), readers)) }

// allowance admits the large blocks that a node adds to a round. It is safe for concurrent use.
type allowance struct {
	mu   sync.Mutex
	left int // bytes
	// any admits the first block whatever its size. One node of the cluster has it in each round.
	any     bool
	refused bool
}

func (a *allowance) admit(bytes int) bool {
	if bytes < largeBlock {
		return true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if bytes > a.left && !a.any {
		a.refused = true
		return false
	}
	a.left -= bytes
	a.any = false
	return true
}

func (a *allowance) exceeded() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.refused
}

// limits returns this node's part of a round: its budget in bytes, and its room for large blocks.
func (s *Service) limits(ask *roundRequest) (int, *allowance) {
	nodes, before := 1, 0
	for n := range s.broker.State().Nodes() {
		if n.Name != s.broker.NodeID() {
			nodes++
		}
		if n.Name < s.broker.NodeID() {
			before++
		}
	}
	room := min(s.room(), cmp.Or(ask.Room, s.room()))
	if ask.Rest {
		room = min(room, restStep)
	}
	room /= nodes
	return min(ask.Budget, room), &allowance{left: room, any: ask.Number%uint64(nodes) == uint64(before)}
}
