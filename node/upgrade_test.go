package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// upgraded runs a test on a cluster that has come from an earlier release, with RabbitMQ's policies.
func upgraded(t *testing.T, from meta.Release, nodes int, test func(*three, *testing.T)) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		test(&three{testcluster.Start(t, nodes, testcluster.UpgradedFrom(t, from), func(c *config.Config) {
			c.Queue.StrictPolicies, c.Cluster.AutoBalance, c.Node.Zone = true, true, c.Node.Name
		}), t}, t)
	})
}

func (c *three) upgradePlan() *adminv1.PlanUpgradeResponse {
	return orPanic(c.Nodes[0].Admin().PlanUpgrade(c.t.Context(), &adminv1.PlanUpgradeRequest{}))
}

func (c *three) effectsOf(change string) []*adminv1.UpgradeEffect {
	return slices.DeleteFunc(c.upgradePlan().GetEffects(), func(e *adminv1.UpgradeEffect) bool { return e.GetChange() != change })
}

// planNames fails unless the plan names exactly these objects for a change.
func (c *three) planNames(change string, want ...string) {
	c.t.Helper()
	var got []string
	for _, e := range c.effectsOf(change) {
		got = append(got, e.GetName())
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("for %s the plan names %q, want %q", change, got, want)
	}
}

func (c *three) failsWith(err error, want string) {
	c.t.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		c.t.Fatalf("got %v, want a refusal with %q", err, want)
	}
}

// fillUnderTwoPolicies fills a queue of which strict policies would keep only 10 messages.
func (c *three) fillUnderTwoPolicies(ch *channel) {
	for i, definition := range []string{`{"delivery-limit": 50}`, `{"queue-version": 2, "max-length": 10}`} {
		c.commit(meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: fmt.Sprint("p", i), Pattern: "orders", Priority: int32(i), Definition: []byte(definition)}})
	}
	ch.declare("orders", amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": 1})
	ch.send("", "orders", nil, make([]string, 30)...)
}

func TestFinishDiscardsOnlyByForce(t *testing.T) {
	upgraded(t, meta.Release03, 3, func(c *three, t *testing.T) {
		c.fillUnderTwoPolicies(c.channel(t, 2))
		c.stop(2)
		c.failsWith(c.Nodes[0].FinishUpgrade(false), "cannot be counted")
		c.start(2)
		c.AwaitLinks()
		conn := c.dial(t, 0)
		if n := ready(conn, "orders"); n != 30 {
			t.Fatalf("%d of 30 messages before the upgrade is finished", n)
		}
		const want = "delivery-limit: 50 -> 20, max-length: none -> 10, policy: p0 -> p1"
		if e := c.effectsOf("strict-policies"); len(e) != 1 || e[0].GetName() != "orders" || e[0].GetDiscards() != 20 || e[0].GetEffect() != want {
			t.Errorf("effects %v, want 20 discards by %q", e, want)
		}
		c.planNames("placement", "node.zone", "cluster.auto_balance")
		c.planNames("tls-depth")
		c.failsWith(c.Nodes[0].FinishUpgrade(false), "up to 20 messages")
		findings := func() int {
			return len(orPanic(c.Nodes[0].Admin().Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"upgrade"}})).GetFindings())
		}
		before := findings()
		for _, force := range []bool{true, false} { // it can be repeated
			if err := c.Nodes[1].FinishUpgrade(force); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		p := c.upgradePlan()
		if n := ready(conn, "orders"); n != 10 || len(p.GetChanges()) > 0 || !strings.HasPrefix(p.GetStatus().GetClosedBy(), "upgrade finish") {
			t.Errorf("afterwards %d messages, want 10; plan %v", n, p)
		}
		if before != 1 || findings() != 0 {
			t.Errorf("doctor had %d findings, and has %d; want 1 and 0", before, findings())
		}
	})
}

