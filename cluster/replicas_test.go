package cluster

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// quorumSpec is a declare of a quorum queue with more arguments.
func quorumSpec(name string, args ...any) QueueSpec {
	return QueueSpec{Name: name, Durable: true, Arguments: table(append([]any{"x-queue-type", "quorum"}, args...)...)}
}

func (n *testNode) queue(name string) *meta.Queue {
	n.t.Helper()
	q := n.State().Queue("/", name)
	if q == nil {
		n.t.Fatalf("there is no queue %q", name)
	}
	return q
}

func TestDeclareQuorumQueue(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	info, err := a.DeclareQueue(quorumSpec("q", "x-max-priority", 5, "x-max-in-memory-length", 3, "x-overflow", "reject-publish-dlx"))
	must(t, err)
	if info != (QueueInfo{Name: "q"}) {
		t.Errorf("declare-ok %+v", info)
	}
	q := n.queue("q")
	if g := n.State().ReplicaGroup(q.Group); q.Type != "quorum" || q.Leader != "" || !q.Durable || fmt.Sprint(g) != "&{1 [n1] n1 3 [n1] false}" {
		t.Errorf("queue %+v in group %v", q, g)
	}
	if !strings.Contains(n.logs.String(), "arguments=[x-max-in-memory-length]") {
		t.Errorf("nothing about the argument without a meaning:\n%s", n.logs)
	}
	for _, size := range []struct {
		args []any
		want int
	}{
		{nil, 3},
		{[]any{"x-quorum-initial-group-size", 5}, 5},
		{[]any{"x-quorum-initial-group-size", 1}, 1},
		{[]any{"x-quorum-initial-group-size", 1000}, MaxGroupSize},
		{[]any{"x-quorum-target-group-size", 5}, 5},
		{[]any{"x-quorum-target-group-size", 2}, 3},
	} {
		name := fmt.Sprint("s", size.args)
		_, err := a.DeclareQueue(quorumSpec(name, size.args...))
		must(t, err)
		if g := n.State().ReplicaGroup(n.queue(name).Group); g.Size != size.want {
			t.Errorf("%v: size %d, want %d", size.args, g.Size, size.want)
		}
	}
	if got := len(collect(n.State().ReplicaGroups())); got != 4 {
		t.Errorf("%d groups for four sizes", got)
	}
	_, err = n.Admin().PutPolicy(t.Context(), meta.Policy{VHost: "/", Name: "size", Pattern: "^p", ApplyTo: "quorum_queues", Definition: []byte(`{"target-group-size":5}`)})
	must(t, err)
	_, err = a.DeclareQueue(quorumSpec("p"))
	must(t, err)
	if g := n.State().ReplicaGroup(n.queue("p").Group); g.Size != 5 {
		t.Errorf("size %d by the policy, want 5", g.Size)
	}
	n.restart()
	if q := n.queue("q"); q.Group != 1 || n.State().QueuesInGroup(1) != 3 {
		t.Errorf("after a restart: %+v, %d queues in the group", q, n.State().QueuesInGroup(1))
	}
}

// collect returns what a sequence yields.
func collect[T any](all func(func(T) bool)) (list []T) {
	for v := range all {
		list = append(list, v)
	}
	return list
}

func TestRedeclareQuorumQueue(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	_, err := a.DeclareQueue(quorumSpec("q", "x-delivery-limit", 3))
	must(t, err)
	inequivalent := func(arg, received, current string) string {
		return fmt.Sprintf("PRECONDITION_FAILED - inequivalent arg '%s' for queue 'q' in vhost '/': received %s but current is %s", arg, received, current)
	}
	for _, c := range []struct {
		name string
		s    QueueSpec
		text string
	}{
		{"the same", quorumSpec("q", "x-delivery-limit", 3), ""},
		{"unknown argument", quorumSpec("q", "x-delivery-limit", 3, "foo", 1), ""},
		{"passive", QueueSpec{Name: "q", Passive: true}, ""},
		{"no type", QueueSpec{Name: "q", Durable: true, Arguments: table("x-delivery-limit", 3)}, ""},
		{"classic for an operator", QueueSpec{Name: "q", Durable: true, Classic: true, Arguments: table("x-delivery-limit", 3)},
			inequivalent("x-queue-type", "'classic'", "'quorum'")},
		{"classic", QueueSpec{Name: "q", Durable: true, Arguments: table("x-queue-type", "classic", "x-delivery-limit", 3)},
			inequivalent("x-queue-type", "'classic'", "'quorum'")},
		{"transient", QueueSpec{Name: "q"}, inequivalent("durable", "'false'", "'true'")},
		{"other limit", quorumSpec("q", "x-delivery-limit", 4), inequivalent("x-delivery-limit", "'4'", "'3'")},
		{"size", quorumSpec("q", "x-delivery-limit", 3, "x-quorum-initial-group-size", 5),
			inequivalent("x-quorum-initial-group-size", "the value '5' of type 'signedint'", "none")},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := a.DeclareQueue(c.s)
			want(t, err, c.text)
		})
	}
}

