package membership

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testbubble"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestCutOffLeaderDeclaresNobodyDown(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a := startWithTimeout(t, time.Minute, "a")
		startNode(t, "b", a.address)
		startNode(t, "c", a.address)
		testwait.Until(t, "three linked voters", func() bool {
			return len(a.meta.Voters()) == 3 && len(a.Reached()) == 2 && mayServe(a.State(), "b") && mayServe(a.State(), "c")
		})
		past := time.Now().Add(-time.Hour)
		for _, c := range []struct {
			lost string
			want int
		}{{"b", 1}, {"c", 0}} {
			a.nodes.change(func() bool {
				o := a.nodes.others[c.lost]
				o.up, o.since = false, past
				return true
			})
			if runs := (&watcher{a.Cluster}).down(past); len(runs) != c.want {
				t.Errorf("after the loss of %s, %v count as down, want %d", c.lost, runs, c.want)
			}
		}
	})
}
