package queue

import "slices"

// largeMessage is the size in bytes above which a receiver needs memory beyond its usual buffers.
const largeMessage = 2 * maxTurn

// ExpectLarge tells the next Receiver.Reserve whether a large message may follow.
func (c *Consumer) ExpectLarge(large bool) {
	if c.large.Load() != large {
		c.large.Store(large)
	}
}

// Expect is ExpectLarge for a caller that has the pieces.
func (c *Consumer) Expect(pieces ...Piece) {
	c.ExpectLarge(slices.ContainsFunc(pieces, func(p Piece) bool { return p.Bytes > largeMessage*p.Count }))
}

// ExpectsLarge returns the value of ExpectLarge. c may be nil.
func (c *Consumer) ExpectsLarge() bool { return c != nil && c.large.Load() }

// countLarge adds n to pager.large if b is large. Such a block never grows.
func (pg *pager) countLarge(b *memBlock, n int) {
	if b.size > largeMessage {
		pg.large += n
	}
}
