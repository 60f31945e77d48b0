package node_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// expectWarnings wants one warning of the doctor for each pattern. It leaves out the checks of the
// machine that runs the test.
func expectWarnings(t *testing.T, n *testcluster.Node, patterns ...string) {
	t.Helper()
	var got []string
	for _, f := range orPanic(n.Admin().Diagnose(t.Context(), &adminv1.DiagnoseRequest{MinSeverity: adminv1.Severity_SEVERITY_WARNING})).GetFindings() {
		if !slices.Contains([]string{"file_descriptors", "disk", "memory", "default_user"}, f.GetCheck()) {
			got = append(got, strings.Join([]string{f.GetCheck(), f.GetFinding(), f.GetEvidence(), f.GetRemedy()}, ": "))
		}
	}
	if !slices.EqualFunc(got, patterns, func(s, p string) bool { return regexp.MustCompile(p).MatchString(s) }) {
		t.Fatalf("the doctor warns of\n%s\nwant %q", strings.Join(got, "\n"), patterns)
	}
}

// handleEach consumes until the channel ends. The deliveries are numbered from 1.
func (c *channel) handleEach(queue, tag string, prefetch int, handle func(amqp.Delivery)) {
	c.must(c.Qos(prefetch, 0, false))
	deliveries := orPanic(c.Consume(queue, tag, false, false, false, false, nil))
	go func() {
		for d := range deliveries {
			handle(d)
		}
	}()
}

func ackEvery(n uint64) func(amqp.Delivery) {
	return func(d amqp.Delivery) {
		if d.DeliveryTag%n == 0 {
			_ = d.Ack(true)
		}
	}
}

// TestDoctorComparesConsumers runs a healthy cluster with a retry queue, batches, a long job and
// RPC. Then one consumer hangs, on another node than its queue and its peer.
func TestDoctorComparesConsumers(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		ch := c.channel(t, 0)
		for _, name := range []string{"batches", "pairs", "jobs", "rpc", "work"} {
			ch.declare(name, nil)
		}
		ch.declare("retry", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"})
		for range 1000 {
			ch.must(ch.Publish("", "retry", false, false, amqp.Publishing{Expiration: "3600000"}))
		}
		c.channel(t, 1).handleEach("batches", "batch", 500, ackEvery(280))
		c.channel(t, 1).handleEach("pairs", "early", 500, ackEvery(100))
		c.channel(t, 2).handleEach("pairs", "late", 500, ackEvery(180))
		c.channel(t, 1).handleEach("jobs", "short", 1, ackEvery(1))
		c.channel(t, 2).handleEach("jobs", "long", 1, func(amqp.Delivery) {})
		c.channel(t, 1).handleEach("work", "well", 10, ackEvery(1))
		server, caller := c.channel(t, 1), c.channel(t, 2)
		server.handleEach("rpc", "server", 1, func(d amqp.Delivery) {
			_, _ = server.Publish("", d.ReplyTo, false, false, amqp.Publishing{}), d.Ack(false)
		})
		replies := orPanic(caller.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil))
		round := func() {
			for _, name := range []string{"batches", "pairs", "work"} {
				ch.send("", name, nil, make([]string, 20)...)
			}
			ch.send("", "jobs", nil, "a", "b")
			caller.must(caller.Publish("", "rpc", false, false, amqp.Publishing{ReplyTo: "amq.rabbitmq.reply-to"}))
			take(t, replies, 1)
			time.Sleep(5 * time.Second)
		}
		for range 26 {
			round()
			expectWarnings(t, c.Nodes[0])
		}
		hung := c.channel(t, 2)
		hung.handleEach("work", "stuck", 500, func(amqp.Delivery) {})
		for range 14 {
			round()
		}
		expectWarnings(t, c.Nodes[0], "^hung_consumers: consumer 'stuck' of queue 'work'.*restart it")
		hung.must(hung.Close())
		round()
		expectWarnings(t, c.Nodes[0])
	})
}

func TestFindingsEndWithTheirCauses(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		n := c.Nodes[0]
		dial := func() *amqp.Connection { return orPanic(c.DialAMQP(n.URL())) }
		for range 3 {
			expectWarnings(t, n)
			n.Kill()
			noError(t, n.Start())
		}
		expectWarnings(t, n, "^crashes: .* 3 restarts")
		noError(t, n.Stop())
		noError(t, n.Start())
		expectWarnings(t, n)

		conn := dial()
		defer conn.Close()
		for range 10 {
			_, _ = orPanic(conn.Channel()).QueueDeclarePassive("absent", true, false, false, false, nil)
		}
		expectWarnings(t, n)
		for range 10 {
			_, _, _ = orPanic(conn.Channel()).Get("odrers", true)
		}
		var leaked []*amqp.Connection
		for range 200 {
			leaked = append(leaked, dial())
			orPanic(leaked[0].Channel())
		}
		time.Sleep(20 * time.Second)
		expectWarnings(t, n, "^failing_clients: .*'guest'.*10 errors.*odrers", "^leaked_channels: .*200 channels", "^leaked_connections: .*201 connections")
		for _, one := range leaked {
			noError(t, one.Close())
			time.Sleep(time.Second / 3)
		}
		expectWarnings(t, n, "^connection_churn")
		time.Sleep(30 * time.Second)
		expectWarnings(t, n)

		ch := newChannel(t, conn)
		ch.declare("orders", amqp.Table{"x-dead-letter-exchange": "amq.fanout"})
		ch.declare("failed", nil)
		ch.bind("failed", "", "amq.fanout")
		ch.send("", "failed", nil, "letter")
		found := fmt.Sprint(orPanic(n.Admin().Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"queues_without_consumers"}})))
		if !strings.Contains(found, "redrive") || strings.Contains(found, "delete") {
			t.Errorf("the advice for a dead-letter queue is %s", found)
		}
	})
}
