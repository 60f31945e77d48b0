package membership

import "testing"

// TestLostBySilence: one node's verdict is not enough for an election, and no link needs to be
// lost.
func TestLostBySilence(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		leader, third other
		gone          bool
	}{
		"silent for both":       {other{up: true, silent: true}, other{up: true, reaches: []string{"self"}}, true},
		"silent for this node":  {other{up: true, silent: true}, other{up: true, reaches: []string{"leader", "self"}}, false},
		"silent for the third":  {other{up: true}, other{up: true, reaches: []string{"self"}}, false},
		"this node is isolated": {other{up: true, silent: true}, other{up: true, silent: true, reaches: []string{"self"}}, false},
	} {
		c := New(Options{NodeID: "self"})
		c.nodes.others = map[string]*other{"leader": &tc.leader, "third": &tc.third}
		if _, gone := c.Lost("leader", []string{"leader", "self", "third"}); gone != tc.gone {
			t.Errorf("%s: the leader is gone: %t, want %t", name, gone, tc.gone)
		}
	}
}
