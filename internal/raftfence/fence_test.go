package raftfence

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/raftpulse"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

func TestBounds(t *testing.T) {
	of := func(voters string, c Cause, term, index uint64) report {
		return report{Cause: c, Term: term, End: position{term, index}, Voters: strings.Split(voters, "")}
	}
	leading := func(r report) report {
		r.Leads = true
		return r
	}
	type reports = map[string]report
	blank := report{Cause: Lost}
	for name, c := range map[string]struct {
		reports reports
		floor   position
		err     error
	}{
		"all answer":            {reports{"a": blank, "b": of("abc", 0, 3, 7), "c": of("abc", 0, 2, 9)}, position{3, 7}, nil},
		"one is away":           {reports{"a": blank, "c": of("abc", 0, 2, 9)}, position{2, 9}, ErrSurveying},
		"only a leader answers": {reports{"a": blank, "c": leading(of("abc", 0, 2, 9))}, position{2, 9}, ErrSurveying},
		"old configuration":     {reports{"a": blank, "b": of("ab", 0, 2, 4)}, position{2, 4}, ErrSurveying},
		"two have lost data":    {reports{"a": blank, "b": blank, "c": of("abc", 0, 2, 9)}, position{2, 9}, ErrMajorityLost},
		"all are blank":         {reports{"a": blank, "b": blank, "c": blank}, position{}, ErrMajorityLost},
		"power cut of all": {reports{"a": of("abc", Unsure, 2, 8), "b": of("abc", Unsure, 2, 9), "c": of("abc", Lost, 2, 3)},
			position{2, 9}, nil},
		"a newcomer is ahead": {reports{"a": of("abc", Unsure, 2, 8), "b": of("abc", Unsure, 2, 8), "c": of("abc", 0, 2, 7), "d": of("abc", Unsure, 2, 9)},
			position{2, 8}, nil},
		"a newcomer is ahead of a loss": {reports{"a": blank, "b": of("abc", 0, 2, 8), "c": of("abc", 0, 2, 7), "d": of("abc", 0, 2, 9)},
			position{2, 8}, nil},
		"a leaver alone knows of its removal": {reports{"a": of("abc", Unsure, 2, 8), "b": of("abc", 0, 2, 8), "c": of("ab", 0, 2, 9)},
			position{2, 8}, nil},
		"a newcomer may have the only copy": {reports{"a": blank, "b": of("ab", 0, 2, 8), "c": of("ab", 0, 2, 9)}, position{2, 9}, nil},
		"another one catches up":            {reports{"a": blank, "b": {Term: 2, Pledged: position{2, 9}}, "c": of("abc", 0, 2, 3)}, position{2, 9}, nil},
		"three of five with the leader": {reports{"a": blank, "b": leading(of("abcde", 0, 2, 9)), "c": of("abcde", 0, 2, 8), "d": of("abcde", 0, 2, 8)},
			position{2, 9}, nil},
		"three of five with a deposed leader": {reports{"a": blank, "b": leading(of("abcde", 0, 2, 9)), "c": of("abcde", 0, 3, 8), "d": of("abcde", 0, 2, 8)},
			position{3, 8}, ErrSurveying},
	} {
		term, floor, err := bounds("a", []string{"a", "b", "c"}, c.reports)
		if term != c.floor.Term || floor != c.floor || !errors.Is(err, c.err) {
			t.Errorf("%s: term %d, floor %v, %v; want %v, %v", name, term, floor, err, c.floor, c.err)
		}
	}
}

func TestRefusals(t *testing.T) {
	catchingUp := record{Cause: Lost, Surveyed: true, Term: 5, Floor: position{4, 20}}
	for _, c := range []struct {
		state   record
		command any
		refused bool
	}{
		{record{Cause: Unsure}, &raft.AppendEntriesRequest{Term: 9}, true},
		{record{Cause: Lost}, &raft.RequestVoteRequest{Term: 9, LastLogTerm: 8}, true},
		{catchingUp, &raft.AppendEntriesRequest{Term: 4}, true},
		{catchingUp, &raft.InstallSnapshotRequest{Term: 4}, true},
		{catchingUp, &raft.AppendEntriesRequest{Term: 5}, false},
		{catchingUp, &raft.RequestVoteRequest{Term: 5, LastLogTerm: 4, LastLogIndex: 20}, true},
		{catchingUp, &raft.RequestVoteRequest{Term: 6, LastLogTerm: 4, LastLogIndex: 19}, true},
		{catchingUp, &raft.RequestPreVoteRequest{Term: 6, LastLogTerm: 3, LastLogIndex: 99}, true},
		{catchingUp, &raft.RequestVoteRequest{Term: 6, LastLogTerm: 4, LastLogIndex: 20}, false},
		{catchingUp, &raft.TimeoutNowRequest{}, true},
		{record{Term: 5}, &raft.RequestVoteRequest{Term: 5, LastLogTerm: 4}, true},
		{record{Term: 5}, &raft.TimeoutNowRequest{}, false},
	} {
		if answer, err := c.state.refuse(c.command); (answer != nil || err != nil) != c.refused {
			t.Errorf("%+v answers %T%[2]v with %v, %v; want refused: %v", c.state, c.command, answer, err, c.refused)
		}
	}
}