// TestDefaultQueueType: a default type is that of those who name none, and could have named it.
func TestDefaultQueueType(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	_, err := a.DeclareQueue(QueueSpec{Name: "before", Durable: true})
	must(t, err)
	vhost := *n.State().VHost("/")
	vhost.DefaultQueueType = "quorum"
	_, err = n.Admin().PutVHost(t.Context(), vhost)
	must(t, err)
	for _, c := range []struct {
		s    QueueSpec
		want string
	}{
		{QueueSpec{Name: "durable", Durable: true}, "quorum"},
		{QueueSpec{Name: "arguments", Durable: true, Arguments: table("x-message-ttl", 5)}, "quorum"},
		{QueueSpec{Name: "classic", Durable: true, Arguments: table("x-queue-type", "classic")}, "classic"},
		{QueueSpec{Name: "operator", Durable: true, Classic: true}, "classic"},
		{QueueSpec{Name: "transient"}, "classic"},
		{QueueSpec{Name: "auto-delete", Durable: true, AutoDelete: true}, "classic"},
		{QueueSpec{Name: "exclusive", Durable: true, Exclusive: true}, "classic"},
		{QueueSpec{Durable: true}, "classic"},
	} {
		for range 2 { // the second declare finds what the first has made
			info, err := a.DeclareQueue(c.s)
			if err != nil || n.queue(info.Name).Type != c.want {
				t.Errorf("%+v: type %s, %v, want %s", c.s, n.queue(info.Name).Type, err, c.want)
			}
		}
	}
	_, err = a.DeclareQueue(quorumSpec("durable"))
	must(t, err)
	_, err = a.DeclareQueue(QueueSpec{Name: "before", Durable: true})
	must(t, err)
	_, err = a.DeclareQueue(quorumSpec("before"))
	want(t, err, "PRECONDITION_FAILED - inequivalent arg 'x-queue-type' for queue 'before' in vhost '/': received 'quorum' but current is 'classic'")
	if _, err := n.Admin().PutVHost(t.Context(), meta.VHost{Name: "v", DefaultQueueType: "lazy"}); err == nil ||
		err.Error() != `vhost: default_queue_type: got "lazy", want classic, quorum or stream` {
		t.Errorf("default type lazy: %v", err)
	}
}

// TestQuorumInMixedCluster: a node that does not know quorum queues would stop at the first.
func TestQuorumInMixedCluster(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	_, err := n.Meta().Propose(t.Context(), meta.PutNode{Node: meta.Node{Name: "n2", DisplayName: "old", CommandVersion: 4}})
	must(t, err)
	_, err = a.DeclareQueue(quorumSpec("q"))
	want(t, err, "PRECONDITION_FAILED - queue type 'quorum' of queue 'q' in vhost '/' is not available yet: command is too new: it needs version 5, "+
		`and node "old" has version 4: upgrade or remove that node first`)
	_, err = n.Meta().Propose(t.Context(), meta.PutNode{Node: meta.Node{Name: "n2", DisplayName: "old", CommandVersion: 5}})
	must(t, err)
	_, err = a.DeclareQueue(quorumSpec("q"))
	must(t, err)
}

// TestLeaderlessQueue has a queue of which the only member cannot be reached. Declares go on,
// everything else says what is missing.
func TestLeaderlessQueue(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.callTimeout = 100 * time.Millisecond
	n.restart()
	a := n.connect()
	for _, c := range []meta.Command{
		meta.PutNode{Node: meta.Node{Name: "n2", DisplayName: "away", CommandVersion: meta.CommandVersion}}, meta.StartNode{Node: "n2"},
		meta.DeclareReplicaGroup{Members: []string{"n2"}, Preferred: "n2", Size: 1},
		meta.DeclareQueue{Queue: meta.Queue{VHost: "/", Name: "q", Type: meta.TypeQuorum, Durable: true, Group: 1,
			Arguments: table("x-queue-type", "quorum").Encode()}},
	} {
		_, err := n.Meta().Propose(t.Context(), c)
		must(t, err)
	}
	must(t, a.BindQueue(BindingSpec{Source: "amq.fanout", Destination: "q"}))
	const text = "INTERNAL_ERROR - quorum queue 'q' in vhost '/' has no leader at the moment; members that cannot be reached: away"
	var calls sync.WaitGroup
	for _, s := range []QueueSpec{quorumSpec("q"), {Name: "q", Passive: true}} {
		calls.Go(func() {
			if info, err := a.DeclareQueue(s); err != nil || info != (QueueInfo{Name: "q"}) {
				t.Errorf("declare: %+v, %v", info, err)
			}
		})
	}
	calls.Go(func() {
		_, err := a.PurgeQueue("q")
		want(t, err, text)
	})
	calls.Go(func() {
		_, err := a.DeleteQueue("q", false, true)
		want(t, err, text)
	})
	calls.Wait()
	if _, err := a.DeleteQueue("q", false, false); err != nil || n.State().Queue("/", "q") != nil {
		t.Errorf("deletion: %v", err)
	}
}
