package meta

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"
)

// newReplicas returns a machine with the nodes n1 to n5.
func newReplicas(t *testing.T) *driver {
	m := newMachine(t)
	for _, n := range []string{"n2", "n3", "n4", "n5"} {
		m.ok(StartNode{Node: n})
	}
	return m
}

func quorumQueue(name string, group uint64) DeclareQueue {
	return DeclareQueue{Queue{VHost: "/", Name: name, Type: TypeQuorum, Durable: true, Group: group}}
}

func TestReplicaMembers(t *testing.T) {
	t.Parallel()
	m := newReplicas(t)
	m.ok(SetDraining{Node: "n2", Draining: true}, EndOwner{Owner: Owner{"n3", 1}}, PutNode{Node{Name: "n6"}})
	for _, c := range []struct {
		preferred string
		size      int
		members   []string
		want      string
	}{
		{"n1", 1, nil, "[n1]"},
		{"n1", 3, nil, "[n1 n4 n5]"}, // n2 is being emptied, n3 is stopped, n6 was never started
		{"n5", 3, nil, "[n1 n4 n5]"},
		{"n4", 2, nil, "[n4 n5]"},
		{"n1", 4, nil, "[n1 n3 n4 n5]"},
		{"n1", 7, nil, "[n1 n3 n4 n5]"},
		{"n4", 3, []string{"n2", "n4"}, "[n2 n4 n5]"},
		{"n4", 1, []string{"n2", "n4"}, "[n2 n4]"},
	} {
		if got := fmt.Sprint(m.state().ReplicaMembers(c.preferred, c.size, c.members...)); got != c.want {
			t.Errorf("%d members beside %s and %v: %s, want %s", c.size, c.preferred, c.members, got, c.want)
		}
	}
}

func TestDeclareSkipsGroups(t *testing.T) {
	t.Parallel()
	m := newReplicas(t)
	for _, step := range []struct {
		except, want uint64
		orOlder      bool
	}{{0, 1, false}, {1, 2, false}, {2, 1, false}, {2, 3, true}, {2, 3, true}, {1, 2, true}} {
		declare := DeclareReplicaGroup{Members: []string{"n1", "n2"}, Preferred: "n1", Size: 3, Exact: true, Except: step.except, OrOlder: step.orOlder}
		if got := m.ok(declare).Group.ID; got != step.want {
			t.Errorf("%+v: group %d", step, got)
		}
		if gated := versionOf(declare) == FeatureOlderGroups; gated != step.orOlder {
			t.Errorf("%+v: version %d", step, versionOf(declare))
		}
	}
}

func TestReplicaGroups(t *testing.T) {
	t.Parallel()
	m := newReplicas(t)
	declare := DeclareReplicaGroup{Members: []string{"n3", "n1", "n2"}, Preferred: "n1", Size: 3}
	g := m.ok(declare)
	if got := fmt.Sprint(*g.Group); !g.Created || got != "{1 [n1 n2 n3] n1 3 [n1 n2 n3] false}" {
		t.Errorf("group %s", got)
	}
	declare.Members = []string{"n1"}
	if again := m.ok(declare); again.Created || again.Group != g.Group {
		t.Errorf("declared again: %+v", again)
	}
	m.ok(quorumQueue("q", 1), quorumQueue("r", 1), queue("classic"))
	if s := m.state(); s.QueuesInGroup(1) != 2 || s.QueuesPreferring("n1") != 2 || s.QueuesLedBy("n1") != 1 || s.QueuesLedBy("") != 0 {
		t.Errorf("%d queues, n1 is to lead %d and leads %d", s.QueuesInGroup(1), s.QueuesPreferring("n1"), s.QueuesLedBy("n1"))
	}
	if _, err := m.do(quorumQueue("s", 7)); !errors.Is(err, ErrNoReplicaGroup) {
		t.Errorf("queue in a group that is not there: %v", err)
	}
	if _, err := m.do(MoveQueue{ID: 1, To: "n2"}); !errors.Is(err, ErrQueueMoved) {
		t.Errorf("quorum queue moved: %v", err)
	}
	change := ChangeReplicaGroup{ID: 1, From: []string{"n1", "n2"}, Members: []string{"n2", "n4"}}
	if _, err := m.do(change); !errors.Is(err, ErrReplicaGroupChanged) {
		t.Errorf("change based on other members: %v", err)
	}
	change.From = []string{"n3", "n2", "n1"}
	if r := m.ok(change); fmt.Sprint(*r.Group) != "{1 [n2 n4] n2 3 [] false}" {
		t.Errorf("changed to %v; a founder that is gone must not begin the log anew", *r.Group)
	}
	change = ChangeReplicaGroup{ID: 1, From: []string{"n2", "n4"}, Members: []string{"n2", "n4"}, Preferred: "n1"}
	if _, err := m.do(change); !errors.Is(err, ErrInvalidArgument) {
		t.Errorf("led by a node that is no member: %v", err)
	}
	change.Preferred, change.Size = "n4", 2
	if r := m.ok(change); fmt.Sprint(*r.Group) != "{1 [n2 n4] n4 2 [] false}" || versionOf(change) != 6 {
		t.Errorf("changed to %v by version %d", *r.Group, versionOf(change))
	}
	restored, err := readSnapshot(bytes.NewReader(m.snapshot()), CommandVersion)
	if err != nil || restored.QueuesInGroup(1) != 2 || listState(restored) != listState(m.state()) {
		t.Fatalf("restored %v, %v", restored, err)
	}
	// The ids go on where they were, though the last group is gone.
	m.ok(DeclareReplicaGroup{Members: []string{"n5"}, Preferred: "n5", Size: 1}, RemoveNode{Node: "n5"})
	if err := m.fsm.Restore(io.NopCloser(bytes.NewReader(m.snapshot()))); err != nil {
		t.Fatal(err)
	}
	if r := m.ok(DeclareReplicaGroup{Members: []string{"n4"}, Preferred: "n4", Size: 1}); r.Group.ID != 3 {
		t.Errorf("id %d, want 3", r.Group.ID)
	}
}

