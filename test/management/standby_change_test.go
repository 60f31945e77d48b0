package management

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testnet"
)

// limitWithRoute lets the queue "orders" keep one message, and sends the others to the queue "dead".
var limitWithRoute = []string{"fanout dlx", `queue dead {"x-queue-type":"quorum"}`, "bind dlx dead",
	`policy cap ^orders$ {"max-length":1,"dead-letter-exchange":"dlx"}`}

// apply gives the vhost "/" the topology of topologyFile, and no other.
func (s *site) apply(lines ...string) {
	s.t.Helper()
	applying{s.Cluster, s.t}.apply(&applyRequest{Prune: true}, lines...)
}

// loseAfter lets the standby s make so many changes to its definitions, and then lose its primary. The
// result is closed after that.
func (s *site) loseAfter(steps int, source *site) <-chan struct{} {
	b, lost := s.Nodes[0].Broker(), make(chan struct{})
	b.OnChange(func(state *meta.State, changes []meta.Change) {
		if !slices.ContainsFunc(changes, func(c meta.Change) bool { return state.Lasts(c.Entity(), meta.ThroughStandby) }) {
			return
		}
		if steps--; steps != 0 {
			return
		}
		between(source, s, (*testnet.Proxy).Cut)
		go func() { // a new revision ends the follower, as that of a promotion does
			defer close(lost)
			if _, err := b.Meta().Propose(s.ctx, meta.UpdatePairing(state.Pairing())); err != nil {
				s.t.Error(err)
			}
		}()
		time.Sleep(10 * time.Millisecond) // so it is in the log before the follower's next change
	})
	return lost
}

func TestPromotionInTheMiddleOfAChange(t *testing.T) {
	t.Parallel()
	for _, release := range []meta.Release{meta.NewestRelease, meta.Release07} {
		for step, last := 1, false; !last; step++ {
			last = true // also if the step fails early
			t.Run(fmt.Sprintf("%s step %d", release, step), func(t *testing.T) {
				testcluster.Run(t, func(t *testing.T) { last = promoteAfter(t, release, step) })
			})
		}
	}
}

// promoteAfter reports whether the standby has got the whole change with that step.
func promoteAfter(t *testing.T, release meta.Release, step int) (whole bool) {
	var edit []func(*config.Config)
	if release != meta.NewestRelease {
		edit = append(edit, testcluster.UpgradedFrom(t, release))
	}
	a, b := startSource(t, 1, edit...), startSite(t, 1, edit...)
	both := []string{"direct shop", "queue orders", "queue blue", "queue green"}
	a.apply(append(both, "bind shop blue order", "direct retyped", "bind retyped blue")...)
	a.put("orders", "1", "2", "3")
	b.follow(a)
	old := a.export()

	between(a, b, (*testnet.Proxy).Cut) // so one round brings both files
	a.apply(both...)
	a.apply(slices.Concat(both, limitWithRoute, []string{"bind shop green order", "fanout retyped", "bind retyped blue"})...)
	lost := b.loseAfter(step, a)
	between(a, b, (*testnet.Proxy).Mend)
	finished := false
	select {
	case <-lost:
	case <-time.After(time.Minute): // changes that are applied together count as one step
		finished = true
		between(a, b, (*testnet.Proxy).Cut)
	}
	b.promote()

	got := b.export()
	if whole = got == a.export(); !whole && finished {
		t.Fatalf("the standby has stopped short of the new definitions: %s", got)
	}
	if !whole && got != old && release == meta.NewestRelease {
		t.Errorf("the promoted standby has a part of the change: %s", got)
	}
	b.put("orders", "4") // a limit acts with the next message
	time.Sleep(time.Second)
	bodies := b.take("orders", 1, "")
	state := b.Nodes[0].Broker().State()
	if state.Queue("/", "dead") != nil {
		bodies = append(b.take("dead", 4-len(bodies), ""), bodies...)
	}
	// A round adds messages before it removes any, so one that the primary has moved may be in both queues.
	slices.Sort(bodies)
	b.equal("the messages", slices.Compact(bodies), "[1 2 3 4]")
	b.equal("the oldest release that reads the data", state.OldestReader(), release)
	return whole
}

func TestHandedBackLimitHasItsRoute(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1), startSite(t, 1)
		a.apply("queue orders")
		b.follow(a)
		older := a.snapshot(a.Nodes[0])
		a.apply(append(limitWithRoute, "queue orders")...)
		b.awaitCopy()
		a.startFrom(a.Nodes[0], older)
		b.await("the rollback", (*adminv1.Standby).GetPrimaryWentBack)
		a.put("orders", "1", "2", "3")
		b.handBack(0)
		a.expect("dead", "1", "2")
		a.expect("orders", "3")
	})
}