func TestBrokerLeavesTheWayBackOpen(t *testing.T) {
	testwait.Long(t)
	for _, from := range []meta.Release{meta.Release03, meta.Release04, meta.Release05, meta.Release07} {
		t.Run(from.String(), func(t *testing.T) {
			upgraded(t, from, 2, func(c *three, t *testing.T) {
				ch, admin := c.channel(t, 1), c.Nodes[0].Admin()
				for name, kind := range map[string]string{"a": "quorum", "b": "quorum", "c": "classic"} {
					ch.declare(name, amqp.Table{"x-queue-type": kind})
					ch.bind(name, "", "amq.fanout")
				}
				ch.send("amq.fanout", "", nil, strings.Repeat("x", 200_000))
				orPanic(admin.MoveQueue(t.Context(), &adminv1.MoveQueueRequest{Vhost: "/", Name: "c", Node: "n1"}))
				orPanic(admin.PutVHost(t.Context(), &adminv1.PutVHostRequest{Vhost: &adminv1.VHost{Name: "v"}}))
				orPanic(admin.DeleteVHost(t.Context(), &adminv1.DeleteVHostRequest{Name: "v"}))
				time.Sleep(150 * time.Second)
				if s := c.upgradePlan().GetStatus(); s.GetWayBack() != from.String() || s.GetBehaviour() != from.String() || s.GetClosedBy() != "" {
					t.Errorf("status %v", s)
				}
				if records := c.node(0).Broker().State().RecordGroup() != nil; records != (from >= meta.Release04) {
					t.Errorf("records are kept: %v", records)
				}
			})
		})
	}
}

func TestFeatureClosesTheWayBackUnlessHeld(t *testing.T) {
	upgraded(t, meta.Release03, 1, func(c *three, t *testing.T) {
		c.fillUnderTwoPolicies(c.channel(t, 0))
		admin, pause := c.Nodes[0].Admin(), &adminv1.PauseQueueRequest{Vhost: "/", Name: "orders"}
		orPanic(admin.HoldUpgrade(t.Context(), &adminv1.HoldUpgradeRequest{}))
		_, err := admin.PauseQueue(t.Context(), pause)
		c.failsWith(err, "on hold")
		c.channel(t, 0).declare("known", amqp.Table{"x-queue-type": "stream"})
		orPanic(admin.HoldUpgrade(t.Context(), &adminv1.HoldUpgradeRequest{Off: true}))
		orPanic(admin.PauseQueue(t.Context(), pause))
		c.stop(0)
		c.start(0)
		n, p := ready(c.dial(t, 0), "orders"), c.upgradePlan()
		if s := p.GetStatus(); n != 30 || s.GetWayBack() != "0.5.0" || s.GetBehaviour() != "0.3.0" ||
			!strings.HasPrefix(s.GetClosedBy(), `the pause of a queue by "local administrator"`) {
			t.Errorf("%d of 30 messages, and status %v", n, s)
		}
		if slices.ContainsFunc(p.GetChanges(), func(c *adminv1.UpgradeChange) bool { return c.GetNewFormat() && c.GetRelease() <= "0.5.0" }) {
			t.Errorf("formats still wait: %v", p.GetChanges())
		}
		orPanic(admin.FinishUpgrade(t.Context(), &adminv1.FinishUpgradeRequest{Force: true}))
		_, err = admin.HoldUpgrade(t.Context(), &adminv1.HoldUpgradeRequest{})
		c.failsWith(err, "closed by upgrade finish")
	})
}

func TestFinishWaitsForAllNodesAndEndsTheHold(t *testing.T) {
	upgraded(t, meta.Release04, 1, func(c *three, t *testing.T) {
		orPanic(c.Nodes[0].Admin().HoldUpgrade(t.Context(), &adminv1.HoldUpgradeRequest{}))
		c.commit(meta.PutNode{Node: meta.Node{Name: "old", DisplayName: "old", CommandVersion: uint32(meta.Release04)}})
		c.failsWith(c.Nodes[0].FinishUpgrade(true), `"old"`)
		held := c.node(0).Broker().State().Held()
		c.commit(meta.RemoveNode{Node: "old"})
		if err := c.Nodes[0].FinishUpgrade(false); err != nil || !held || c.node(0).Broker().State().Held() {
			t.Errorf("finish: %v; held before: %v, and after: %v", err, held, c.node(0).Broker().State().Held())
		}
	})
}

