package leadership

import (
	"strings"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
)

// TestPlanRebalance gives the leader of each queue as a letter, shortest queue first, and the nodes
// that may lead.
func TestPlanRebalance(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ leaders, nodes, want string }{
		{"", "abc", ""},
		{"aaa", "", "aaa"},
		{"abc", "abc", "abc"},
		{"aaa", "abc", "bca"},
		{"aab", "ab", "aab"},
		{"aaaa", "ab", "bbaa"},
		{"dda", "abc", "bca"}, // d is being drained
		{"ddd", "a", "aaa"},
	} {
		var queues []*meta.Queue
		for i, leader := range strings.Split(c.leaders, "") {
			queues = append(queues, &meta.Queue{ID: uint64(i), Leader: leader})
		}
		got := []byte(c.leaders)
		for _, m := range planRebalance(queues, strings.Split(c.nodes, "")) {
			got[m.queue.ID] = m.to[0]
		}
		if string(got) != c.want {
			t.Errorf("queues led by %q on nodes %q: led by %q afterwards, want %q", c.leaders, c.nodes, got, c.want)
		}
	}
}
