//go:build e2e

package e2e

import (
	"slices"
	"strconv"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

// TestQuorumOrderSurvivesKill kills the leader of a queue with two priorities that has messages at
// the back, and others that a client holds. Every message arrives once, in the expected order.
func TestQuorumOrderSurvivesKill(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	for _, m := range g.nodes {
		m.set("queue.quorum_requeue", "back")
		m.set("queue.quorum_priorities", "two")
	}
	g.start()
	g.nodes[0].led("q", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": -1})
	dying, others := g.leaderOfGroups()
	ch := others[0].channel()
	testmust.Succeed(t, ch.Tx()) // a commit returns when the replicas have the publishes and requeues

	const cycles, requeued, held = 40, 30, 6
	for n := range 3 * cycles { // the first third is normal
		m := amqp.Publishing{Body: []byte(strconv.Itoa(n))}
		if n >= cycles {
			m.Priority = 5
		}
		testmust.Succeed(t, ch.Publish("", "q", false, false, m))
	}
	testmust.Succeed(t, ch.TxCommit())
	var order []string
	for n := range cycles {
		order = append(order, strconv.Itoa(cycles+2*n), strconv.Itoa(cycles+2*n+1), strconv.Itoa(n))
	}
	for i, want := range order[:requeued+held] {
		d, _, err := ch.Get("q", false)
		if err != nil || string(d.Body) != want {
			t.Fatalf("delivery %d is %q, error %v, want %s", i, d.Body, err, want)
		}
		if i < requeued {
			testmust.Succeed(t, d.Reject(true))
		}
	}
	testmust.Succeed(t, ch.TxCommit())

	dying.kill()
	testmust.Succeed(t, ch.Nack(0, true, true))
	testmust.Succeed(t, ch.TxCommit())
	want := slices.Concat(order[requeued+held:], order[:requeued+held])
	if got := others[1].takeAll("q"); !slices.Equal(got, want) {
		t.Errorf("after the kill:\n got %v\nwant %v", got, want)
	}
}
