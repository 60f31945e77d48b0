//go:build e2e

package e2e

import (
	"slices"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestClusterGlobalPrefetch has a busy worker consume two queues of another node with a global
// prefetch of 1. basic.get finds all that the worker has not got, and a higher limit takes effect.
func TestClusterGlobalPrefetch(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 2)
	home, worker := g.nodes[0], g.nodes[1].channel()
	if err := worker.Qos(1, 0, true); err != nil {
		t.Fatal(err)
	}
	var got *collected
	for i, name := range []string{"first", "second"} {
		home.led(name, nil)
		got = collect(t, worker, name, name, false, nil)
		home.publishAll(name, 5)
		testwait.Until(t, "the worker is busy", func() bool { return i > 0 || got.count() > 0 })
		if bodies := home.takeAll(name); len(bodies) != 4+i {
			t.Errorf("basic.get finds %v in %s, want %d messages", bodies, name, 4+i)
		}
	}
	home.publishAll("second", 5)
	if err := worker.Qos(4, 0, true); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "three more deliveries", func() bool { return got.count() == 3 })
}

// TestClusterHeldLetters kills the leader of a quorum queue whose dead letters have no target yet.
func TestClusterHeldLetters(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 3)
	g.nodes[0].led("source", amqp.Table{"x-queue-type": "quorum", "x-overflow": "reject-publish",
		"x-dead-letter-strategy": "at-least-once", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "target"})
	leader, others := g.leaderOfGroups()
	m := others[0]
	m.publishAll("source", 3)
	ch := m.channel()
	err := ch.Tx()
	for i := 0; i < 2 && err == nil; i++ {
		_, _, err = ch.Get("source", false)
	}
	for tag := uint64(2); tag > 0 && err == nil; tag-- {
		if err = ch.Reject(tag, false); err == nil {
			err = ch.TxCommit()
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	leader.kill()
	if got := m.takeAll("source"); !slices.Equal(got, []string{"2"}) {
		t.Fatalf("the source delivers %v, want only message 2", got)
	}
	m.led("target", nil)
	letters := collect(t, m.channel(), "target", "", true, nil)
	testwait.Until(t, "the dead letters", func() bool { return letters.count() >= 2 })
	if got := letters.bodies(); !slices.Equal(got, []string{"1", "0"}) {
		t.Errorf("the target has %v, want 1 and 0", got)
	}
}
