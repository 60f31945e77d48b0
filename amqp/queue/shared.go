package queue

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A channel enforces its global prefetch limit in Receiver.Reserve. The leader of a queue cannot
// ask a channel on another node for each message, so it sends ahead. Two rules keep ready messages
// from being stranded there: such a consumer never has more than the channel's limit, and a
// basic.get that finds nothing first recalls what the channel had no room for because of its other
// consumers.

// SharedPrefetch is the prefetch limit of all consumers of a channel together. It is safe for
// concurrent use. The zero value and nil have no limit.
type SharedPrefetch struct {
	limit    atomic.Uint32
	mu       sync.Mutex
	watchers map[*Consumer]func()
}

// Limit returns the limit in messages, 0 for none.
func (s *SharedPrefetch) Limit() uint32 {
	if s == nil {
		return 0
	}
	return s.limit.Load()
}

// Set changes the limit and calls the watchers. The caller must hold no lock that a Receiver needs.
func (s *SharedPrefetch) Set(limit uint32) {
	if s.limit.Swap(limit) == limit {
		return
	}
	s.mu.Lock()
	watchers := slices.Collect(maps.Values(s.watchers))
	s.mu.Unlock()
	for _, changed := range watchers {
		changed()
	}
}

// WatchShared registers changed to be called after each change of c.Shared. Nil unregisters it.
func (c *Consumer) WatchShared(changed func()) {
	s := c.Shared
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case changed == nil:
		delete(s.watchers, c)
	case s.watchers == nil:
		s.watchers = map[*Consumer]func(){c: changed}
	default:
		s.watchers[c] = changed
	}
}

// RemoteReceiver is a Receiver that accepts messages without knowing whether the channel has room.
type RemoteReceiver interface {
	Receiver
	// Recall asks for the deliveries that the channel has not taken. If it returns true, done is
	// called from any goroutine after those have been settled with Return. Neither may block.
	Recall(done func()) bool
}

// recallTime bounds how long a basic.get waits for a node that does not answer.
const recallTime = time.Second

// recall reports whether g, which has found no message, has to wait for a recall. One is in flight
// at a time, and counts for all calls that were waiting when it began.
func (gt *gets) recall(g *getCall) bool {
	q := gt.q
	if gt.recalling != nil || g.recalled || q.backlog.unackedN == 0 {
		return gt.recalling != nil
	}
	for _, g := range gt.line {
		g.recalled = true
	}
	var timer *time.Timer
	end := func() {
		timer.Stop()
		if gt.recalling == timer {
			gt.recalling = nil
		}
	}
	open := 0
	done := func() {
		q.post(&item{fn: func() {
			if open--; open == 0 {
				end()
			}
		}})
	}
	for _, c := range q.consumers.list {
		if c.remote && c.unacked > 0 && c.Shared.Limit() > 0 && c.Receiver.(RemoteReceiver).Recall(done) {
			open++
		}
	}
	if open > 0 {
		timer = q.after(recallTime, end)
		gt.recalling = timer
	}
	return open > 0
}
