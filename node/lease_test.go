package node_test

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// worker consumes with a prefetch of 1.
func (c *channel) worker(queue string, args amqp.Table) <-chan amqp.Delivery {
	c.must(c.Qos(1, 0, false))
	return orPanic(c.Consume(queue, "worker", false, false, false, false, args))
}

var unleased = amqp.Table{"x-ack-lease": 0}

func takeJob(t *testing.T, from <-chan amqp.Delivery, body string) amqp.Delivery {
	t.Helper()
	d := take(t, from, 1)[0]
	if string(d.Body) != body {
		t.Fatalf("got %q, want %q", d.Body, body)
	}
	return d
}

func (c *three) leaseAll(t *testing.T) {
	orPanic(c.node(1).Broker().Admin().PutPolicy(t.Context(), meta.Policy{VHost: "/", Name: "leases", Pattern: ".*", ApplyTo: "all",
		Definition: []byte(`{"ack-lease":20}`)}))
}

func TestLeases(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"classic", "quorum"} {
		for node := range 2 {
			run := func(name string, args amqp.Table, f func(c *three, t *testing.T, ch *channel, q string)) {
				onThree(t, fmt.Sprint(name, " ", kind, node), func(c *three, t *testing.T) {
					maps.Copy(args, amqp.Table{"x-queue-type": kind, "x-ack-lease": 20, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": t.Name() + ".dead"})
					c.channel(t, 0).declare(t.Name(), args)
					f(c, t, c.channel(t, node), t.Name())
				})
			}
			run("group", amqp.Table{"x-group-by": "routing-key", "x-delayed-retry-type": "failed", "x-delayed-retry-min": 20}, func(c *three, t *testing.T, ch *channel, q string) {
				ch.send("", q, nil, "1", "2")
				stuck, other := ch.worker(q, amqp.Table{"x-priority": 1}), c.channel(t, 2)
				lost := takeJob(t, stuck, "1")
				jobs := other.worker(q, unleased)
				d := takeJob(t, jobs, "1")
				if !d.Redelivered || d.Headers["x-delivery-count"] != int64(1) {
					t.Errorf("redelivered: %v, headers %v, want one failed delivery", d.Redelivered, d.Headers)
				}
				ch.must(d.Ack(false))
				ch.must(takeJob(t, jobs, "2").Ack(false))
				ch.must(other.Cancel("worker", false))
				ch.send("", q, nil, "3")
				ch.must(lost.Nack(false, true))
				takeJob(t, stuck, "3")
			})
			run("get and limit", amqp.Table{"x-delivery-limit": 1}, func(c *three, t *testing.T, ch *channel, q string) {
				ch.declare(q+".dead", nil)
				ch.send("", q, nil, "poison")
				for range 2 {
					testwait.Until(t, "ready", func() bool {
						_, ok, err := ch.Get(q, false)
						ch.must(err)
						return ok
					})
				}
				if d := takeJob(t, ch.worker(q+".dead", nil), "poison"); d.Headers["x-first-death-reason"] != "delivery_limit" {
					t.Errorf("headers %v, want a death by the delivery limit", d.Headers)
				}
				ch.must(ch.Ack(2, true))
				ch.must(ch.ExchangeDeclarePassive("amq.lease", "direct", true, false, false, false, nil))
			})
		}
	}
}

func TestInvalidLeases(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		c.channel(t, 0).declare("log", amqp.Table{"x-queue-type": "stream"})
		for value, want := range map[any]string{-1: "an integer from 0 to", "1s": "an integer from 0 to", 1: "0, because streams"} {
			ch := c.channel(t, 0)
			ch.must(ch.Qos(1, 0, false))
			if _, err := ch.Consume("log", "", false, false, false, false, amqp.Table{"x-ack-lease": value}); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("lease %v: error %v, want %q", value, err, want)
			}
		}
	})
}

