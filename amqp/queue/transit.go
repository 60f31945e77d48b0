package queue

import (
	"math/rand/v2"
	"time"
)

// Transit counts the dead letters and due messages that have entered and left an engine. A backup
// compares two readings to learn whether a message may have evaded it. Only equality has a meaning.
type Transit struct {
	Engine        uint64 // random and never 0
	Arrived, Left uint64
}

// readTransit runs on the runner.
func (dl *deadLetters) readTransit() Transit {
	if dl.transit.Engine == 0 {
		dl.transit.Engine = rand.Uint64() | 1
	}
	return dl.transit
}

// Transit returns the current counts, or zero if the engine has ended.
func (q *Queue) Transit() (t Transit) {
	q.callIfAlive(func() { t = q.deadLetters.readTransit() })
	return t
}

// PauseTransit keeps dead letters and due messages in the queue for d. It replaces an earlier pause,
// so 0 ends that.
func (q *Queue) PauseTransit(d time.Duration) {
	q.callIfAlive(func() {
		dl := &q.deadLetters
		dl.resume()
		if d <= 0 {
			return
		}
		var pause *time.Timer
		pause = q.after(d, func() {
			if dl.pause == pause {
				dl.resume()
			}
		})
		dl.pause = pause
		q.life.suspend(backingUp)
	})
}

// resume ends a pause, and reports whether there was one.
func (dl *deadLetters) resume() bool {
	if dl.pause == nil {
		return false
	}
	dl.pause.Stop()
	dl.pause = nil
	dl.q.life.resume(backingUp)
	return true
}
