package management

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func byOwner(name string) *applyRequest { return &applyRequest{Owner: name, Prune: true} }

func forcedBy(name string) *applyRequest { return &applyRequest{Owner: name, Prune: true, Force: true} }

// owned checks the queues of the vhost /, each as name=owner.
func (a applying) owned(want ...string) {
	a.t.Helper()
	var got []string
	for q := range a.state().QueuesIn("/") {
		got = append(got, q.Name+"="+q.ManagedBy)
	}
	if !slices.Equal(got, want) {
		a.t.Errorf("got the queues %q, want %q", got, want)
	}
}

func TestOwnerPrunesOnlyItsOwn(t *testing.T) {
	applies(t, 1, func(t *testing.T, a applying) {
		a.apply(&applyRequest{}, "queue by-hand", "queue adopted")
		a.apply(byOwner("shop"), "queue adopted", "queue orders", "topic events", "bind events orders #", `policy p ^orders$ {"max-length":5}`)
		billing := []string{"queue bills", "bind events bills #"}
		a.apply(byOwner("billing"), billing...)
		a.owned("adopted=shop", "bills=billing", "by-hand=", "orders=shop")
		if plan := a.apply(byOwner("billing"), billing...); len(plan.GetSteps()) > 0 {
			t.Errorf("the same file again: %v", plan.GetSteps())
		}

		a.refuses(codes.InvalidArgument, `it belongs to "shop"`, byOwner("billing"), "queue orders", "queue more")
		a.refuses(codes.InvalidArgument, `it belongs to "shop"`, byOwner("billing"), `policy p ^orders$ {"max-length":1}`)
		a.refuses(codes.InvalidArgument, `binding events -> queue bills, key "#", which belongs to "billing"`, forcedBy("shop"), "queue orders")

		// The file no longer has the sections of what it leaves out.
		_, err := a.Nodes[0].Admin().ApplyDefinitions(t.Context(), &applyRequest{Owner: "shop", Prune: true, Vhost: "/",
			Files: []*adminv1.DefinitionFile{{Name: "shop.yaml", Content: []byte("exchanges: [{name: events, type: topic}]")}}})
		must(t, err)
		a.owned("bills=billing", "by-hand=")
		if s := a.state(); s.Policy("/", "p", false) != nil || s.NumBindings() != 1 {
			t.Errorf("left: %s", a.export())
		}

		a.apply(byOwner("billing"))
		a.apply(&applyRequest{}, "bind events by-hand #")
		a.refuses(codes.InvalidArgument, "which has no owner", byOwner("shop"))
		a.apply(forcedBy("shop"))
		a.owned("by-hand=")
	})
}

func TestOwnerHandsOver(t *testing.T) {
	applies(t, 1, func(t *testing.T, a applying) {
		const handed = `queue q {},"brokerd_owner":"billing"`
		a.apply(byOwner("shop"), "queue q")
		a.refuses(codes.InvalidArgument, `it belongs to "shop"`, byOwner("billing"), handed)
		a.apply(byOwner("shop"), handed)
		a.apply(byOwner("shop"), handed)
		a.apply(byOwner("shop"))
		a.apply(byOwner("billing"), "queue q")
		a.owned("q=billing")
	})
}

func TestOwnerPrunesNothingInUse(t *testing.T) {
	applies(t, 3, func(t *testing.T, a applying) {
		a.apply(byOwner("shop"), `queue full {"x-queue-type":"quorum"}`, "queue consumed", "queue unacked", "queue idle")
		a.fill("full", 2)
		a.fill("unacked", 1)
		ch := a.channel()
		_, err := ch.Consume("consumed", "", false, false, false, false, nil)
		must(t, err)
		_, _, err = ch.Get("unacked", false)
		must(t, err)
		const all = "queue 'consumed' in vhost '/' has 0 messages and 1 consumers; queue 'full' in vhost '/' has 2 messages and 0 consumers; " +
			"queue 'unacked' in vhost '/' has 1 messages"
		a.refuses(codes.FailedPrecondition, all, &applyRequest{Owner: "shop", Prune: true, DryRun: true}, "queue new")
		a.refuses(codes.FailedPrecondition, all, byOwner("shop"), "queue new")
		a.fill("idle", 1) // a refused prune leaves no queue paused
		a.apply(forcedBy("shop"), "queue new")
		a.owned("new=shop")
	})
}

// A delay queue is renamed. It is empty between its messages, and has no consumer.
func TestOwnerPrunesNoMessageOnItsWay(t *testing.T) {
	applies(t, 3, func(t *testing.T, a applying) {
		file := func(name string) []string {
			return []string{"fanout in", "queue out", "bind in " + name,
				"queue " + name + ` {"x-message-ttl":0,"x-dead-letter-exchange":"","x-dead-letter-routing-key":"out"}`}
		}
		a.apply(byOwner("shop"), file("delay-0")...)
		a.EachLink(a.Cluster, func(from, to *testcluster.Node) { a.Slow(from, to, 5*time.Millisecond) })
		stop := a.publishAlways("in", "", time.Millisecond)
		pruned := 0
		for i := range 10 {
			plan, err := a.try(byOwner("shop"), file(fmt.Sprint("delay-", i+1))...)
			if status.Code(err) != codes.FailedPrecondition { // it has met a message
				must(t, err)
				pruned += int(plan.GetDeletes())
			}
		}
		a.holds(stop(), "out")
		if pruned == 0 {
			t.Error("no queue was pruned")
		}
	})
}

