package raftpulse_test

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/raftpulse"
)

// All of this is on the clock of synctest, which begins at a whole second: sleeps take no time.

const (
	timeout = 2 * time.Second
	period  = timeout / 4
)

// member notes when it sends heartbeats.
type member struct {
	*raft.InmemTransport
	raft  *raft.Raft
	pulse *raftpulse.Pulse
	mute  atomic.Bool // its request to take over is lost

	// Entries for the member hung wait until wake is closed, and get an answer of a later term
	// then.
	hung atomic.Pointer[member]
	wake chan struct{}

	mu   sync.Mutex
	sent map[raft.ServerAddress][]time.Time
}

func (m *member) AppendEntries(id raft.ServerID, to raft.ServerAddress, r *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) error {
	if r.PrevLogEntry == 0 && len(r.Entries) == 0 {
		m.mu.Lock()
		m.sent[to] = append(m.sent[to], time.Now())
		m.mu.Unlock()
	} else if hung := m.hung.Load(); hung != nil && hung.LocalAddr() == to {
		<-m.wake
		answer.Term = r.Term + 1
		return nil
	}
	return m.InmemTransport.AppendEntries(id, to, r, answer)
}

// AppendEntriesPipeline has all entries go through AppendEntries.
func (m *member) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (m *member) TimeoutNow(id raft.ServerID, to raft.ServerAddress, r *raft.TimeoutNowRequest, answer *raft.TimeoutNowResponse) error {
	if m.mute.Load() {
		return nil
	}
	return m.InmemTransport.TimeoutNow(id, to, r, answer)
}

// heartbeats returns when m has tried to send one to another member while do ran.
func (m *member) heartbeats(to *member, do func()) []time.Time {
	m.mu.Lock()
	clear(m.sent)
	m.mu.Unlock()
	do()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sent[to.LocalAddr()]
}

func connect(a, b *member) {
	a.Connect(b.LocalAddr(), b.InmemTransport)
	b.Connect(a.LocalAddr(), a.InmemTransport)
}

func cut(a, b *member) {
	a.Disconnect(b.LocalAddr())
	b.Disconnect(a.LocalAddr())
}

// idleGroup returns three members with a pulse that have had nothing to do for a while.
func idleGroup(t *testing.T) (leader *member, followers []*member) {
	var all []*member
	var servers []raft.Server
	for i := range 3 {
		address, transport := raft.NewInmemTransport(raft.ServerAddress(fmt.Sprint("n", i)))
		m := &member{InmemTransport: transport, wake: make(chan struct{}), sent: map[raft.ServerAddress][]time.Time{}}
		for _, other := range all {
			connect(m, other)
		}
		all, servers = append(all, m), append(servers, raft.Server{ID: raft.ServerID(address), Address: address})
	}
	for i, m := range all {
		c := raft.DefaultConfig()
		c.LocalID, c.LogOutput = servers[i].ID, io.Discard
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout, c.CommitTimeout = timeout, timeout, timeout*3/4, time.Second
		log, snapshots := raft.NewInmemStore(), raft.NewDiscardSnapshotStore()
		err := raft.BootstrapCluster(c, log, log, snapshots, m, raft.Configuration{Servers: servers})
		if err == nil {
			m.raft, err = raft.NewRaft(c, new(raft.MockFSM), log, log, snapshots, m)
		}
		if err != nil {
			t.Fatal(err)
		}
		stop := make(chan struct{})
		var running sync.WaitGroup
		m.pulse = raftpulse.New(m.raft)
		running.Go(func() { m.pulse.Run(stop) })
		t.Cleanup(func() {
			close(stop)
			running.Wait()
			if err := m.raft.Shutdown().Error(); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Minute) // for what Raft does not wait for
		})
	}
	time.Sleep(time.Minute + period/2)
	for _, m := range all {
		if m.raft.State() == raft.Leader {
			leader = m
		} else {
			followers = append(followers, m)
		}
	}
	if len(followers) != 2 {
		t.Fatalf("%d of 3 members follow", len(followers))
	}
	return leader, followers
}

func wantInStep(t *testing.T, leader, follower *member) {
	t.Helper()
	term := leader.raft.CurrentTerm()
	sent := leader.heartbeats(follower, func() { time.Sleep(100 * period) })
	if len(sent) != 100 || leader.raft.State() != raft.Leader || leader.raft.CurrentTerm() != term {
		t.Errorf("%d heartbeats in 100 periods, as %v in term %d after %d", len(sent), leader.raft.State(), leader.raft.CurrentTerm(), term)
	}
	for _, at := range sent {
		if off := time.Duration(at.UnixNano()) % period; off != 0 {
			t.Fatalf("a heartbeat is %v out of step", off)
		}
	}
}

