package frontend

import (
	"time"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/socket"
	"github.com/brokerd/brokerd/internal/tasks"
)

// readPacer lets a fast flow of publishes without confirms gather in the socket. Each read causes a
// wake-up and a write to a consumer, which at moderate rates is most of the cost of small messages.
//
// It measures the flow, and then pauses after each read for one spell. If the flow slows down, the
// client may be waiting for something before it sends more. The spell then ends at once, and the
// next one is put off with exponential backoff.
//
// Only the connection's reader uses it. Times are measured from the start of the connection.
type readPacer struct {
	since           time.Duration // start of the measurement or spell
	reads, messages int           // since then
	rate            float64       // messages per readPause before the spell; 0 outside of spells
	until           time.Duration // no spell begins before
	backoff         tasks.Backoff
	sent            uint64 // bytes to the client, at the last read
}

const (
	readPause = time.Millisecond
	// A flow is measured over this many reads, and a spell has that many.
	measuredReads, spellReads = 64, 256
	// A spell needs at least these reads and messages per readPause.
	minPacedReads, minPacedMessages = 2, 30
	// maxPacedRead is the size in bytes from which a read is efficient as it is.
	maxPacedRead = 32 << 10
	// lateWrites is how many pauses a flow may fall behind, besides a tenth of the spell. A client
	// that waits for nothing is that late now and then, and catches up.
	lateWrites = 2
	// minSpellGap and maxSpellGap bound the backoff.
	minSpellGap, maxSpellGap = 10 * time.Millisecond, 10 * time.Second
)

// next counts a read with this many plain messages and bytes, and reports whether to pause.
func (p *readPacer) next(now time.Duration, messages, bytes int) bool {
	if messages == 0 || bytes >= maxPacedRead || now < p.until {
		return p.begin(now, 0)
	}
	p.reads, p.messages = p.reads+1, p.messages+messages
	pauses := float64(now-p.since) / float64(readPause)
	switch rate := float64(p.messages) / pauses; {
	case p.rate == 0 && p.reads < measuredReads:
		return false
	case p.rate == 0:
		if rate < minPacedMessages || measuredReads < minPacedReads*pauses || rate*float64(bytes/messages) >= maxPacedRead/2 {
			rate = 0
		}
		return p.begin(now, rate)
	case float64(p.messages) < p.rate*(0.9*pauses-lateWrites):
		p.backoff.First, p.backoff.Last = minSpellGap, maxSpellGap
		p.until = now + p.backoff.Next()
		return p.begin(now, 0)
	case p.reads == spellReads:
		p.backoff.Reset()
		return p.begin(now, 0)
	}
	return true
}

// begin starts a spell and returns true, or starts a measurement if rate is 0.
func (p *readPacer) begin(now time.Duration, rate float64) bool {
	p.since, p.reads, p.messages, p.rate = now, 0, 0, rate
	return rate > 0
}

// paceReads runs when a read of this many bytes has been handled. A client that is sent anything,
// such as confirms or deliveries, is not paced.
func (c *Conn) paceReads(bytes int) {
	messages, now := int(c.gave.Load()), time.Duration(c.lastRead.Load()-clock.Steady(c.born))
	if messages > 0 {
		if sent, _ := c.Out.Sent(); sent != c.pacer.sent {
			c.pacer.sent, messages = sent, 0
		}
	}
	pauses := c.pacer.next(now, messages, bytes)
	if c.pausing.Load() != pauses {
		c.pausing.Store(pauses)
	}
	if pauses {
		socket.SetLowWater(c.In.Raw(), maxPacedRead) // else each arrival would still wake the poller
		time.Sleep(readPause)
		socket.SetLowWater(c.In.Raw(), 1)
		c.In.Turns.Begin(time.Since(c.born)) // do not charge the pause
	}
}
