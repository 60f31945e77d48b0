package cluster

import (
	"fmt"
	"testing"

	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestQueueTypeByPolicy has policies make a classic queue a quorum queue, and that a classic one
// again, with its messages and its consumer.
func TestQueueTypeByPolicy(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	for _, s := range []QueueSpec{{Name: "q", Durable: true}, {Name: "gone", Durable: true, AutoDelete: true}} {
		_, err := a.DeclareQueue(s)
		must(t, err)
	}
	h, err := a.QueueForRead("q")
	must(t, err)
	publish(t, h, 3)
	for _, kind := range []string{"quorum", "classic", "quorum"} {
		must(t, n.putPolicy(meta.Policy{VHost: "/", Name: "type", ApplyTo: "queues", Definition: fmt.Appendf(nil, `{"queue-type":%q}`, kind)}))
		testwait.Until(t, "the queue to be a "+kind+" queue", func() bool { return n.queue("q").Type == kind })
		testwait.Until(t, "its engine to have them", func() bool { // which nobody has asked for anything
			e := n.engines.get(n.queue("q").ID)
			return e != nil && e.queue.Counters().Ready == 3
		})
		for _, declared := range []QueueSpec{{Name: "q", Durable: true}, quorumSpec("q")} {
			info, err := a.DeclareQueue(declared)
			must(t, err)
			if info.Messages != 3 {
				t.Errorf("%d messages in the %s queue, want 3", info.Messages, kind)
			}
		}
	}
	if got := n.queue("gone").Type; got != "classic" {
		t.Errorf("an auto-delete queue has become a %s queue", got)
	}
	n.restart()
	if got := n.queue("q").Type; got != "quorum" {
		t.Errorf("a %s queue after a restart", got)
	}
}

// TestPoliciesThatDisagree keeps a queue as it is whose policies would convert it for ever.
func TestPoliciesThatDisagree(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	classic := &meta.Queue{VHost: "/", Name: "q", Type: "classic", Durable: true}
	for _, step := range []struct{ kind, applyTo, want string }{
		{"quorum", "classic_queues", "quorum"},
		{"classic", "quorum_queues", "classic"},
	} {
		must(t, n.putPolicy(meta.Policy{VHost: "/", Name: step.kind, Pattern: "^q$", ApplyTo: step.applyTo,
			Definition: fmt.Appendf(nil, `{"queue-type":%q}`, step.kind)}))
		if got := TypeByPolicy(n.Policies("/"), classic); got != step.want {
			t.Errorf("with a policy that wants %s to be %s it becomes %s, want %s", step.applyTo, step.kind, got, step.want)
		}
	}
}

// TestSealedQueueOpensAgain restarts a node that was about to make a quorum queue a classic one.
func TestSealedQueueOpensAgain(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	_, err := n.connect().DeclareQueue(quorumSpec("q"))
	must(t, err)
	h, err := n.connect().QueueForRead("q")
	must(t, err)
	publish(t, h, 3)
	q := n.queue("q")
	testwait.Until(t, "the group to be led", func() bool { return n.leaders.Replicas().LeaderLog(q.Group) != nil })
	must(t, groups.Seal(n.leaders.Replicas().LeaderLog(q.Group), q.ID))
	n.restart()
	testwait.Until(t, "the queue to be open", func() bool {
		info, err := n.connect().DeclareQueue(quorumSpec("q"))
		must(t, err)
		return info.Messages == 3
	})
}

// TestArgumentsOfType: what says of which type a queue was declared does not contradict what it is.
func TestArgumentsOfType(t *testing.T) {
	declared := table("x-queue-type", "quorum", "x-quorum-initial-group-size", 5, "x-max-length", 9, "x-own", "kept")
	for kind, want := range map[string]string{
		"quorum":  fmt.Sprint(declared),
		"classic": fmt.Sprint(table("x-max-length", 9, "x-own", "kept", "x-queue-type", "classic")),
	} {
		if got := fmt.Sprint(ArgumentsOfType(kind, declared)); got != want {
			t.Errorf("%s: %s, want %s", kind, got, want)
		}
	}
}
