package vitals

import (
	"slices"
	"testing"
	"time"
)

// delays are a node's milliseconds for CPU, disk and network.
type delays [resources]time.Duration

var well, badDisk = delays{0, 1, 1}, delays{0, 100, 1}

type cluster []Judge

func newCluster(size int) cluster {
	return slices.Repeat(cluster{{Margin: 10 * time.Millisecond}}, size)
}

// run returns the resources in which the nodes were slow at any time. Nodes without delays are down.
func (c cluster) run(seconds int, nodes ...delays) (slow [5]string) {
	for range seconds {
		var reports []Report // a second old, as in a real cluster
		for i := range nodes {
			reports = append(reports, c[i].Report())
		}
		for i, n := range nodes {
			for r := range resources {
				c[i].Add(r, n[r]*time.Millisecond)
			}
			if v := c[i].Review(slices.Delete(slices.Clone(reports), i, i+1), len(c)/2+1); v.Slow() {
				slow[i] = v.Resource
			}
		}
	}
	return slow
}

func TestVerdicts(t *testing.T) {
	for name, tc := range map[string]struct {
		seconds int
		nodes   []delays
		shared  []Resource
		want    [5]string
	}{
		"disk":               {5, []delays{{0, 20, 1}, well, well}, nil, [5]string{"disk"}},
		"network":            {5, []delays{well, {0, 1, 40}, well}, nil, [5]string{1: "network"}},
		"cpu delays all":     {5, []delays{{50, 90, 90}, well, well}, nil, [5]string{"cpu"}},
		"two of five":        {5, []delays{badDisk, badDisk, well, well, well}, nil, [5]string{"disk", "disk"}},
		"for a moment":       {4, []delays{{900, 900, 900}, well, well}, nil, [5]string{}},
		"within the margin":  {60, []delays{{0, 12, 12}, well, well}, nil, [5]string{}},
		"all, unevenly":      {60, []delays{{200, 900, 900}, {80, 300, 300}, {70, 300, 300}}, nil, [5]string{}},
		"two of three":       {60, []delays{badDisk, badDisk, well}, nil, [5]string{}},
		"one of two":         {60, []delays{badDisk, well}, nil, [5]string{}},
		"one machine":        {60, []delays{{100, 900, 900}, well, well}, []Resource{CPU, Disk, Network}, [5]string{}},
		"busy on shared cpu": {60, []delays{{50, 90, 90}, well, well}, []Resource{CPU}, [5]string{}},
	} {
		c, healthy := newCluster(len(tc.nodes)), slices.Repeat([]delays{well}, len(tc.nodes))
		for i := range c {
			for _, r := range tc.shared {
				c[i].Devices[r] = Device(r, 0)
			}
		}
		c.run(10, healthy...)
		if during, after := c.run(tc.seconds, tc.nodes...), c.run(20, healthy...); during != tc.want || after != tc.want {
			t.Errorf("%s: slow are %q, and then %q; want %q", name, during, after, tc.want)
		}
		if got := c.run(1, healthy...); got != [5]string{} {
			t.Errorf("%s: %q stay slow", name, got)
		}
	}
}

func TestVerdictOutlastsAnotherNode(t *testing.T) {
	c := newCluster(3)
	c.run(10, badDisk, well, well)
	c.run(100, badDisk, well)
	if got, want := c[0].Verdict().Reason, "its disk takes 100ms for a write, against 1ms on other nodes"; got != want {
		t.Errorf("the reason is %q, want %q", got, want)
	}
}

func TestFlappingCausesNoStorm(t *testing.T) {
	c, returns := newCluster(3), 0
	for range 50 {
		c.run(10, badDisk, well, well)
		if c.run(60, well, well, well); !c[0].Verdict().Slow() {
			returns++
		}
	}
	if returns != 2 {
		t.Errorf("the node has returned %d times, want 2", returns)
	}
	c.run(2*maxProof, well, well, well)
	c.run(10, badDisk, well, well)
	if c.run(20, well, well, well); c[0].Verdict().Slow() {
		t.Error("old relapses still count")
	}
}
