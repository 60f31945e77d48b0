package peer

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
)

// Streams need no version of the protocol: the metadata refuses them until all nodes know them.

// refusalOf returns the text of err if it is a stream.Refusal.
func refusalOf(err error) []byte {
	why, _ := errors.AsType[stream.Refusal](err)
	return []byte(why)
}

// readsPacked reports whether c may receive packed records, whose pieces must not be joined.
func readsPacked(c *queue.Consumer) bool { return c.Stream != nil && c.Stream.Packed }

// offerSingly is offer for a consumer of a stream. Like the engine it reserves for one piece at a
// time, because the receiver's credit may count pieces. What the receiver refuses stays here, since
// no other consumer waits for it.
func (c *remoteConsumer) offerSingly(pieces []queue.Piece, inline bool) {
	count, bytes := 0, 0
	for len(pieces) > 0 && !c.blocked {
		c.c.Expect(pieces[0])
		granted := c.c.Receiver.Reserve(c.c, pieces[0].Count)
		if c.blocked = granted < pieces[0].Count; granted <= 0 {
			break
		}
		var rest queue.Piece
		if c.blocked {
			pieces[0], rest = split(pieces[0], granted)
		}
		count, bytes = count+pieces[0].Count, bytes+pieces[0].Bytes
		c.c.Receiver.Deliver(c.c, pieces[:1])
		if pieces[0] = rest; !c.blocked {
			pieces = pieces[1:]
		}
	}
	if len(c.kept) == 0 {
		pieces = slices.Clone(pieces) // the link's reader reuses its slice
	}
	if c.kept = pieces; count > 0 {
		c.c.Receiver.Flush(c.c, inline)
		c.credit(count, bytes)
		c.report.soon(c.s)
	}
}

// Transit implements stream.Relay.
func (b *subscription) Transit() *stream.Transit { return b.transit }

// creditDelay bounds how long the credit of a stream's consumer waits for a frame. The leader
// derives the consumer's lag from it.
const creditDelay = 50 * time.Millisecond

type creditReport struct {
	timer *time.Timer // guarded by remoteConsumer.mu
	armed atomic.Bool
}

func (r *creditReport) soon(s *clientLink) {
	switch {
	case r.armed.Swap(true):
	case r.timer != nil:
		r.timer.Reset(creditDelay)
	default:
		r.timer = time.AfterFunc(creditDelay, func() {
			r.armed.Store(false)
			s.requestWrite()
		})
	}
}

// cancelledFor handles a Cancelled event. If a stream has refused to continue, the client first
// receives the buffered messages, so that it stops where the refusal says; see resume.
func (c *remoteConsumer) cancelledFor(refusal []byte) {
	if len(refusal) == 0 {
		c.cancelled()
		return
	}
	c.c.Fail(stream.Refusal(refusal))
	c.endIfRefused()
}

// endIfRefused ends a refused consumer that has no buffered messages. mu is not held.
func (c *remoteConsumer) endIfRefused() {
	if c.c.Stream == nil || c.c.Failure() == nil {
		return
	}
	c.mu.Lock()
	drained := len(c.kept) == 0
	c.mu.Unlock()
	if drained {
		c.cancelled()
	}
}
