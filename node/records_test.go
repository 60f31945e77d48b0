package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var diary = records.Stream{Name: "diary", MaxAge: time.Hour, MaxBytes: 1 << 20}

// appendAndRead stores a record by way of n, and checks all that the stream then holds.
func appendAndRead(t *testing.T, n *testcluster.Node, record, want string) {
	t.Helper()
	store := n.Broker().Records().Store()
	testwait.Until(t, "record "+record, func() bool { return store.Append(t.Context(), diary, []byte(record)) == nil })
	var got []string
	err := store.Read(t.Context(), diary.Name, time.Time{}, func(b []byte) bool { got = append(got, string(b)); return true })
	if strings.Join(slices.Compact(got), " ") != want || err != nil {
		t.Fatalf("%s reads %q (%v), want %s", n.Name, got, err, want)
	}
}

// TestRecordsFollowTheCluster grows a cluster around a stream of records, and shrinks it again.
func TestRecordsFollowTheCluster(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		if c.Nodes[0].Broker().State().RecordGroup() != nil {
			t.Error("a new node has a group of records")
		}
		appendAndRead(t, c.Nodes[0], "a", "a")
		b := c.Nodes[0].Broker()
		s := b.State()
		if n := s.NumQueues() + len(slices.Collect(s.AllQueues())) + len(slices.Collect(s.QueuesIn(""))) + len(slices.Collect(s.ReplicaGroups())) +
			len(b.OnlyHere()) + b.Leaders().Replicas().Stats().Groups; n > 0 || s.Queue("", diary.Name) != nil {
			t.Errorf("the stream is counted %d times, or found by its name", n)
		}
		for q := range b.LedQueues() {
			t.Errorf("the node leads %s", q.Name)
		}
		for range 2 {
			if _, err := c.Add(); err != nil {
				t.Fatal(err)
			}
		}
		testwait.Until(t, "three voters", func() bool { return len(b.Leaders().Replicas().Quorum(s.RecordGroup()).Voters) == 3 })
		appendAndRead(t, c.Nodes[2], "b", "a b")
		c.Nodes[0].Kill()
		appendAndRead(t, c.Nodes[1], "c", "a b c")
		if err := c.StartAll(); err != nil {
			t.Fatal(err)
		}
		c.AwaitLinks()
		appendAndRead(t, c.Nodes[2], "d", "a b c d")
		for _, n := range c.Nodes[:2] {
			if _, err := n.Admin().LeaveCluster(t.Context(), &adminv1.LeaveClusterRequest{}); err != nil {
				t.Fatal(err)
			}
		}
		appendAndRead(t, c.Nodes[2], "e", "a b c d e")
		for line := range strings.Lines(c.Log()) {
			if strings.Contains(line, "level=INFO") && strings.Contains(line, fmt.Sprint("group=", s.RecordGroup().ID)) {
				t.Errorf("a cluster without queues logs %s", line)
			}
		}
	})
}

// TestRecordsOutliveTheirMembers loses two of their three members for good.
func TestRecordsOutliveTheirMembers(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 5)
		first := c.Nodes[0]
		appendAndRead(t, first, "a", "a")
		members := first.Broker().State().RecordGroup().Members
		lost := slices.DeleteFunc(slices.Clone(c.Nodes[1:]), func(n *testcluster.Node) bool { return !slices.Contains(members, n.Broker().NodeID()) })
		testwait.Until(t, "five voters in the metadata", func() bool {
			all, _ := first.Broker().Meta().Members()
			return len(slices.DeleteFunc(all, func(m meta.Member) bool { return !m.Voter })) == 5
		})
		for _, n := range lost {
			n.Kill()
		}
		for _, n := range lost {
			testwait.Until(t, "the removal of "+n.Name, func() bool { return first.Broker().Cluster().RemoveNode(t.Context(), n.Name, false) == nil })
		}
		appendAndRead(t, first, "b", "a b")
	})
}
