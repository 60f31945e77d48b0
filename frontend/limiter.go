package frontend

import (
	"cmp"
	"slices"
)

// limiter is the prefetch limit that all consumers of a channel share. Deliveries.mu guards it.
//
// When room frees up, all refused consumers are woken, because some may have nothing to deliver.
// The one served longest ago goes first and each gets only its share, so a queue with a backlog
// cannot starve the others.
type limiter struct {
	limit   int // 0: none
	used    int
	held    []*Consumer // to be woken when there is room
	awaited int         // upper bound on woken consumers that have not asked yet
	turns   uint64      // counts the grants to woken consumers
}

// place is a consumer's place in the limiter's order.
type place struct {
	woken bool
	turn  uint64 // limiter.turns at its last grant after a wake-up
}

// reserve grants up to n deliveries. If it grants fewer, either c is woken later, or again is set:
// c got its share and should ask again for what the others leave.
func (l *limiter) reserve(c *Consumer, n int) (granted int, again bool) {
	if l.limit == 0 {
		l.used += n
		return n, false
	}
	l.awaited = max(0, l.awaited-1)
	if room := l.limit - l.used; room > 0 {
		granted = min(n, 1+(room-1)/(1+l.awaited))
	}
	l.used += granted
	if c.place.woken && granted > 0 {
		l.turns++
		c.place.turn = l.turns
	}
	c.place.woken = false
	if granted == n {
		return granted, false
	}
	if l.used < l.limit {
		return granted, true
	}
	l.held = append(l.held, c)
	return granted, false
}

// pass is reserve for a NoAck consumer. Its deliveries do not count, but it also waits while others
// have used up the limit.
func (l *limiter) pass(c *Consumer, n int) int {
	l.awaited = max(0, l.awaited-1)
	c.place.woken = false
	if l.limit == 0 || l.used < l.limit {
		return n
	}
	l.held = append(l.held, c)
	return 0
}

// release frees n deliveries and returns the consumers to wake.
func (l *limiter) release(n int) []*Consumer {
	l.used -= n
	return l.freed()
}

// set changes the limit and returns the consumers to wake.
func (l *limiter) set(limit int) []*Consumer {
	l.limit = limit
	return l.freed()
}

func (l *limiter) freed() []*Consumer {
	if len(l.held) == 0 || (l.limit > 0 && l.used >= l.limit) {
		return nil
	}
	held := l.held
	l.held = nil
	l.awaited = len(held)
	slices.SortStableFunc(held, func(a, b *Consumer) int { return cmp.Compare(a.place.turn, b.place.turn) })
	for _, c := range held {
		c.place.woken = true
	}
	return held
}
