package main

import (
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestGetGivesBack looks at messages by way of a node that does not lead their queue. When the
// command has ended they are in the queue again.
func TestGetGivesBack(t *testing.T) {
	nodes := startCluster(t)
	leader, other := nodes[0], nodes[1]
	leader.must(t, "queues", "declare", "lent", "--durable", "--leader", "node1")
	leader.must(t, "queues", "publish", "lent", "a hat")
	for n := range testwait.Rounds(200) {
		other.must(t, "queues", "get", "lent")
		if got := leader.must(t, "queues", "purge", "lent", "--yes", "--output", "json"); !strings.Contains(got, `"messages": 1`) {
			t.Fatalf("purged after %d looks: %s", n+1, got)
		}
		leader.must(t, "queues", "publish", "lent", "a hat")
	}
	leader.must(t, "queues", "delete", "lent", "--yes")
}
