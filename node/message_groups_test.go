package node_test

import (
	"strconv"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestMessageGroupsAcrossLeaders holds a group on one node while the queue loses its leader.
func TestMessageGroupsAcrossLeaders(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t, func(*config.Config) {})
		q.channel(t, 0).declare("work", amqp.Table{"x-queue-type": "quorum", "x-group-by": "header:customer"})
		ch, other := q.channel(t, 1), q.channel(t, 2)
		ch.send("", "work", amqp.Table{"customer": "ada"}, "ada 1", "ada 2")
		ch.must(ch.Qos(1, 0, false))
		first, err := ch.Consume("work", "first", false, false, false, false, nil)
		ch.must(err)
		held := take(t, first, 1)[0]
		second, err := other.Consume("work", "second", false, false, false, false, nil)
		ch.must(err)
		expect := func(want string) {
			t.Helper()
			d := take(t, second, 1)[0]
			if string(d.Body) != want {
				t.Fatalf("got %q, want %q", d.Body, want)
			}
			ch.must(d.Ack(false))
		}

		q.stop(0)
		ch.send("", "work", amqp.Table{"customer": "bob"}, "bob 1")
		expect("bob 1")
		for _, n := range q.nodes()[1:] {
			r, err := adminv1.NewQueueServiceClient(n.Admin().As(guestOf(n), "test")).GetMessageGroups(t.Context(),
				&adminv1.GetMessageGroupsRequest{Vhost: "/", Name: "work", Count: 1})
			if g := r.GetLargest(); len(g) != 1 || g[0].GetKey() != "ada" || g[0].GetConsumerTag() != "first" || g[0].GetMessagesReady() != 1 {
				t.Errorf("groups %v, error %v, want ada with the first consumer", r, err)
			}
		}
		ch.must(ch.Cancel("first", false))
		ch.must(held.Reject(true))
		expect("ada 1")
		expect("ada 2")
	})
}

func TestDoctorOnMessageGroups(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t, func(c *config.Config) { c.Queue.ResidentBytes = 1 << 20 })
		ch, n := q.channel(t, 0), q.node(1)
		found := func(check string) (objects string) {
			r, err := adminv1.NewDiagnosticServiceClient(n.Admin().As(guestOf(n), "test")).Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{check}})
			ch.must(err)
			for _, f := range r.GetFindings() {
				objects += f.GetObject()
			}
			return objects
		}
		for x, single := range map[string]bool{"ordered": true, "spread": false} {
			ch.must(ch.ExchangeDeclare(x, "x-consistent-hash", true, false, false, false, nil))
			for _, name := range []string{x + "1", x + "2"} {
				ch.declare(name, amqp.Table{"x-single-active-consumer": single})
				ch.must(ch.QueueBind(name, "1", x, false, nil))
			}
		}
		testwait.Until(t, "the finding for the exchange", func() bool { return found("hashed_queues") == "ordered" })

		ch.declare("hoarded", amqp.Table{"x-group-by": "correlation-id"})
		hoarder, err := q.dial(t, 0).Channel()
		ch.must(err)
		_, err = hoarder.Consume("hoarded", "", false, false, false, false, nil)
		ch.must(err)
		for i := range 10_000 {
			ch.must(hoarder.Publish("", "hoarded", false, false, amqp.Publishing{CorrelationId: strconv.Itoa(i)}))
		}
		testwait.Until(t, "the finding for the queue", func() bool { return found("blocked_groups") == "hoarded" })
	})
}
