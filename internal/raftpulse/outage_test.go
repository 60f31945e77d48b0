package raftpulse_test

import (
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/raftpulse"
)

// These tests run on the clock of synctest, where a sleep takes no time.

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// countedSnapshots counts the snapshots that are open.
type countedSnapshots struct {
	raft.SnapshotStore
	open atomic.Int32
}

func (s *countedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, data, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	s.open.Add(1)
	return meta, &openSnapshot{data, s}, nil
}

type openSnapshot struct {
	io.Reader
	store *countedSnapshots // nil once it is closed
}

func (o *openSnapshot) Close() error {
	if o.store != nil {
		o.store.open.Add(-1)
		o.store = nil
	}
	return nil
}

// wrappedMember is a member behind a raftpulse.Transport.
type wrappedMember struct {
	*member
	snapshots countedSnapshots
}

// wrappedGroup returns the leader and the followers of a group of three that keeps no entry before a
// snapshot.
func wrappedGroup(t *testing.T) (leader *wrappedMember, followers []*wrappedMember) {
	var all []*wrappedMember
	var servers []raft.Server
	for i := range 3 {
		address, transport := raft.NewInmemTransport(raft.ServerAddress(fmt.Sprint("n", i)))
		m := &wrappedMember{member: &member{InmemTransport: transport, sent: map[raft.ServerAddress][]time.Time{}}}
		for _, other := range all {
			connect(m.member, other.member)
		}
		all, servers = append(all, m), append(servers, raft.Server{ID: raft.ServerID(address), Address: address})
	}
	for i, m := range all {
		c := raft.DefaultConfig()
		c.LocalID, c.LogOutput, c.TrailingLogs = servers[i].ID, io.Discard, 0
		c.HeartbeatTimeout, c.ElectionTimeout, c.CommitTimeout = timeout, timeout, time.Second
		m.snapshots.SnapshotStore = raft.NewInmemSnapshotStore()
		log := raft.NewInmemStore()
		transport := raftpulse.NewTransport(m.member, func(*raft.RPC) bool { return true }, func() error { return nil })
		succeed(t, raft.BootstrapCluster(c, log, log, &m.snapshots, transport, raft.Configuration{Servers: servers}))
		var err error
		m.raft, err = raft.NewRaft(c, new(raft.MockFSM), log, log, &m.snapshots, transport)
		succeed(t, err)
		transport.Start(m.raft)
		t.Cleanup(func() {
			succeed(t, m.raft.Shutdown().Error())
			time.Sleep(time.Minute) // for what Raft does not wait for
		})
	}
	time.Sleep(time.Minute) // for the first election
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

func TestReturnedMemberCatchesUpAtOnce(t *testing.T) {
	const soon = 2 * timeout // for a heartbeat after its own backoff, and for two CommitTimeouts
	for _, compacted := range []bool{false, true} {
		// One of these returns comes early in a pause of 10 s.
		for outage := time.Minute; outage < time.Minute+10*time.Second; outage += 3 * time.Second {
			synctest.Test(t, func(t *testing.T) {
				leader, followers := wrappedGroup(t)
				away := followers[0]
				cut(leader.member, away.member)
				for range 3 {
					succeed(t, leader.raft.Apply([]byte("entry"), 0).Error())
				}
				if compacted {
					succeed(t, leader.raft.Snapshot().Error())
				}
				time.Sleep(outage)
				synctest.Wait()
				if n := leader.snapshots.open.Load(); n != 0 {
					t.Errorf("%d snapshots stay open for a member that is away", n)
				}
				connect(leader.member, away.member)
				time.Sleep(soon)
				if got, want := away.raft.LastIndex(), leader.raft.LastIndex(); got != want {
					t.Errorf("%v after an outage of %v, compacted %t: the member has entry %d, want %d", soon, outage, compacted, got, want)
				}
			})
		}
	}
}

// Raft sends a member heartbeats for as long as a request to it is under way.
func TestHeldRequestEndsWithItsUse(t *testing.T) {
	for name, end := range map[string]func(leader *raft.Raft, away, other raft.ServerAddress) raft.Future{
		"the member is removed": func(leader *raft.Raft, away, _ raft.ServerAddress) raft.Future {
			return leader.RemoveServer(raft.ServerID(away), 0, 0)
		},
		"the leader steps down": func(leader *raft.Raft, _, other raft.ServerAddress) raft.Future {
			return leader.LeadershipTransferToServer(raft.ServerID(other), other)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			leader, followers := wrappedGroup(t)
			away := followers[0]
			cut(leader.member, away.member)
			time.Sleep(time.Minute) // until a request is held back
			succeed(t, end(leader.raft, away.LocalAddr(), followers[1].LocalAddr()).Error())
			time.Sleep(2 * timeout) // for its next poll, and the last heartbeat
			if late := leader.heartbeats(away.member, func() { time.Sleep(time.Minute) }); len(late) > 0 {
				t.Errorf("%s: %d more heartbeats", name, len(late))
			}
		})
	}
}
