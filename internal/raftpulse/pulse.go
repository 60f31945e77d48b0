// Package raftpulse adjusts how hashicorp/raft sends and receives heartbeats. Packages cluster/meta
// and cluster/replica use it for every Raft group.
//
// A Raft leader runs a randomized heartbeat timer for each follower. On an idle node with several
// groups, waking up for these timers costs more CPU time than the messages do. A [Pulse] instead
// triggers an idle leader's heartbeats from a tick that the whole process shares, so the node wakes
// once for all groups. It leaves the leader's lease unchanged.
//
// The package also works around two bugs of the library. A Pulse clears a leadership transfer that
// would stay in progress for ever, and [Guard] keeps an incoming heartbeat from lowering a member's
// term.
//
// [Transport] wraps a Raft transport to install that guard. It is also where the owner of a member
// rejects or injects Raft messages.
//
// Pulse and Transport are safe for concurrent use. The owner runs [Pulse.Run] on its own goroutine.
package raftpulse

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/clock"
)

const (
	// beats is the number of heartbeats that an idle leader sends per HeartbeatTimeout: two a
	// second by default. An idle node spends its CPU time on such wake-ups, so it hardly matters
	// how many queues the groups carry.
	beats = 4
	// Raft's own heartbeats are between one and two times HeartbeatTimeout/shortestPause apart.
	shortestPause = 10
	// troubleLasts is the number of HeartbeatTimeouts for which a group is not idle after a failed
	// heartbeat. It is longer than the next heartbeat takes to fail.
	troubleLasts = 5
)

// Pulse drives the heartbeats of one member. While the member leads, appends nothing and reaches
// all followers, Pulse lengthens Raft's timeouts so that each tick comes just before Raft's own
// timers. Those still fire if Raft is too busy to handle a tick. At all other times the configured
// timeouts apply, because they determine when a follower starts an election and how soon an
// unreachable member is retried.
type Pulse struct {
	raft        *raft.Raft
	usual, idle timeouts

	mu        sync.Mutex // held while the timeouts are changed
	transfers int        // leadership transfers in progress
}

// timeouts are the Raft timeouts that can be reloaded at run time.
type timeouts struct{ heartbeat, election time.Duration }

// New returns a Pulse for r. No other code may reload the configuration of r.
func New(r *raft.Raft) *Pulse {
	c := r.ReloadableConfig()
	long := c.HeartbeatTimeout / beats * shortestPause
	return &Pulse{raft: r, usual: timeouts{c.HeartbeatTimeout, c.ElectionTimeout}, idle: timeouts{long, max(c.ElectionTimeout, long)}}
}

// Run triggers heartbeats until stop is closed.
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

// beat makes an idle leader send its heartbeats. Raft does so whenever its timeout is reduced, by
// however little. VerifyLeader would work too, but a late response to it can make the leader of a
// later term step down.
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
	_ = p.raft.ReloadConfig(c) // fails only for timeouts shorter than the original ones
}
