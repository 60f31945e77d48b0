package frontend

import (
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// claimCheck is the interval at which claims are checked while they make other consumers wait.
	// Most queues use a claim sooner, and are then never asked about it.
	claimCheck = time.Millisecond
	// claimLimit ends the claim of a queue that does not answer, or delivers none of its messages.
	claimLimit = 250 * time.Millisecond
)

// limiter is the prefetch limit that all consumers of a channel share. Deliveries.mu guards it.
//
// Refused consumers wait in a line. Room that frees up is divided among the first of them, and each
// keeps its part as a claim until its queue asks. If the queues raced for the room instead, the same
// one would win each time, and one on another node never. A queue may have nothing left to deliver
// by then, so Deliveries.checkClaims ends the claims that hold up others in vain.
type limiter struct {
	limit     int // 0: none
	used      int
	claimed   int         // the sum of all claims
	line      []*Consumer // empty while there is room that nobody has claimed
	claimants map[*Consumer]struct{}
	serial    uint64 // of the last claim
	checking  bool   // a call of checkClaims is due
}

// place is a consumer's state in the limiter.
type place struct {
	inLine bool
	claim  int    // deliveries that only this consumer may reserve
	serial uint64 // of the claim
	checks int    // how often checkClaims has seen the claim
}

// reserve grants up to n deliveries, and returns the consumers to wake. If it grants fewer, c is
// woken later.
func (l *limiter) reserve(c *Consumer, n int) (granted int, wake []*Consumer) {
	if l.limit == 0 {
		l.used += n
		return n, nil
	}
	l.dropClaim(c)
	granted = min(n, l.room())
	l.used += granted
	if granted < n {
		l.join(c)
	}
	return granted, l.divide()
}

// pass is reserve for a NoAck consumer. Its deliveries do not count, but it also waits while others
// have used up the limit.
func (l *limiter) pass(c *Consumer, n int) (granted int, wake []*Consumer) {
	if l.limit == 0 {
		return n, nil
	}
	l.dropClaim(c)
	if l.used >= l.limit {
		l.join(c)
		return 0, nil
	}
	return n, l.divide()
}

// release frees n deliveries and returns the consumers to wake.
func (l *limiter) release(n int) []*Consumer {
	l.used -= n
	return l.divide()
}

// set changes the limit and returns the consumers to wake. Claims end, because they may exceed it.
func (l *limiter) set(limit int) []*Consumer {
	for c := range l.claimants {
		l.dropClaim(c)
	}
	l.limit = limit
	if limit > 0 {
		return l.divide()
	}
	wake := l.line
	l.line = nil
	for _, c := range wake {
		c.place.inLine = false
	}
	return wake
}

// room returns how many deliveries are neither used nor claimed.
func (l *limiter) room() int { return max(0, l.limit-l.used-l.claimed) }

func (l *limiter) join(c *Consumer) {
	if !c.place.inLine {
		c.place.inLine = true
		l.line = append(l.line, c)
	}
}

// divide turns the room into equal claims for the head of the line, and returns their owners.
func (l *limiter) divide() (wake []*Consumer) {
	for len(l.line) > 0 && len(wake) < l.room() {
		c := l.line[0]
		l.line[0], l.line = nil, l.line[1:]
		if !c.unlisted.Load() {
			wake = append(wake, c)
		}
	}
	for i, c := range wake {
		if l.claimants == nil {
			l.claimants = make(map[*Consumer]struct{})
		}
		l.serial++
		c.place = place{claim: l.room() / (len(wake) - i), serial: l.serial}
		l.claimed += c.place.claim
		l.claimants[c] = struct{}{}
	}
	return wake
}

func (l *limiter) dropClaim(c *Consumer) {
	l.claimed -= c.place.claim
	c.place.claim = 0
	delete(l.claimants, c)
}

// contested reports whether a consumer waits for room that another has claimed.
func (l *limiter) contested() bool { return l.claimed > 0 && len(l.line) > 0 }

// watchClaims follows each change of the limiter. mu is held.
func (d *Deliveries) watchClaims() {
	if l := &d.limiter; l.contested() && !l.checking {
		l.checking = true
		time.AfterFunc(claimCheck, d.checkClaims)
	}
}

// checkClaims asks the queues about the claims that have lasted for a whole claimCheck.
func (d *Deliveries) checkClaims() {
	d.mu.Lock()
	defer d.mu.Unlock()
	l := &d.limiter
	l.checking = false
	if !l.contested() {
		return
	}
	for c := range l.claimants {
		c.place.checks++
		switch serial := c.place.serial; c.place.checks {
		case 1:
			d.watchClaims()
		case 2:
			go d.c.Guard(func() { c.awaitClaim(serial) })
		}
	}
}

// awaitClaim ends a claim of c as soon as its queue has nothing for it, or after claimLimit.
func (c *Consumer) awaitClaim(serial uint64) {
	defer time.AfterFunc(claimLimit, func() { c.endClaim(serial) }).Stop()
	defer c.endClaim(serial)
	for backoff := (tasks.Backoff{First: claimCheck, Last: claimLimit}); !c.unlisted.Load(); {
		more, err := c.pending()
		c.del.mu.Lock()
		stands := c.place.serial == serial && c.place.claim > 0
		c.del.mu.Unlock()
		if err != nil || !more || !stands {
			return
		}
		select {
		case <-time.After(backoff.Next()):
		case <-c.del.c.interrupt:
			return
		}
	}
}

// endClaim passes a claim on, unless it is used. c has been woken, so its queue asks when it can.
func (c *Consumer) endClaim(serial uint64) {
	d := c.del
	d.mu.Lock()
	if c.place.serial == serial {
		d.limiter.dropClaim(c)
	}
	wake := d.limiter.divide()
	d.watchClaims()
	d.mu.Unlock()
	wakeAll(wake)
}
