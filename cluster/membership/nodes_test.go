package membership

import (
	"context"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
	"github.com/brokerd/brokerd/test/kit/testbubble"
)

// TestWaitAppliedSkipsStuckNode changes the metadata while a node that can be reached does not
// apply them, such as one with a full disk: only the first change waits for it, until it moves
// again.
func TestWaitAppliedSkipsStuckNode(t *testing.T) {
	t.Parallel()
	agreeWithStuckNode(t, 5*time.Second, applyTimeout)
	agreeWithStuckNode(t, time.Second, time.Second/2)
}

// agreeWithStuckNode makes changes that may take as long as commit.
func agreeWithStuckNode(t *testing.T, commit, longest time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		cluster := &Cluster{network: new(network.Network), opened: make(chan struct{}), opts: Options{CommitTimeout: commit}}
		n := newNodes(cluster)
		cluster.nodes, cluster.currency = n, &currency{cluster: cluster}
		n.others["well"], n.others["full"] = &other{up: true}, &other{up: true}
		applied := func(node string, index uint64) {
			cluster.Noticed(node, &peerv1.Notice{Applied: &peerv1.Applied{Index: index}})
		}
		applied("full", 1)
		for _, c := range []struct {
			index, full uint64
			want        time.Duration
		}{
			{index: 2, want: longest}, {index: 3}, {index: 4, full: 2, want: longest}, {index: 5}, {index: 5, full: 5},
		} {
			applied("well", c.index)
			if c.full > 0 {
				applied("full", c.full)
			}
			begin := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), commit)
			n.waitApplied(ctx, c.index, false)
			cancel()
			if took := time.Since(begin); took != c.want {
				t.Errorf("change %d of %s waited %s for the others, want %s", c.index, commit, took, c.want)
			}
		}
	})
}

// A node that has lost only its link to this one goes on routing, so changes wait for it.
func TestWaitAppliedAcrossALostLink(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		from   string
		notice *peerv1.Notice
		want   time.Duration
	}{
		{"far", &peerv1.Notice{Applied: &peerv1.Applied{Index: 2}}, time.Second},
		{"near", &peerv1.Notice{Reach: &peerv1.Reach{}}, time.Second},
		{"near", &peerv1.Notice{Reach: &peerv1.Reach{Nodes: []string{"far"}}}, applyTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := &Cluster{network: new(network.Network), opened: make(chan struct{}), opts: Options{CommitTimeout: time.Minute}}
			n := newNodes(cluster)
			cluster.nodes, cluster.currency = n, &currency{cluster: cluster}
			n.others["near"], n.others["far"] = &other{up: true, applied: 2, reaches: []string{"far"}}, &other{}
			time.AfterFunc(time.Second, func() { cluster.Noticed(c.from, c.notice) })
			begin := time.Now()
			n.waitApplied(t.Context(), 2, false)
			n.waitApplied(t.Context(), 2, false)
			if took := time.Since(begin); took != c.want {
				t.Errorf("with %v from %s, two changes waited %s, want %s", c.notice, c.from, took, c.want)
			}
		})
	}
}

// TestWaitAppliedSkipsStoppedNode changes the metadata while a node that can be reached has not
// applied them, because it is only starting. The changes wait for it from when its run begins: then
// it may have clients.
func TestWaitAppliedSkipsStoppedNode(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a := startNode(t, "a")
		propose := func(c meta.Command) {
			t.Helper()
			_, err := a.Propose(t.Context(), c)
			must(t, err)
		}
		waited := func() bool { // in vain
			a.nodes.mu.Lock()
			defer a.nodes.mu.Unlock()
			o := a.nodes.others["new"]
			defer func() { o.stuck = false }()
			return o.stuck
		}
		propose(meta.PutNode{Node: meta.Node{Name: "new"}})
		a.Linked("new", true)
		run := meta.Owner{Node: "new", Incarnation: 1}
		for _, c := range []struct {
			change meta.Command
			want   bool
		}{
			{meta.PutVHost{VHost: meta.VHost{Name: "v"}}, false},
			{meta.StartNode{Node: run.Node, Run: run.Incarnation}, true},
			{meta.PutVHost{VHost: meta.VHost{Name: "w"}}, true},
			{meta.EndOwner{Owner: run}, false},
			{meta.DeleteVHost{Name: "w"}, false},
		} {
			propose(c.change)
			if got := waited(); got != c.want {
				t.Errorf("%T %+v waited for the node: %v, want %v", c.change, c.change, got, c.want)
			}
		}
	})
}

// TestDown has a node out of reach: it is down once it has been so for the node timeout, while this
// node led the metadata.
func TestDown(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		n := startWithTimeout(t, time.Hour, "a")
		for _, c := range []meta.Command{meta.PutNode{Node: meta.Node{Name: "lost"}}, meta.StartNode{Node: "lost", Run: 1}} {
			_, err := n.Propose(t.Context(), c)
			must(t, err)
		}
		for _, c := range []struct {
			up            bool
			lost, leading time.Duration // for how long
			want          bool
		}{
			{lost: 59 * time.Minute, leading: 2 * time.Hour},
			{lost: 61 * time.Minute, leading: 2 * time.Hour, want: true},
			{lost: 2 * time.Hour, leading: 59 * time.Minute},
			{lost: 2 * time.Hour, leading: 61 * time.Minute, want: true},
			{up: true, lost: 2 * time.Hour, leading: 2 * time.Hour},
		} {
			now := time.Now()
			n.nodes.mu.Lock()
			n.nodes.others["lost"] = &other{up: c.up, since: now.Add(-c.lost)}
			n.nodes.mu.Unlock()
			runs := (&watcher{n.Cluster}).down(now.Add(-c.leading))
			n.nodes.mu.Lock()
			delete(n.nodes.others, "lost")
			n.nodes.mu.Unlock()
			if down := slices.Contains(runs, meta.Owner{Node: "lost", Incarnation: 1}); down != c.want {
				t.Errorf("%+v: down is %v", c, down)
			}
		}
	})
}

// TestWaitAttachedMissesNoEnd ends this node's attach while WaitAttached waits for the lock.
func TestWaitAttachedMissesNoEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &Cluster{}
		n := newNodes(c)
		c.nodes = n
		c.BeginAttach(1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		attached := make(chan bool)
		n.change(func() bool {
			go func() { attached <- c.WaitAttached(ctx, 1) }()
			for range 1000 { // synctest.Wait does not return while a goroutine waits for a mutex
				runtime.Gosched()
			}
			n.announcing.Lock()
			defer n.announcing.Unlock()
			delete(n.attaching, 1)
			return true
		})
		if !<-attached {
			t.Error("it has waited until its deadline")
		}
	})
}
