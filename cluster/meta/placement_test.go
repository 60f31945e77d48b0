package meta

import (
	"bytes"
	"fmt"
	"testing"
)

func TestZonesChooseMembers(t *testing.T) {
	t.Parallel()
	m := newReplicas(t)
	// An older node ignores this field, so it must have no effect.
	if m.ok(PutNode{Node{Name: "n1", Zone: "a"}}); m.state().Zones() != nil {
		t.Errorf("PutNode gave the zones %v", m.state().Zones())
	}
	m.ok(SetZone{"n1", "a"}, SetZone{"n2", "b"}, SetZone{"n3", "a"}, SetZone{"n4", "c"}, SetZone{"n5", "b"}, PutNode{Node{Name: "n3"}})
	members := m.state().ReplicaMembers("n1", 3)
	m.ok(DeclareReplicaGroup{Members: members, Preferred: "n1", Size: 3})
	next := m.state().ReplicaMembers("n1", 3)
	m.ok(RemoveNode{Node: "n2"})
	if got, want := fmt.Sprint(members, next, m.state().ReplicaGroup(1).Members), "[n1 n2 n4] [n1 n4 n5] [n1 n4 n5]"; got != want {
		t.Errorf("members of a group, of the next one, and after a removal: %s, want %s", got, want)
	}
}

func TestZonesAndPinsAreStored(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	ids := []uint64{99, m.ok(queue("q")).Queue.ID}
	for _, c := range []Command{SetZone{"n1", "a"}, PinQueues{IDs: ids, Leader: new("n1")}, PinQueues{IDs: ids, Members: new(true)}} {
		if m.ok(c); versionOf(c) != 16 {
			t.Errorf("%T has version %d", c, versionOf(c))
		}
	}
	s, err := readSnapshot(bytes.NewReader(m.snapshot()), CommandVersion)
	if err != nil {
		t.Fatal(err)
	}
	if q := s.Queue("/", "q"); q.PinnedLeader != "n1" || !q.PinnedMembers || s.Node("n1").Zone != "a" {
		t.Errorf("restored %+v and %+v", q, s.Node("n1"))
	}
}
