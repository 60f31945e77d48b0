package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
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
		if e := c.upgradePlan().GetEffects(); len(e) != 1 || e[0].GetName() != "orders" || e[0].GetDiscards() != 20 || e[0].GetEffect() != want {
			t.Errorf("effects %v, want 20 discards by %q", e, want)
		}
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
	for _, from := range []meta.Release{meta.Release03, meta.Release04} {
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
				if s := c.upgradePlan().GetStatus(); s.GetWayBack() != from.String() || s.GetBehaviour() != from.String() {
					t.Errorf("status %v", s)
				}
				if records := c.node(0).Broker().State().RecordGroup() != nil; records != (from == meta.Release04) {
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
		if s := p.GetStatus(); n != 30 || s.GetWayBack() != "" || s.GetBehaviour() != "0.3.0" || !strings.HasPrefix(s.GetClosedBy(), "the pause of a queue") {
			t.Errorf("%d of 30 messages, and status %v", n, s)
		}
		if slices.ContainsFunc(p.GetChanges(), (*adminv1.UpgradeChange).GetNewFormat) {
			t.Errorf("formats still wait: %v", p.GetChanges())
		}
		_, err = admin.HoldUpgrade(t.Context(), &adminv1.HoldUpgradeRequest{})
		c.failsWith(err, "closed by the pause")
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
				_, limit := c.node(0).Broker().MQTTMemory()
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