func TestRemoveMember(t *testing.T) {
	t.Parallel()
	m := newReplicas(t)
	m.ok(DeclareReplicaGroup{Members: []string{"n3", "n4", "n5"}, Preferred: "n4", Size: 3}, quorumQueue("q", 1),
		DeclareReplicaGroup{Members: []string{"n3", "n4", "n5"}, Preferred: "n5", Size: 3}, // has no queues
		DeclareReplicaGroup{Members: []string{"n4"}, Preferred: "n4", Size: 1}, quorumQueue("alone", 3))
	if _, err := m.do(RemoveNode{Node: "n4"}); !errors.Is(err, ErrNodeInUse) {
		t.Errorf("node with the only copy of a queue: %v", err)
	}
	m.ok(RemoveNode{Node: "n4", Force: true})
	s := m.state()
	if s.Queue("/", "alone") != nil || s.ReplicaGroup(3) != nil {
		t.Error("queue and group of the only member are still there")
	}
	if got := fmt.Sprint(*s.ReplicaGroup(1), *s.ReplicaGroup(2)); got != "{1 [n1 n3 n5] n5 3 [] false} {2 [n1 n3 n5] n5 3 [] false}" {
		t.Errorf("groups %s", got)
	}
	m.ok(RemoveNode{Node: "n5"})
	if s = m.state(); s.ReplicaGroup(2) != nil || fmt.Sprint(*s.ReplicaGroup(1)) != "{1 [n1 n2 n3] n1 3 [] false}" {
		t.Errorf("groups %v and %v", s.ReplicaGroup(1), s.ReplicaGroup(2))
	}
	m.ok(RemoveNode{Node: "n1"}, RemoveNode{Node: "n2"})
	if _, err := m.do(RemoveNode{Node: "n3"}); !errors.Is(err, ErrNodeInUse) || fmt.Sprint(*m.state().ReplicaGroup(1)) != "{1 [n3] n3 3 [] false}" {
		t.Errorf("last node: %v, group %v", err, m.state().ReplicaGroup(1))
	}
}

