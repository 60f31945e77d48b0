package network

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// list is a state machine that keeps what is applied.
type list struct {
	mu      sync.Mutex
	entries []string
}

func (l *list) Apply(e *raft.Log) any {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, string(e.Data))
	return nil
}

func (l *list) Snapshot() (raft.FSMSnapshot, error) { return nil, io.EOF }

func (l *list) Restore(io.ReadCloser) error { return nil }

func (l *list) has(entry string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Contains(l.entries, entry)
}

// raftNode is a Raft member over a network. Its log is in memory and outlives a move.
type raftNode struct {
	id    string
	store *raft.InmemStore
	snaps raft.SnapshotStore
	net   *Network
	raft  *raft.Raft
	list  *list
}

func (n *raftNode) start(t testing.TB, o Options) {
	t.Helper()
	o.Node, o.Secret = n.id, testSecret
	n.net = serve(t, o)
	n.join(t)
}

func (n *raftNode) join(t testing.TB) {
	t.Helper()
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(n.id)
	config.Logger = hclog.NewNullLogger()
	config.HeartbeatTimeout, config.ElectionTimeout = 500*time.Millisecond, 500*time.Millisecond
	config.LeaderLeaseTimeout, config.CommitTimeout = 250*time.Millisecond, 5*time.Millisecond
	n.list = &list{}
	r, err := raft.NewRaft(config, n.list, n.store, n.store, n.snaps, n.net.Transport())
	if err != nil {
		t.Fatal(err)
	}
	n.raft = r
	t.Cleanup(func() { _ = r.Shutdown().Error() })
}

func (n *raftNode) stop(t testing.TB) {
	t.Helper()
	if err := n.raft.Shutdown().Error(); err != nil {
		t.Error(err)
	}
	shut(t, n.net)
}

func leader(nodes []*raftNode) *raftNode {
	for _, n := range nodes {
		if n.raft.State() == raft.Leader {
			return n
		}
	}
	return nil
}

// apply brings an entry into the log, whichever member leads. It returns that member.
func apply(t testing.TB, nodes []*raftNode, entry string) (l *raftNode) {
	t.Helper()
	testwait.Until(t, "somebody takes "+entry, func() bool {
		l = leader(nodes)
		return l != nil && l.raft.Apply([]byte(entry), time.Second).Error() == nil
	})
	for _, n := range nodes {
		testwait.Until(t, n.id+" has "+entry, func() bool { return n.list.has(entry) })
	}
	return l
}

// Three members elect and replicate; one moves to another address and is found again, whether it
// leads or follows; one starts its Raft anew on the same network.
func TestRaftFollowsItsMembers(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	var nodes []*raftNode
	var servers []raft.Server
	for i := range 3 {
		n := &raftNode{id: fmt.Sprint("node", i), store: raft.NewInmemStore(), snaps: raft.NewInmemSnapshotStore()}
		nodes = append(nodes, n)
		servers = append(servers, raft.Server{ID: raft.ServerID(n.id), Address: raft.ServerAddress(n.id)})
	}
	books := t.TempDir()
	book := func(n *raftNode) Options { return Options{BookFile: books + "/" + n.id} }
	for _, n := range nodes {
		n.start(t, book(n))
	}
	for _, n := range nodes {
		for _, other := range nodes {
			if err := n.net.Learn(Identity{Node: other.id, Address: other.net.Advertised()}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got := nodes[0].net.Transport().LocalAddr(); got != "node0" {
		t.Errorf("LocalAddr is %q", got)
	}
	if err := nodes[0].raft.BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
		t.Fatal(err)
	}
	moved := apply(t, nodes, "first")
	old := moved.net.Advertised()
	for moved.net.Advertised() == old { // the system may give it the same port again
		moved.stop(t)
		moved.start(t, book(moved))
	}
	// It calls one of the others, where its book says that they are, and so both know where it is.
	for _, n := range nodes {
		if at, ok := moved.net.Address(n.id); ok {
			if _, err := moved.net.Probe(timeout(t), at); err != nil {
				t.Fatal(err)
			}
		}
	}
	again := apply(t, nodes, "second")
	transport := again.net.Transport()
	if err := again.raft.Shutdown().Error(); err != nil {
		t.Fatal(err)
	}
	again.join(t)
	if again.net.Transport() == transport {
		t.Error("the closed transport is given out again")
	}
	apply(t, nodes, "third")
}

func TestRaftIsRefusedWhereThereIsNone(t *testing.T) {
	t.Parallel()
	a, b := open(t, Options{Node: "a"}), serve(t, Options{Node: "b"})
	if _, err := a.Probe(timeout(t), b.Addr().String()); err != nil {
		t.Fatal(err)
	}
	var answer raft.RequestVoteResponse
	err := a.Transport().RequestVote("b", "b", &raft.RequestVoteRequest{}, &answer)
	if err == nil || !contains(err, "takes no stream of raft") {
		t.Errorf("got %v", err)
	}
	err = a.Transport().RequestVote("z", "z", &raft.RequestVoteRequest{}, &answer)
	if err == nil || !contains(err, ErrUnknownNode.Error()) {
		t.Errorf("unknown node: got %v", err)
	}
}

// A member is asked for its vote over a connection from before it was started again.
func TestVoteOfMemberThatCameBack(t *testing.T) {
	t.Parallel()
	a, b := open(t, Options{Node: "a"}), serve(t, Options{Node: "b"})
	if _, err := a.Probe(timeout(t), b.Addr().String()); err != nil {
		t.Fatal(err)
	}
	for run := range uint64(3) {
		member := b.Transport()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for range 2 {
				rpc := <-member.Consumer()
				rpc.Respond(&raft.RequestVoteResponse{Term: run, Granted: true}, nil)
			}
		}()
		for range 2 {
			var answer raft.RequestVoteResponse
			if err := a.Transport().RequestVote("b", "b", &raft.RequestVoteRequest{}, &answer); err != nil || answer.Term != run {
				t.Fatalf("run %d: got the answer of run %d, %v", run, answer.Term, err)
			}
		}
		<-ended
		if err := member.(raft.WithClose).Close(); err != nil {
			t.Fatal(err)
		}
	}
	if err := a.Transport().(raft.WithClose).Close(); err != nil {
		t.Fatal(err)
	}
}