// The log names the member as the only voter, but the group has another one, which is away.
func TestLeadsOnlyWhenUnsureAndOutOfPatience(t *testing.T) {
	for _, c := range []struct {
		cause    Cause
		patience time.Duration
		leads    bool
	}{{Lost, time.Minute, false}, {Stale, time.Minute, false}, {Unsure, 0, false}, {Unsure, time.Minute, true}} {
		synctest.Test(t, func(t *testing.T) {
			f, r := startSole(t, record{Cause: c.cause}, c.patience)
			for _, want := range []bool{false, c.leads} {
				time.Sleep(50 * time.Second) // on synctest's clock: before the patience ends, then after
				if leads := r.State() == raft.Leader; leads != want || f.Raised() == want {
					t.Errorf("%+v: leads: %v, raised: %v; want leads: %v", c, leads, f.Raised(), want)
				}
			}
		})
	}
}

// The floor was an entry of a member that has not come back.
func TestFloorOfUnsureMemberExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := startSole(t, record{Cause: Unsure, Surveyed: true, Floor: position{1, 9}}, time.Minute)
		for _, want := range []error{ErrCatchingUp, nil} {
			if time.Sleep(50 * time.Second); !errors.Is(f.Err(), want) { // on synctest's clock
				t.Errorf("the fence says %v, want %v", f.Err(), want)
			}
		}
	})
}

// The others have held elections while this member was down. It may not vote in their terms.
func TestStandsAtOnceAfterTheSurveyedTerm(t *testing.T) {
	for _, state := range []record{{Cause: Unsure, Surveyed: true, Term: 50}, {Term: 50}} {
		synctest.Test(t, func(t *testing.T) {
			_, r := startSole(t, state, 0)
			time.Sleep(3 * raft.DefaultConfig().HeartbeatTimeout) // on synctest's clock
			if r.State() != raft.Leader || r.CurrentTerm() != state.Term+1 {
				t.Errorf("%+v: it is a %v in term %d, want the leader of the next term", state, r.State(), r.CurrentTerm())
			}
		})
	}
}

func TestWhileCatchingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := startSole(t, record{Cause: Lost, Surveyed: true, Term: 3, Floor: position{3, 9}}, 0)
		synctest.Wait()
		answers := make(chan raft.RPCResponse, 2)
		stranger := raft.RPCHeader{ID: []byte("b")}
		if f.Admit(&raft.RPC{Command: &raft.RequestPreVoteRequest{RPCHeader: stranger, Term: 4, LastLogTerm: 3, LastLogIndex: 9}, RespChan: answers}) ||
			!(<-answers).Response.(*raft.RequestPreVoteResponse).Granted {
			t.Error("a candidate with the whole log gets no pre-vote, as the old configuration does not name it")
		}
		body := strings.NewReader("a snapshot")
		if f.Admit(&raft.RPC{Command: &raft.InstallSnapshotRequest{Term: 2}, Reader: body, RespChan: answers}) || body.Len() > 0 {
			t.Error("the snapshot of a deposed leader is taken, or not read to its end")
		}
	})
}

// startSole starts a member whose log names it as the only voter. It cannot reach its peer.
func startSole(t *testing.T, state record, patience time.Duration) (*Fence, *raft.Raft) {
	store, snapshots, config := raft.NewInmemStore(), raft.NewInmemSnapshotStore(), raft.DefaultConfig()
	config.LocalID, config.Logger = "a", hclog.NewNullLogger()
	_, transport := raft.NewInmemTransport("a")
	sole := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}}}
	_, err := update(store, func(r *record) { *r = state })
	if err := errors.Join(err, raft.BootstrapCluster(config, store, store, snapshots, transport, sole)); err != nil {
		t.Fatal(err)
	}
	f, err := New(Options{Node: "a", Store: store, Transport: transport, Patience: patience, Logger: slog.New(slog.DiscardHandler),
		Peers: func() []string { return []string{"b"} }})
	if err != nil {
		t.Fatal(err)
	}
	inbox := raftpulse.NewTransport(transport, f.Admit, func() error { return nil })
	r, err := raft.NewRaft(config, &raft.MockFSM{}, store, f.Stable(), snapshots, inbox)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Shutdown().Error() }) // that closes the transport
	go f.Run(r, inbox, t.Context().Done())
	return f, r
}