func TestShovelKeepsItsBacklogUntilFinish(t *testing.T) {
	upgraded(t, meta.Release03, 1, func(c *three, t *testing.T) {
		ch := c.channel(t, 0)
		ch.declare("backlog", nil)
		ch.send("", "backlog", nil, make([]string, 20)...)
		orPanic(c.Nodes[0].Admin().PutParameter(t.Context(), &adminv1.PutParameterRequest{Parameter: &adminv1.Parameter{Vhost: "/", Component: "shovel",
			Name: "s", Value: `{"src-uri": "amqp://", "src-exchange": "amq.fanout", "src-exchange-queue": "backlog", "dest-uri": "amqp://", "dest-exchange": "amq.direct"}`}}))
		time.Sleep(5 * time.Second)
		c.failsWith(c.Nodes[0].FinishUpgrade(false), "up to 20 messages")
		ch.must(c.Nodes[0].FinishUpgrade(true))
		time.Sleep(time.Minute)
		if l := orPanic(c.Nodes[0].Admin().ListLinks(t.Context(), &adminv1.ListLinksRequest{})).GetLinks()[0]; l.GetDropped() != 20 {
			t.Errorf("want 20 dropped: %v", l)
		}
	})
}

// Each probe reports whether a client sees the new behaviour.
func TestChangesWaitForFinish(t *testing.T) {
	testwait.Long(t)
	upgraded(t, meta.Release03, 3, func(c *three, t *testing.T) {
		conn := c.dial(t, 0)
		ch := newChannel(t, conn)
		ch.declare("events", nil)
		ch.bind("events", "policy.set", "amq.rabbitmq.event")
		ch.declare("mqtt-subscription-jobs", nil)
		c.channel(t, 2).declare("far", nil)
		events := ch.consume("events", "")
		probes := []struct {
			change string
			isNew  func() bool
		}{
			{"event-headers", func() bool {
				c.commit(meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: "p", Pattern: "jobs", Operator: true, Definition: []byte(`{"delivery-limit": 0}`)}})
				_, table := take(t, events, 1)[0].Headers["definition"].(amqp.Table)
				return table
			}},
			{"session-policies", func() bool {
				ch.send("", "mqtt-subscription-jobs", nil, "m")
				d, _, err := ch.Get("mqtt-subscription-jobs", false)
				ch.must(err)
				ch.must(d.Reject(true))
				time.Sleep(time.Second)
				return orPanic(ch.QueuePurge("mqtt-subscription-jobs", false)) == 0
			}},
			{"mqtt-store-limit", func() bool {
				_, limit := c.node(0).Broker().MQTT().Memory()
				return limit > 0
			}},
			{"queue-wait", func() bool {
				c.Nodes[2].Kill()
				defer c.start(2)
				began := time.Now()
				_, err := orPanic(conn.Channel()).QueueDeclarePassive("far", true, false, false, false, nil)
				c.failsWith(err, "404")
				return time.Since(began) >= time.Minute
			}},
		}
		for _, finished := range []bool{false, true} {
			if finished {
				ch.must(c.Nodes[0].FinishUpgrade(false))
			}
			for _, p := range probes {
				if p.isNew() != finished {
					t.Errorf("%s is %v, though the upgrade is finished: %v", p.change, !finished, finished)
				}
			}
		}
	})
}

func TestClosedByNamesTheClient(t *testing.T) {
	upgraded(t, meta.Release04, 2, func(c *three, t *testing.T) {
		c.channel(t, 1).exchange("selectors", "x-jms-topic", nil)
		if got := c.upgradePlan().GetStatus().GetClosedBy(); !strings.Contains(got, `by "guest"`) {
			t.Errorf("closed by %q, want the user guest", got)
		}
	})
}

// restartAfter restarts the only node as if it had last run a release.
func (c *three) restartAfter(r meta.Release) {
	n := *c.node(0).Broker().State().Node(c.id(0))
	n.CommandVersion = uint32(r)
	c.commit(meta.PutNode{Node: n})
	c.stop(0)
	c.start(0)
}

