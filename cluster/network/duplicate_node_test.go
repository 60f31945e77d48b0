package network

import (
	"errors"
	"testing"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

func TestMemberYieldsOnlyToMostNodes(t *testing.T) {
	t.Parallel()
	p := &processes{standing: standingMember, accusers: map[string]time.Time{}}
	heard := report{"a": false, "b": true}
	if p.accuse("a", heard) {
		t.Error("a member yields to one node while the other talks to it")
	}
	if !p.accuse("b", heard) {
		t.Error("a member stays although both nodes refuse it")
	}
}

func TestCopyThatMeetsItsMemberStaysOut(t *testing.T) {
	t.Parallel()
	member, second := serve(t, Options{Node: "a"}), serve(t, Options{Node: "a"})
	member.TakePlace()
	if _, err := second.Probe(timeout(t), member.Addr().String()); !errors.Is(err, ErrCopy) {
		t.Fatalf("the probe ends with %v", err)
	}
	if second.TakePlace() || tasks.Closed(member.KeptOut()) {
		t.Error("the wrong process has the place")
	}
	if seen := member.SecondProcesses(); len(seen) != 1 || seen[0].Address != second.Advertised() {
		t.Errorf("the member has seen %+v", seen)
	}
	third := serve(t, Options{Node: "b"})
	if _, err := second.Probe(timeout(t), third.Addr().String()); !errors.Is(err, ErrContested) || len(third.Known()) > 0 {
		t.Errorf("a third node answers %v, and knows %v", err, third.Known())
	}
}
