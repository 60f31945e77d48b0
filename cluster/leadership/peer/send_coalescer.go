package peer

import "time"

// sendCoalescer delays small operations in a steady flow, so that two publications and the
// settlements between them share a frame. Each frame wakes the other node, and often this one
// again, which at moderate rates is most of the cost of a remote queue.
//
// An operation waits only after a run of closely spaced ones, and for at most coalesceTime. If the
// wait times out, the client may be waiting for a response before it sends more. Coalescing is then
// suspended, with exponential backoff.
//
// clientLink.mu guards it.
type sendCoalescer struct {
	waits bool        // the pending operations are being delayed
	timer *time.Timer // ends the wait

	last  time.Time // arrival of the last operation
	quick int       // length of the current run of closely spaced operations
	pause time.Duration
	until time.Time // coalescing is suspended until then
}

const (
	// coalesceGap is the largest gap between closely spaced operations, and so about the longest
	// delay in a steady flow.
	coalesceGap = 500 * time.Microsecond
	// coalesceTime bounds the delay if no further operation arrives.
	coalesceTime = time.Millisecond
	// minQuick is the length of the run after which coalescing starts.
	minQuick = 16
	// maxTogether bounds the operations that are coalesced into one frame.
	maxTogether = 4
	// minPause and maxPause bound the backoff.
	minPause, maxPause = 10 * time.Millisecond, time.Second
)

// writeSoon is writeNow for a small operation, which may be delayed for coalescing.
func (s *clientLink) writeSoon() bool { return s.coalesce() || s.writeNow() }

// coalesce records a small operation and reports whether the pending ones should be delayed.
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

// canWait reports whether list may be delayed. No client may be waiting for an answer to it, and it
// must be so small that the other node's reader can handle twice as much inline.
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
	return len(list) > 0 && len(list) < maxTogether && publications < 2 && size <= smallFrame/2
}

// stopCoalescing handles a wait that has timed out.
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