// shovelBy sets a shovel with its own logins, from the queue with the name of its author.
func (c *three) shovelBy(author string) {
	c.channel(c.t, 0).declare(author, nil)
	for _, user := range []string{author, "app"} {
		orPanic(c.Nodes[0].Admin().PutUser(c.t.Context(), &adminv1.PutUserRequest{Name: user, Tags: []string{"policymaker"},
			Secret: &adminv1.Secret{Secret: &adminv1.Secret_Password{Password: "secret"}}}))
		c.commit(meta.SetPermission{Permission: meta.Permission{User: user, VHost: "/", Configure: ".*", Write: ".*", Read: ".*"}})
	}
	const uri = "amqp://app:secret@/%2F"
	orPanic(c.node(0).Broker().Admin().PutParameter(cluster.WithAuthor(c.t.Context(), meta.Author{Name: author}), meta.Parameter{VHost: "/", Component: "shovel",
		Name: author, Value: fmt.Appendf(nil, `{"src-uri": %q, "src-queue": %q, "dest-uri": %[1]q, "dest-queue": "away", "reconnect-delay": 0}`, uri, author)}))
}

// shovels reports whether the shovel of shovelBy takes a message.
func (c *three) shovels(author string) bool {
	time.Sleep(10 * time.Second)
	ch := c.channel(c.t, 0)
	ch.send("", author, nil, "order")
	time.Sleep(time.Second)
	return orPanic(ch.QueuePurge(author, false)) == 0
}

// nacksAreFree reports whether a message outlasts more delayed nacks than the default limit allows.
func (c *three) nacksAreFree() bool {
	ch := c.channel(c.t, 0)
	ch.declare("retries", amqp.Table{"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": 10, "x-delayed-retry-max": 10})
	ch.send("", "retries", nil, "m")
	for range 21 {
		d, _, err := ch.Get("retries", false)
		ch.must(err)
		ch.must(d.Nack(false, true))
		time.Sleep(300 * time.Millisecond)
	}
	return orPanic(ch.QueuePurge("retries", false)) == 1
}

func TestUpgradeStartsNoStoppedLink(t *testing.T) {
	upgraded(t, meta.Release04, 1, func(c *three, t *testing.T) {
		c.shovelBy("gone")
		c.shovelBy("staying")
		c.commit(meta.DeleteUser{Name: "gone"})
		if c.shovels("gone") || !c.shovels("staying") {
			t.Error("before the finish, only the shovel with an author must run")
		}
		c.planNames("link-authors", "gone")
		testmust.Succeed(t, c.Nodes[0].FinishUpgrade(false))
		c.commit(meta.DeleteUser{Name: "staying"})
		if !c.shovels("staying") {
			t.Error("after the finish, a shovel still stops with its author")
		}
		c.restartAfter(meta.NewestRelease)
		if c.shovels("gone") {
			t.Error("the finish has started a stopped shovel")
		}
	})
}

func TestDelayedNacksCountUntilFinish(t *testing.T) {
	upgraded(t, meta.Release04, 1, func(c *three, t *testing.T) {
		before := c.nacksAreFree()
		c.planNames("delayed-nacks", "retries")
		testmust.Succeed(t, c.Nodes[0].FinishUpgrade(false))
		if after := c.nacksAreFree(); before || !after {
			t.Errorf("nacks are free before the finish: %v, and after it: %v", before, after)
		}
	})
}

// 0.5.0 makes two changes whatever the behaviour is, and only 0.4.0 stops such a link.
func TestClusterKeepsWhatItsLastReleaseDid(t *testing.T) {
	testwait.Long(t)
	upgraded(t, meta.Release03, 1, func(c *three, t *testing.T) {
		c.shovelBy("gone")
		c.commit(meta.DeleteUser{Name: "gone"})
		for _, step := range []struct {
			last        meta.Release
			link, nacks bool
		}{
			{meta.Release03, true, false},
			{meta.Release04, false, false},
			{meta.Release05, true, true},
			{meta.NewestRelease, true, true},
			{meta.Release04, false, false},
			{meta.NewestRelease, false, false},
		} {
			c.restartAfter(step.last)
			if link, nacks := c.shovels("gone"), c.nacksAreFree(); link != step.link || nacks != step.nacks {
				t.Errorf("the link runs: %v, nacks are free: %v; want %+v", link, nacks, step)
			}
		}
		if got := c.node(0).Broker().State().OldestReader(); got != meta.Release04 {
			t.Errorf("the way back leads only to %s", got)
		}
	})
}
