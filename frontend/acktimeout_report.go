package frontend

import (
	"slices"
	"sync"
	"time"
)

// maxTimedOut bounds the queues that Server.TimedOut reports.
const maxTimedOut = 100

// TimedOut describes the channels that the consumer timeout has closed because of one queue.
type TimedOut struct {
	QueueID  uint64
	Channels int
	Last     time.Time
	Timeout  time.Duration // at that time
}

// timeoutLog keeps the queues with the latest timeouts, oldest first. No lock is taken under mu.
type timeoutLog struct {
	mu   sync.Mutex
	list []TimedOut
}

func (l *timeoutLog) add(t TimedOut) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.list, func(o TimedOut) bool { return o.QueueID == t.QueueID }); i >= 0 {
		t.Channels += l.list[i].Channels
		l.list = slices.Delete(l.list, i, i+1)
	} else if len(l.list) == maxTimedOut {
		l.list = l.list[1:]
	}
	l.list = append(l.list, t)
}

// TimedOut returns the latest consumer timeouts that a lease could have prevented.
func (s *Server) TimedOut() []TimedOut {
	s.timeouts.mu.Lock()
	defer s.timeouts.mu.Unlock()
	return slices.Clone(s.timeouts.list)
}

// ConsumerTimeout returns the timeout for queues that set none, 0 for no limit.
func (s *Server) ConsumerTimeout() time.Duration { return max(0, s.opts.ConsumerTimeout) }