func TestClusterFinishesAnInterruptedPrune(t *testing.T) {
	applies(t, 3, func(t *testing.T, a applying) {
		const quorum = ` {"x-queue-type":"quorum"}`
		a.apply(byOwner("shop"), "queue idle"+quorum, "queue reached"+quorum, "bind amq.fanout idle", "bind amq.fanout reached")
		var interrupted sync.WaitGroup
		interrupted.Go(func() { _, _ = a.try(byOwner("shop"), "queue new"+quorum, "bind amq.fanout new") })
		survivor := a.Nodes[1].Broker()
		for survivor.State().Queue("/", "new") == nil {
			time.Sleep(time.Millisecond)
		}
		a.fill("reached", 1)
		a.Nodes[0].Kill()
		interrupted.Wait()
		testwait.Within(t, time.Minute, "the end of the prune", func() bool { return len(survivor.State().PruneNotes()) == 0 })
		if s := survivor.State(); s.Queue("/", "idle") != nil || s.Queue("/", "reached") == nil || s.NumBindings() != 1 {
			t.Errorf("%d queues and %d bindings are left, want reached and new", s.NumQueues(), s.NumBindings())
		}
	})
}

func TestOwnerPrunesNothingByMistake(t *testing.T) {
	applies(t, 1, func(t *testing.T, a applying) {
		a.apply(byOwner("shop"), "fanout dead", "fanout unrouted")
		a.apply(byOwner("billing"), `queue bills {"x-dead-letter-exchange":"dead"}`, `direct in {"alternate-exchange":"unrouted"}`)
		a.refuses(codes.InvalidArgument, "queue 'bills' in vhost '/' passes messages on", byOwner("shop"), "fanout unrouted")
		a.refuses(codes.InvalidArgument, "exchange 'in' in vhost '/' passes messages on", byOwner("shop"), "fanout dead")
		_, err := a.Nodes[0].Admin().ApplyDefinitions(t.Context(), &applyRequest{Owner: "billing", Prune: true, Vhost: "/",
			Files: []*adminv1.DefinitionFile{{Name: "f.yaml", Content: []byte("exchanges: [{name: in, type: fanout}]\nqueus: [{name: bills}]")}}})
		wantCode(t, err, codes.InvalidArgument, "queus")
		a.apply(forcedBy("shop"))
	})
}

// Each node leads one of the queues, and pauses that first.
func TestPrunesOfTheSameQueues(t *testing.T) {
	applies(t, 2, func(t *testing.T, a applying) {
		var prunes sync.WaitGroup
		for i, n := range a.Nodes {
			_, err := n.Admin().ApplyDefinitions(t.Context(), &applyRequest{Vhost: "/",
				Files: topologyFile(fmt.Sprintf(`queue q%d {"x-queue-leader-locator":"client-local"}`, i))})
			must(t, err)
		}
		a.EachLink(a.Cluster, func(from, to *testcluster.Node) { a.Slow(from, to, 5*time.Millisecond) })
		for _, n := range a.Nodes {
			prunes.Go(func() {
				if _, err := n.Admin().ApplyDefinitions(t.Context(), &applyRequest{Vhost: "/", Prune: true, Files: topologyFile()}); err != nil {
					t.Errorf("through %s: %v", n.Name, err)
				}
			})
		}
		prunes.Wait()
		a.owned()
	})
}

func TestOwnerPrunesNoVHostOfOthers(t *testing.T) {
	applies(t, 1, func(t *testing.T, a applying) {
		apply := func(owner, file string) error {
			_, err := a.Nodes[0].Admin().ApplyDefinitions(t.Context(), &applyRequest{Owner: owner, Prune: true,
				Files: []*adminv1.DefinitionFile{{Name: "f.yaml", Content: []byte(file)}}})
			return err
		}
		must(t, apply("shop", "vhosts: [{name: v}]\nusers: [{name: u, password: secret, tags: []}]"))
		must(t, apply("billing", "vhosts: [{name: v}]\nqueues: [{vhost: v, name: bills}]"))
		if err := apply("shop", "vhosts: []"); err == nil || !strings.Contains(err.Error(), `queue bills, which belongs to "billing"`) {
			t.Errorf("got %v", err)
		}
		must(t, apply("billing", "vhosts: []"))
		must(t, apply("shop", "vhosts: []"))
		if s := a.state(); s.VHost("v") != nil || s.User("u") != nil || s.VHost("/") == nil || s.User("guest") == nil {
			t.Errorf("left: %s", a.export())
		}
	})
}

func TestOwnersEndTheWayBack(t *testing.T) {
	appliesAfter(t, meta.Release07, 1, func(t *testing.T, a applying) {
		hold := func(on bool) { must(t, a.Nodes[0].Broker().Admin().HoldUpgrade(t.Context(), on)) }
		plan := a.apply(&applyRequest{Owner: "shop", DryRun: true}, "queue a", "queue b")
		if w := plan.GetEffects().GetWarnings(); len(w) != 1 || !strings.Contains(w[0], "downgrade to 0.7.0") || plan.GetStepwise() != "" {
			t.Errorf("the dry run: %v", plan)
		}
		hold(true)
		a.refuses(codes.FailedPrecondition, "on hold", &applyRequest{Owner: "shop", DryRun: true}, "queue a")
		a.refuses(codes.FailedPrecondition, "on hold", byOwner("shop"), "queue a", "queue b")
		hold(false)
		a.apply(byOwner("shop"), "queue a", "queue b")
		a.owned("a=shop", "b=shop")
	})
}