func TestLeaseExtensionPassesAQuota(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		ch := c.channel(t, 0)
		ch.declare("q", amqp.Table{"x-ack-lease": 600_000})
		ch.send("", "q", nil, "job")
		d := takeJob(t, ch.worker("q", nil), "job")
		ch.must(c.node(0).Broker().Admin().SetVHostLimits(t.Context(), "/", cluster.Limits{cluster.MaxPublishRate: 0}))
		testwait.Until(t, "the quota blocks", func() bool { return errors.Is(c.publishAsOperator(t, "none"), frontend.ErrBlocked) })
		returns := ch.NotifyReturn(make(chan amqp.Return, 1))
		confirm := orPanic(ch.PublishWithDeferredConfirm("amq.lease", fmt.Sprint(d.DeliveryTag), true, false, amqp.Publishing{}))
		if testwait.Closed(t, "the confirm", confirm.Done()); !confirm.Acked() || len(returns) > 0 {
			t.Error("the extension is refused")
		}
	})
}

// TestLeaseAcrossLeaders holds a message through a failover, and then ends its lease by a policy.
func TestLeaseAcrossLeaders(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		ch, n := q.channel(t, 1), q.node(1)
		awaitFinding := func(check, queue string) {
			t.Helper()
			testwait.Until(t, check, func() bool {
				r, _ := adminv1.NewDiagnosticServiceClient(n.Admin().As(guestOf(n), "test")).Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{check}})
				for _, f := range r.GetFindings() {
					if f.GetObject() == queue && strings.Contains(f.GetRemedy(), "leases.md") {
						return true
					}
				}
				return false
			})
		}
		ch.declare("slow", amqp.Table{"x-consumer-timeout": 1})
		q.channel(t, 2).worker("slow", nil)
		ch.send("", "slow", nil, "job")
		awaitFinding("consumer_timeouts", "slow")

		ch.send("", "q", nil, "job")
		stuck := ch.worker("q", nil)
		lost := takeJob(t, stuck, "job")
		jobs := q.channel(t, 2).worker("q", unleased)
		q.stop(0)
		ch.send("amq.lease", "1", nil, "")
		q.leaseAll(t)
		takeJob(t, jobs, "job")
		awaitFinding("expired_leases", "q")
		q.awaitPage(t, "/api/consumers", `"ack_lease":20,"expired_leases":1`)
		q.awaitPage(t, "/metrics", "brokerd_leases_expired_total 1")
		q.awaitPage(t, "/metrics", "brokerd_leases_extended_total 1")
		ch.must(lost.Ack(false))
		ch.send("", "q", nil, "next")
		takeJob(t, stuck, "next")
	})
}

func TestShovelsHaveNoLease(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		c.leaseAll(t)
		c.channel(t, 1).declare("from", nil)
		remote := "amqp://guest:guest@" + c.node(1).Addrs()[0]
		sources := []string{`"amqp://", "src-queue": "from"`, `"` + remote + `", "src-queue": "from"`,
			`"` + remote + `", "src-protocol": "amqp10", "src-address": "/queues/from"`}
		for i, source := range sources {
			r := orPanic(http.NewRequest("PUT", fmt.Sprint("http://", c.node(1).HTTPAddr(), "/api/parameters/shovel/%2F/", i),
				strings.NewReader(`{"value": {"dest-uri": "amqp://", "dest-queue": "to", "src-uri": `+source+`}}`)))
			r.SetBasicAuth("guest", "guest")
			resp := orPanic(c.HTTPClient().Do(r))
			if resp.Body.Close(); resp.StatusCode != http.StatusCreated {
				t.Fatalf("shovel from %s: %s", source, resp.Status)
			}
		}
		testwait.Until(t, "all consume without a lease", func() bool {
			count := 0
			for _, n := range c.nodes() {
				for _, k := range n.Server().ConsumerStatuses(func(frontend.Connection) bool { return true }) {
					if k.Lease == 0 {
						count++
					}
				}
			}
			return count == len(sources)
		})
	})
}
