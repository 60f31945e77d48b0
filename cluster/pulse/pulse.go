// Package pulse has the leaders of idle Raft groups send their heartbeats together. Raft has a timer of random length for each member of each group, and
// a node wakes up for each of them, which costs more than the message. With a pulse it wakes up once for all, at a moment when it does so anyway.
package pulse

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/clock"
)

const (
	// beats is how many heartbeats an idle leader sends in a HeartbeatTimeout.
	beats = 4
	// shortestPause is the part of a HeartbeatTimeout that Raft waits at least between two heartbeats of its own; it waits twice as long at most.
	shortestPause = 10
	// troubleLasts is for how many HeartbeatTimeouts a heartbeat that has failed counts. That is longer than it takes the next one to fail.
	troubleLasts = 5
)

// Run is the pulse of a member until stop is closed. Nobody else may reload the configuration of r.
//
// While the member leads, gets no entries and reaches all others, Raft's timeouts are so long that a beat comes just before its own timers would end. Those
// still send if Raft is too busy to take a beat. At any other time Raft has the timeouts that it was made with: they say when a follower stands for election,
// and how soon a member that was away is tried again. The leader's lease is never changed.
func Run(r *raft.Raft, stop <-chan struct{}) {
	c := r.ReloadableConfig()
	period := c.HeartbeatTimeout / beats
	usual := timeouts{c.HeartbeatTimeout, c.ElectionTimeout}
	idle := timeouts{period * shortestPause, max(c.ElectionTimeout, period*shortestPause)}

	var failed atomic.Bool
	failures := raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if _, ok := o.Data.(raft.FailedHeartbeatObservation); ok {
			failed.Store(true)
		}
		return false
	})
	r.RegisterObserver(failures)
	defer r.DeregisterObserver(failures)

	tick := clock.NewTicker(period)
	defer tick.Stop()
	defer usual.use(r)
	for last, troubled := r.LastIndex(), 0; ; {
		select {
		case <-tick.C():
		case <-stop:
			return
		}
		if troubled = max(troubled-1, 0); failed.Swap(false) {
			troubled = troubleLasts * beats
		}
		before := last
		if last = r.LastIndex(); last != before || troubled > 0 || r.State() != raft.Leader {
			usual.use(r)
			continue
		}
		idle.use(r)
		r.VerifyLeader() // for the heartbeats that it sends at once; a leader that gets no answers steps down by its lease
	}
}

// timeouts are those of Raft that can be changed while it runs.
type timeouts struct{ heartbeat, election time.Duration }

func (t timeouts) use(r *raft.Raft) {
	c := r.ReloadableConfig()
	if t == (timeouts{c.HeartbeatTimeout, c.ElectionTimeout}) {
		return
	}
	c.HeartbeatTimeout, c.ElectionTimeout = t.heartbeat, t.election
	_ = r.ReloadConfig(c) // which refuses only what is shorter than the first ones
}
