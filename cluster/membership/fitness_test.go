package membership

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/test/kit/testbubble"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// startTrio starts three voters that reach each other. The first one leads.
func startTrio(t *testing.T, timeout time.Duration) (a, b, c *testNode) {
	a = startWithTimeout(t, timeout, "a")
	b = startWithTimeout(t, timeout, "b", a.address)
	c = startWithTimeout(t, timeout, "c", a.address)
	testwait.Until(t, "three voters with links", func() bool {
		return len(a.Meta().Voters()) == 3 && len(a.Reached())+len(b.Reached())+len(c.Reached()) == 6 && b.Current() && c.Current()
	})
	return a, b, c
}

// addVHost commits a vhost through n, and waits for the other nodes as a client's change does.
func addVHost(t *testing.T, n *testNode, name string) {
	t.Helper()
	r, err := n.ProposeWithRetry(t.Context(), "test", meta.PutVHost{VHost: meta.VHost{Name: name}})
	must(t, err)
	n.WaitApplied(t.Context(), r.Index)
}

func TestUnfitLeaderGivesUpAndReturns(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, _ := startTrio(t, 200*time.Millisecond)
		run, why := a.Run(), errors.New("the disk hangs")
		a.SetUnfit(CauseDisk, why)
		if err := a.AwaitRoutes(nil); a.Current() || !errors.Is(err, why) || !errors.Is(a.AwaitRights(nil), why) {
			t.Errorf("an unfit node lets clients in: %v", err)
		}
		testwait.Until(t, "another leader to declare it down", func() bool { return b.State().Node("a").Ended })
		addVHost(t, b, "meanwhile")
		testwait.Until(t, "the others to know why", func() bool {
			u := b.Nodes()[0].Unfit
			return u != nil && u.Cause == CauseDisk && u.Error() == why.Error()
		})

		a.SetUnfit(CauseDisk, nil)
		must(t, a.AwaitRoutes(t.Context().Done()))
		if a.State().VHost("meanwhile") == nil {
			t.Error("the node routes before it has caught up")
		}
		testwait.Until(t, "its next run", func() bool { return a.Unfit() == nil && a.Run() != run && b.Nodes()[0].Unfit == nil })
	})
}

// TestUnfitLeaderDeclaresNobodyDown has a leader that cannot step down, because its disk hangs. It has
// closed its links itself, so the others are not to blame.
func TestUnfitLeaderDeclaresNobodyDown(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, c := startTrio(t, time.Second)
		runs := [2]meta.Owner{b.Run(), c.Run()}
		a.disk.Lock()
		thaw := sync.OnceFunc(a.disk.Unlock)
		defer thaw()
		a.tasks.Spawn(func() { _, _ = a.meta.Propose(t.Context(), meta.PutVHost{VHost: meta.VHost{Name: "stuck"}}) })
		testwait.Until(t, "the write to hang", a.disk.waiting.Load)
		a.SetUnfit(CauseDisk, errors.New("the disk hangs"))
		testwait.Until(t, "another leader to declare it down", func() bool { return b.State().Node("a").Ended })
		thaw()
		a.SetUnfit(CauseDisk, nil)
		testwait.Until(t, "its next run", func() bool { return a.Unfit() == nil && !b.State().Node("a").Ended })
		addVHost(t, a, "afterwards")
		for _, run := range runs {
			if n := a.State().Node(run.Node); n.Ended || n.Incarnation != run.Incarnation {
				t.Errorf("node %s was declared down", run.Node)
			}
		}
	})
}

func TestUnfitAloneGoesOn(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a := startNode(t, "a")
		a.SetUnfit(CauseDisk, errors.New("the disk hangs"))
		if u := a.Unfit(); u == nil || u.Cause != CauseDisk || !a.Current() {
			t.Errorf("unfit: %v, current: %v; want a report, and no other effect", u, a.Current())
		}
	})
}

func TestNodeThatIsBehindWaits(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, _ := startTrio(t, time.Minute)
		b.holding.Lock()
		addVHost(t, a, "first")
		addVHost(t, a, "second") // it does not wait for b any more
		testwait.Until(t, "the node to notice", func() bool { return !b.Current() })
		ready, routed := make(chan struct{}), make(chan bool)
		if !b.Outdated(func() { close(ready) }) {
			t.Error("dead letters may be routed")
		}
		go func() { routed <- b.AwaitRoutes(t.Context().Done()) == nil && b.State().VHost("second") != nil }()

		b.SetAlarms([]string{diskAlarm})
		must(t, b.AwaitRights(t.Context().Done())) // consumers must be able to make room
		b.holding.Unlock()
		if !<-routed {
			t.Error("a message was routed before the node had caught up")
		}
		testwait.Closed(t, "dead letters to go on", ready)
	})
}

func TestNodeWithoutMajorityGoesOn(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, c := startTrio(t, time.Minute)
		b.stop()
		c.stop()
		a.currency.update(func() { a.currency.doubt = true })
		testwait.Returned(t, "the doubt to end", func() { must(t, a.AwaitRoutes(nil)) })
	})
}

// TestDoubtComesFirst requires that a node doubts its metadata, with no goroutine running, before
// the others can have answered a change without it, and not for less.
func TestDoubtComesFirst(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		do      func(k *currency)
		current bool
	}{
		"a late tick":                        {func(*currency) { time.Sleep(900 * ms) }, true},
		"a pause that may look like silence": {func(*currency) { time.Sleep(1000 * ms) }, false},
		"a change in flight":                 {func(k *currency) { k.noteReported(5); time.Sleep(400 * ms) }, true},
		"a change that is overdue":           {func(k *currency) { k.noteReported(5); time.Sleep(500 * ms) }, false},
		"a change that came in time":         {func(k *currency) { k.noteReported(5); k.noteApplied(5); time.Sleep(900 * ms) }, true},
		"a change that came late":            {func(k *currency) { k.noteReported(5); time.Sleep(500 * ms); k.noteApplied(5) }, false},
		"a stream of changes": {func(k *currency) {
			for i := range uint64(90) {
				k.noteReported(i + 11)
				time.Sleep(10 * ms)
				k.noteApplied(i + 1)
			}
		}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := New(Options{CommitTimeout: 10 * time.Second, Tasks: tasks.New()}).currency
			k.update(func() { k.watching = true })
			if c.do(k); k.current() != c.current {
				t.Errorf("%s: current is %v", name, !c.current)
			}
		})
	}
}
