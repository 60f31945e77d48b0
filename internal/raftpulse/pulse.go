// Package raftpulse has the leaders of idle Raft groups send their heartbeats together. Raft has a timer of random length for each member of each group, and
// a node wakes up for each of them, which costs more than the message. With a pulse it wakes up once for all, at a moment when it does so anyway.
// A pulse also ends a transfer of the lead that Raft never would, and [Guard] keeps a heartbeat
// from setting a member's term back.
package raftpulse

import (
	"sync"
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

// Pulse is that of one member. While the member leads, gets no entries and reaches all others, Raft's timeouts are so long that a beat comes just before
// its own timers would end. Those still send if Raft is too busy to take a beat. At any other time Raft has the timeouts that it was made with: they say
// when a follower stands for election, and how soon a member that was away is tried again. The leader's lease is never changed.
type Pulse struct {
	raft        *raft.Raft
	usual, idle timeouts

	mu        sync.Mutex // held while the timeouts are changed
	transfers int        // under way
}

// timeouts are those of Raft that can be changed while it runs.
type timeouts struct{ heartbeat, election time.Duration }

// New returns the pulse of r, whose configuration nobody else may reload.
func New(r *raft.Raft) *Pulse {
	c := r.ReloadableConfig()
	long := c.HeartbeatTimeout / beats * shortestPause
	return &Pulse{raft: r, usual: timeouts{c.HeartbeatTimeout, c.ElectionTimeout}, idle: timeouts{long, max(c.ElectionTimeout, long)}}
}

// Run beats until stop is closed.
func (p *Pulse) Run(stop <-chan struct{}) {
	var failed atomic.Bool
	failures := raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if _, ok := o.Data.(raft.FailedHeartbeatObservation); ok {
			failed.Store(true)
		}
		return false
	})
	p.raft.RegisterObserver(failures)
	defer p.raft.DeregisterObserver(failures)

	tick := clock.NewTicker(p.usual.heartbeat / beats)
	defer tick.Stop()
	defer p.beat(false)
	for last, troubled := p.raft.LastIndex(), 0; ; {
		select {
		case <-tick.C():
		case <-stop:
			return
		}
		if troubled = max(troubled-1, 0); failed.Swap(false) {
			troubled = troubleLasts * beats
		}
		before := last
		last = p.raft.LastIndex()
		p.beat(last == before && troubled == 0 && p.raft.State() == raft.Leader)
	}
}

// beat sends the heartbeats of an idle leader. Raft does that at once when its timeout gets shorter, by however little. VerifyLeader would, too, but a late
// answer to that can depose the leader of a later term.
func (p *Pulse) beat(idle bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.transfers == 0 {
		forgetTransfer(p.raft)
	}
	if !idle || p.transfers > 0 {
		p.use(p.usual)
		return
	}
	p.use(timeouts{p.idle.heartbeat + 1, p.idle.election + 1})
	p.use(p.idle)
}

func (p *Pulse) use(t timeouts) {
	c := p.raft.ReloadableConfig()
	c.HeartbeatTimeout, c.ElectionTimeout = t.heartbeat, t.election
	_ = p.raft.ReloadConfig(c) // which refuses only what is shorter than the first ones
}
