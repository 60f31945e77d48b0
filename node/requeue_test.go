package node_test

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// TestRequeueAcrossLeaders uses quorum queues by way of other nodes and loses their leader.
// Delivery counts, places at the back and a pending change of the active consumer carry over.
func TestRequeueAcrossLeaders(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t, func(c *config.Config) { c.Queue.QuorumRequeue = config.RequeueBack })
		leader, ch := q.channel(t, 0), q.channel(t, 1)
		leader.declare("work", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": -1})
		leader.declare("single", amqp.Table{"x-queue-type": "quorum", "x-single-active-consumer": true})
		ch.send("", "work", nil, "poison", "b", "c")

		worker, err := q.dial(t, 2).Channel()
		ch.must(err)
		ch.must(worker.Tx()) // a commit returns when the log has the settlement
		expect := func(want string, requeue bool) {
			t.Helper()
			d, _, err := worker.Get("work", false)
			if got := fmt.Sprintf("%s %v", d.Body, d.Headers["x-delivery-count"]); err != nil || got != want {
				t.Fatalf("got %q, error %v, want %q", got, err, want)
			}
			ch.must(d.Nack(false, requeue))
			ch.must(worker.TxCommit())
		}
		expect("poison <nil>", true)
		expect("b <nil>", false)

		ch.send("", "single", nil, "held")
		low, err := ch.Consume("single", "low", false, false, false, false, nil)
		ch.must(err)
		held := take(t, low, 1)[0]
		high, err := q.channel(t, 2).Consume("single", "high", true, false, false, false, amqp.Table{"x-priority": 3})
		ch.must(err)

		q.stop(0)
		expect("c <nil>", false)
		for n := 1; n <= 20; n++ {
			expect(fmt.Sprint("poison ", n), true)
		}
		for _, n := range q.nodes()[1:] {
			doctor := adminv1.NewDiagnosticServiceClient(n.Admin().As(guestOf(n), "test"))
			r, err := doctor.Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"looping_messages"}})
			if f := r.GetFindings(); len(f) != 1 || f[0].GetObject() != "work" || !strings.HasSuffix(f[0].GetEvidence(), `"work" was requeued 21 times`) {
				t.Errorf("doctor found %v, error %v, want the message that loops", f, err)
			}
		}

		q.channel(t, 2).send("", "single", nil, "next") // the consumer of that node is attached by then
		if n := ready(q.dial(t, 1), "single"); n != 1 {
			t.Errorf("%d messages wait while the outranked consumer holds one, want 1", n)
		}
		ch.must(held.Ack(false))
		if got := take(t, high, 1)[0].Body; string(got) != "next" {
			t.Errorf("the higher consumer got %q, want next", got)
		}
	})
}
