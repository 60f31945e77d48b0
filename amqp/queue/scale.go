package queue

import "sync"

// Scale measures the stored bytes of queues again and again, so that the message path need not count
// them. The zero value is ready for use by one goroutine.
type Scale struct{ last map[*Queue]*weighing }

// weighing is a result of storedBytes, with the counters from just before it.
type weighing struct {
	status        Status
	events, bytes int64
}

// Weigh returns the encoded size of each queue's messages, in memory or not, settled ones excepted.
// It wakes and waits for those queues only that have changed since the last call.
func (s *Scale) Weigh(queues []*Queue) []int64 {
	next := make(map[*Queue]*weighing, len(s.last))
	var asked sync.WaitGroup
	for _, q := range queues {
		now, events, w := q.Counters(), q.counters.sum(), s.last[q]
		if now.Ready+now.Unacked+now.Delayed+now.DeadLetters == 0 {
			continue
		}
		if w == nil || w.status != now || w.events != events {
			w = &weighing{status: now, events: events}
			asked.Add(1)
			q.post(&item{fn: func() {
				defer asked.Done()
				if !q.life.ended() {
					w.bytes = q.backlog.storedBytes()
				}
			}})
		}
		next[q] = w
	}
	asked.Wait()
	s.last = next
	bytes := make([]int64, len(queues))
	for i, q := range queues {
		if w := next[q]; w != nil {
			bytes[i] = w.bytes
		}
	}
	return bytes
}

// storedBytes takes the messages of a block to be of equal size.
func (bl *backlog) storedBytes() (n int64) {
	for _, l := range bl.subqueues {
		for i := range l.idx.len() {
			if b := l.idx.at(i); !b.dead && b.count > 0 {
				n += int64(b.size) * int64(b.live()) / int64(b.count)
			}
		}
	}
	return n
}
