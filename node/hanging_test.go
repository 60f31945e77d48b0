package node_test

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestStopBesideHangingNodes stops the leader of a quorum queue while the other nodes answer
// nothing and a message waits for them. It ends before its time is up, confirms nothing more, and
// what it has confirmed before is there afterwards.
func TestStopBesideHangingNodes(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		ch := q.channel(t, 0)
		ch.send("", "q", nil, "a", "b")
		for _, n := range q.Nodes {
			q.Isolate(n)
		}
		unsure, err := ch.PublishWithDeferredConfirm("", "q", false, false, amqp.Publishing{Body: []byte("unsure")})
		ch.must(err)
		testwait.Returned(t, "the node to stop", func() { q.stop(0) })
		testwait.Closed(t, "the publisher to learn of it", unsure.Done())
		if unsure.Acked() {
			t.Error("a message was confirmed that no other node has")
		}
		q.resetLinks(0)
		q.resetLinks(1)
		q.Heal()
		q.start(0)
		q.wait("all are level again", 0, "0 1 2")
		if got := fmt.Sprint(bodies(take(t, q.channel(t, 0).consume("q", "c"), 2))); got != "[a b]" {
			t.Errorf("messages %s, want [a b]", got)
		}
	})
}