func longestPause(times []time.Time) (longest time.Duration) {
	for i := 1; i < len(times); i++ {
		longest = max(longest, times[i].Sub(times[i-1]))
	}
	return longest
}

func TestIdleLeaderIsInStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, followers := idleGroup(t)
		for _, f := range followers {
			wantInStep(t, leader, f)
			if got := f.raft.ReloadableConfig().HeartbeatTimeout; got != timeout {
				t.Errorf("a follower waits for %v", got)
			}
		}
	})
}

// TestBusyLeaderHasItsOwnTimers: its heartbeats must not wait for a beat, which Raft takes only
// between two writes to the disk.
func TestBusyLeaderHasItsOwnTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, followers := idleGroup(t)
		work := func() {
			for range 100 {
				if err := leader.raft.Apply([]byte("x"), 0).Error(); err != nil {
					t.Fatal(err)
				}
				time.Sleep(period / 2)
			}
		}
		work()
		if sent := leader.heartbeats(followers[0], work); len(sent) < 2 || longestPause(sent) > timeout/5 {
			t.Errorf("%d heartbeats, with a pause of %v", len(sent), longestPause(sent))
		}
		time.Sleep(timeout)
		wantInStep(t, leader, followers[0])
	})
}

// TestUnreachableMemberIsRetriedOnTime: Raft's pause after failures grows up to half of the
// HeartbeatTimeout.
func TestUnreachableMemberIsRetriedOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, followers := idleGroup(t)
		cut(leader, followers[0])
		sent := leader.heartbeats(followers[0], func() { time.Sleep(time.Minute) })
		if len(sent) < 2 || longestPause(sent) > timeout/2+timeout/5 {
			t.Errorf("%d heartbeats, with a pause of %v", len(sent), longestPause(sent))
		}
		connect(leader, followers[0])
		time.Sleep(time.Minute)
		wantInStep(t, leader, followers[0])
	})
}

func TestPartitionedLeaderStepsDownOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, followers := idleGroup(t)
		for _, f := range followers {
			cut(leader, f)
		}
		time.Sleep(timeout*3/4 + 20*time.Millisecond) // Raft looks every 10 ms at most
		if state := leader.raft.State(); state == raft.Leader {
			t.Error("it leads after its lease")
		}
	})
}

func TestTransferFailsOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, followers := idleGroup(t)
		leader.mute.Store(true)
		began, done := time.Now(), leader.pulse.Transferring()
		time.Sleep(period) // with a beat
		err := leader.raft.LeadershipTransfer().Error()
		if took := time.Since(began) - period; err == nil || took > timeout {
			t.Errorf("after %v: %v", took, err)
		}
		done()
		time.Sleep(timeout)
		wantInStep(t, leader, followers[0])
	})
}

// TestTransferThatNeverEnds has a leader try twice to hand over to a member that hangs, and lose
// the lead. When it has that again it takes entries.
func TestTransferThatNeverEnds(t *testing.T) {
	defer func() {
		if left := fmt.Sprint(recover()); !strings.Contains(left, "blocked goroutines remain") {
			t.Errorf("Raft's transfer has ended, so forgetTransfer may not be needed any more: %s", left)
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		leader, followers := idleGroup(t)
		handOver := func(from, to *member) error {
			defer from.pulse.Transferring()()
			return from.raft.LeadershipTransferToServer(raft.ServerID(to.LocalAddr()), to.LocalAddr()).Error()
		}
		leader.hung.Store(followers[0])
		if err := leader.raft.Apply([]byte("x"), 0).Error(); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			time.Sleep(period)
			if handOver(leader, followers[0]) == nil {
				t.Fatal("a member that hangs has taken over")
			}
		}
		leader.hung.Store(nil)
		close(leader.wake)
		time.Sleep(time.Minute)
		for _, f := range followers {
			if f.raft.State() == raft.Leader {
				if err := handOver(f, leader); err != nil {
					t.Fatal(err)
				}
			}
		}
		time.Sleep(period)
		if err := leader.raft.Apply([]byte("y"), 0).Error(); err != nil {
			t.Errorf("as %v: %v", leader.raft.State(), err)
		}
	})
}

func TestFormerLeaderUsesConfiguredTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, followers := idleGroup(t)
		next := followers[0].LocalAddr()
		if err := leader.raft.LeadershipTransferToServer(raft.ServerID(next), next).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(period)
		if c := leader.raft.ReloadableConfig(); c.HeartbeatTimeout != timeout || c.ElectionTimeout != timeout {
			t.Errorf("as %v it has the timeouts %v and %v", leader.raft.State(), c.HeartbeatTimeout, c.ElectionTimeout)
		}
	})
}
