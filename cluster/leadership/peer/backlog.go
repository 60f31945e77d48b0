package peer

import (
	"math"

	"github.com/brokerd/brokerd/amqp/queue"
)

const (
	// maxOnWay is how many bytes of publications may be on their way to the other node before publishers are held. It is what a fast
	// link carries within some milliseconds.
	maxOnWay = 512 << 10
	// reportedBytes is how much of them a node reads until it must say so. It is less than what ends the hold.
	reportedBytes = maxOnWay / 8
	// holdBytes is what a publisher is charged for as long as it is held: more than any budget.
	holdBytes = math.MaxInt >> 20
)

// backlog is what was published over a link and the other node has not read. Everything else waits behind it: credit and
// acknowledgements, without which consumers of the same link get nothing, and calls. So it is kept short.
type backlog struct {
	bytes int
	told  bool // the other node says what it has read; those of earlier releases do not
	held  []queue.Flow
}

// add notes that p is given to the link, and holds its publisher if much is on its way.
func (b *backlog) add(p *queue.Publication) {
	b.bytes += p.Block.Size()
	if b.told && b.bytes > maxOnWay && p.Flow != nil {
		p.Flow.Done(-holdBytes)
		b.held = append(b.held, p.Flow)
	}
}

// remove notes that so much was read, and returns the publishers who are not to be held any more.
func (b *backlog) remove(bytes int) (free []queue.Flow) {
	if b.bytes -= bytes; b.bytes <= maxOnWay/2 {
		free, b.held = b.held, nil
	}
	return free
}

// release ends the hold of publishers.
func release(held []queue.Flow) {
	for _, f := range held {
		f.Done(holdBytes)
	}
}

// arrived notes that so many bytes of publications are not on their way any more; told says that the other node has read them.
func (s *clientLink) arrived(bytes int, told bool) {
	s.mu.Lock()
	s.backlog.told = s.backlog.told || told
	free := s.backlog.remove(bytes)
	s.mu.Unlock()
	release(free)
}
