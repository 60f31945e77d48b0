package peer

import (
	"math"

	"github.com/brokerd/brokerd/amqp/queue"
)

const (
	// maxInFlight is how many bytes of publications may be in flight, beyond those that the link
	// carries in a round trip, before publishers are paused. A fast link needs a few milliseconds for it.
	maxInFlight = 512 << 10
	// reportedBytes is how much the server reads before it must report progress. It is below
	// maxInFlight/2, where publishers resume.
	reportedBytes = maxInFlight / 8
	// holdBytes is charged to a publisher to pause it. It exceeds any budget.
	holdBytes = math.MaxInt >> 20
)

// backlog counts the published bytes that the other node has not read yet. It is kept small because
// calls, acks and credit wait behind it, and the link's consumers starve without those.
type backlog struct {
	bytes int
	told  bool // the other node reports what it reads; older releases do not
	held  []queue.Flow
	wire  wireGauge
}

func (b *backlog) limit() int { return maxInFlight + b.wire.bytes }

// add counts p, and pauses its publisher if the backlog is too large.
func (b *backlog) add(p *queue.Publication) {
	b.wire.sent(b.bytes, b.bytes+p.Block.Size())
	b.bytes += p.Block.Size()
	if b.told && b.bytes > b.limit() && p.Flow != nil {
		p.Flow.Done(-holdBytes)
		b.held = append(b.held, p.Flow)
	}
}

// remove subtracts bytes from the backlog and returns the publishers to resume.
func (b *backlog) remove(bytes int) (free []queue.Flow) {
	b.bytes -= bytes
	b.wire.received(bytes)
	if b.bytes <= b.limit()-maxInFlight/2 {
		free, b.held = b.held, nil
	}
	return free
}

// release resumes paused publishers.
func release(held []queue.Flow) {
	for _, f := range held {
		f.Done(holdBytes)
	}
}

// arrived takes bytes off the backlog. told is set if the other node reported reading them.
func (s *clientLink) arrived(bytes int, told bool) {
	s.mu.Lock()
	s.backlog.told = s.backlog.told || told
	free := s.backlog.remove(bytes)
	s.mu.Unlock()
	release(free)
}
