package peer

import "time"

// sendCoalescer lets the small things that clients send in a steady flow go over a link a few at a time: two publications with the settlements
// that come between them. Each message of a link wakes up the other node, and often this one again, which at moderate rates is most of what a
// remote queue costs.
//
// Something waits only if it and what came before followed each other quickly, and for coalesceTime at most. When that is not enough the flow
// is not what it seemed: perhaps a client that sends when it has an answer. Then nothing waits for a while, and longer each time.
//
// The link's mu guards all of it.
type sendCoalescer struct {
	waits bool        // what is pending
	timer *time.Timer // ends the wait

	last  time.Time // when something came
	quick int       // things that followed each other quickly
	pause time.Duration
	until time.Time // the end of the pause
}

const (
	// coalesceGap is the longest time between two things that follow each other quickly, and so about the most that one waits in a steady flow.
	coalesceGap = 500 * time.Microsecond
	// coalesceTime bounds the wait for what does not come.
	coalesceTime = time.Millisecond
	// minQuick is how many must have followed each other quickly before one waits.
	minQuick = 16
	// maxTogether bounds how many things wait for each other.
	maxTogether = 4
	// minPause and maxPause bound the time in which nothing waits.
	minPause, maxPause = 10 * time.Millisecond, time.Second
)

// writeSoon is writeNow for something small that a client has sent, which may wait for more.
func (s *clientLink) writeSoon() bool { return s.coalesce() || s.writeNow() }

// coalesce is called when something small has come from a client. It returns true if what is pending waits.
func (s *clientLink) coalesce() bool {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	p := &s.coalescer
	if p.quick++; now.Sub(p.last) > coalesceGap {
		p.quick = 0
	}
	p.last = now
	if p.quick < minQuick || now.Before(p.until) || !canWait(s.pending) {
		if p.waits {
			p.waits = false
			p.pause -= p.pause / 8
		}
		return false
	}
	if !p.waits {
		p.waits = true
		if p.timer == nil {
			p.timer = time.AfterFunc(coalesceTime, s.stopCoalescing)
		} else {
			p.timer.Reset(coalesceTime)
		}
	}
	return true
}

// canWait reports whether list can wait for more: there is something, but so little that the other node's reader may take it together with as
// much, and no client waits for any of it in particular.
func canWait(list []queuedOperation) bool {
	publications, size := 0, 0
	for i := range list {
		switch e := &list[i]; {
		case e.pub != nil && e.pub.Batch != nil:
			return false // its confirm is awaited
		case e.pub != nil:
			publications++
			size += e.pub.Block.Size()
		case e.settle == nil || e.id > 0:
			return false
		}
	}
	return len(list) > 0 && len(list) < maxTogether && publications < 2 && size <= littleInput/2
}

// stopCoalescing ends a wait in vain.
func (s *clientLink) stopCoalescing() {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := &s.coalescer
	if !p.waits {
		return
	}
	p.waits = false
	p.pause = min(max(2*p.pause, minPause), maxPause)
	p.until = time.Now().Add(p.pause)
	s.requestWrite()
}