// TestReturnQueue makes a quorum queue a classic one, but not by an attempt that is over.
func TestReturnQueue(t *testing.T) {
	t.Parallel()
	m := newReplicas(t)
	m.ok(DeclareReplicaGroup{Members: []string{"n1", "n2", "n3"}, Preferred: "n1", Size: 3}, quorumQueue("q", 1))
	begin := ReturnQueue{ID: 1, Group: 1}
	first := m.ok(begin).Queue.Attempt
	second := m.ok(begin).Queue.Attempt
	done := ReturnQueue{ID: 1, Group: 1, Attempt: first, To: "n2", ToRun: 1}
	if _, err := m.do(done); !errors.Is(err, ErrQueueMoved) {
		t.Errorf("by an attempt before the last one: %v", err)
	}
	done.Attempt, done.ToRun = second, 2
	if _, err := m.do(done); !errors.Is(err, ErrOwnerEnded) {
		t.Errorf("to a node that has another run: %v", err)
	}
	done.ToRun = 1
	q := m.ok(done).Queue
	if q.Type != TypeClassic || q.Leader != "n2" || q.Group != 0 || versionOf(done) != 7 {
		t.Errorf("became %+v by version %d", q, versionOf(done))
	}
	if s := m.state(); s.QueuesInGroup(1) != 0 || s.QueuesLedBy("n2") != 1 {
		t.Errorf("%d queues in the group, %d led by the node", s.QueuesInGroup(1), s.QueuesLedBy("n2"))
	}
	back := ConvertQueue{ID: 1, From: "n2", FromRun: 1, Group: 1}
	if _, err := m.do(back); !errors.Is(err, ErrQueueMoved) {
		t.Errorf("converted by a command from before: %v", err)
	}
	for _, c := range []ReturnQueue{begin, done} {
		if _, err := m.do(c); !errors.Is(err, ErrQueueMoved) {
			t.Errorf("%+v of a classic queue: %v", c, err)
		}
	}
	restored, err := readSnapshot(bytes.NewReader(m.snapshot()), CommandVersion)
	if err != nil || listState(restored) != listState(m.state()) {
		t.Fatalf("restored %v, %v", restored, err)
	}
}

// TestRegroupQueue has a queue go to another group and back, but not by an attempt that is over,
// nor by a command that comes twice.
func TestRegroupQueue(t *testing.T) {
	t.Parallel()
	m := newReplicas(t)
	m.ok(DeclareReplicaGroup{Members: []string{"n1", "n2", "n3"}, Preferred: "n1", Size: 3}, quorumQueue("q", 1), quorumQueue("stays", 1))
	other := DeclareReplicaGroup{Members: []string{"n4", "n1", "n2"}, Preferred: "n1", Size: 3}
	if g := m.ok(other).Group; g.ID != 1 {
		t.Errorf("whatever the members: group %d, want 1", g.ID)
	}
	other.Exact = true
	if first, again := m.ok(other).Group, m.ok(other).Group; first.ID != 2 || again.ID != 2 {
		t.Errorf("with these members: groups %d and %d, want 2", first.ID, again.ID)
	}
	refused := func(why string, c RegroupQueue, want error) {
		t.Helper()
		if _, err := m.do(c); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", why, err, want)
		}
	}
	begin := func(group uint64) uint64 { return m.ok(ReturnQueue{ID: 1, Group: group}).Queue.Attempt }
	away := RegroupQueue{ID: 1, From: 1, To: 2, Attempt: begin(1)}
	stay := RegroupQueue{ID: 1, From: 1, To: 1}
	m.ok(stay)
	refused("staying twice", stay, ErrQueueMoved)
	away.Generation = 1
	refused("by an attempt that staying has ended", away, ErrQueueMoved)
	away.Attempt = begin(1)
	refused("to no group", RegroupQueue{ID: 1, From: 1, To: 3, Generation: 1, Attempt: away.Attempt}, ErrNoReplicaGroup)
	m.ok(away)
	if s := m.state(); s.QueueByID(1).Group != 2 || s.QueuesInGroup(1) != 1 || s.QueuesInGroup(2) != 1 {
		t.Errorf("queue %+v, %d and %d queues in the groups", s.QueueByID(1), s.QueuesInGroup(1), s.QueuesInGroup(2))
	}
	m.ok(RegroupQueue{ID: 1, From: 2, To: 1, Generation: 2, Attempt: begin(2)})
	refused("again, when the queue is back", away, ErrQueueMoved)
	s := m.state()
	if q := decodeQueue(s.QueueByID(1).encode()); q.Group != 1 || q.Generation != 3 || q.Returns() != 0 || s.ReplicaGroup(2) != nil {
		t.Errorf("queue %+v, and the group that it has left is %v", q, s.ReplicaGroup(2))
	}
	if versionOf(away) != 10 || versionOf(other) != 10 {
		t.Errorf("versions %d and %d, want 10", versionOf(away), versionOf(other))
	}
}
