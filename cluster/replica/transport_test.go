package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/raftlag"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestCommitIndexIsCapped has a leader say that more is committed than it has sent, to a member
// that has something else there.
func TestCommitIndexIsCapped(t *testing.T) {
	for _, piped := range []bool{false, true} {
		_, from := raft.NewInmemTransport("a")
		_, to := raft.NewInmemTransport("b")
		from.Connect("b", to)
		sender := newTransport(from, func() error { return nil }, nil, raftlag.New(raftlag.Options{}), nil, nil)
		defer func() { must(t, sender.Close()) }()
		if _, ok := any(sender).(raft.WithPreVote); !ok || !sender.CanPreVote() {
			t.Error("members cannot ask who would vote for them")
		}
		m := &raft.AppendEntriesRequest{PrevLogEntry: 7, Entries: []*raft.Log{{Index: 8}}, LeaderCommitIndex: 10}
		go func() {
			rpc := <-to.Consumer()
			rpc.Respond(&raft.AppendEntriesResponse{LastLog: rpc.Command.(*raft.AppendEntriesRequest).LeaderCommitIndex}, nil)
		}()
		var answer raft.AppendEntriesResponse
		if piped {
			p, err := sender.AppendEntriesPipeline("b", "b")
			must(t, err)
			defer p.Close()
			f, err := p.AppendEntries(m, &answer)
			must(t, err)
			testwait.Returned(t, "the answer", func() { <-p.Consumer() })
			must(t, f.Error())
		} else {
			must(t, sender.AppendEntries("b", "b", m, &answer))
		}
		if answer.LastLog != 8 || m.LeaderCommitIndex != 10 {
			t.Errorf("piped %v: %d entries are committed, want 8", piped, answer.LastLog)
		}
	}
}

// TestUnfitMemberSendsNothing: a leader that can write nothing is silent, so that there is another
// one.
func TestUnfitMemberSendsNothing(t *testing.T) {
	_, from := raft.NewInmemTransport("a")
	_, to := raft.NewInmemTransport("b")
	from.Connect("b", to)
	full := errors.New("disk full")
	sender := newTransport(from, func() error { return full }, nil, raftlag.New(raftlag.Options{}), nil, nil)
	defer func() { must(t, sender.Close()) }()
	if err := sender.AppendEntries("b", "b", &raft.AppendEntriesRequest{}, new(raft.AppendEntriesResponse)); !errors.Is(err, full) {
		t.Errorf("a heartbeat of a leader with a full disk: %v", err)
	}
	p, err := sender.AppendEntriesPipeline("b", "b")
	must(t, err)
	if _, err := p.AppendEntries(&raft.AppendEntriesRequest{}, new(raft.AppendEntriesResponse)); !errors.Is(err, full) {
		t.Errorf("an entry of a leader with a full disk: %v", err)
	}
	must(t, p.Close())
	if err := sender.RequestVote("b", "b", &raft.RequestVoteRequest{}, new(raft.RequestVoteResponse)); !errors.Is(err, full) {
		t.Errorf("a vote request of a member with a full disk: %v", err)
	}
	if err := sender.RequestPreVote("b", "b", &raft.RequestPreVoteRequest{}, new(raft.RequestPreVoteResponse)); !errors.Is(err, full) {
		t.Errorf("a pre-vote request of a member with a full disk: %v", err)
	}
}

// TestLogStaysForTransfers: what a member gets after a transfer stays as long as that has taken.
func TestLogStaysForTransfers(t *testing.T) {
	var s snapshots
	if got := s.needed(100); got != 100 {
		t.Errorf("the log can go up to %d, want 100", got)
	}
	s.retain(40, time.Minute)
	if got := s.needed(100); got != 41 {
		t.Errorf("the log can go up to %d after a transfer of what was there at 40, want 41", got)
	}
	s.retain(90, 0)
	if got := s.needed(100); got != 41 {
		t.Errorf("the log can go up to %d after another one of what was there at 90, want 41", got)
	}
	s.retainUntil = time.Now().Add(-time.Second)
	if got := s.needed(100); got != 100 {
		t.Errorf("the log can go up to %d later, want 100", got)
	}
}
