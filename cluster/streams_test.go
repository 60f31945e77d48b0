package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func createStream(t *testing.T, a *Access, name string, args ...any) Stream {
	t.Helper()
	if created, err := a.CreateStream(name, table(args...)); !created || err != nil {
		t.Fatalf("stream %s: created %v, %v", name, created, err)
	}
	s, err := a.FindStream(name)
	must(t, err)
	return s
}

// extent returns the first and the next offset of a stream.
func (n *testNode) extent(name string) [2]uint64 {
	n.t.Helper()
	a, err := n.CallStream(n.State().Queue("/", name), stream.Request{})
	must(n.t, err)
	return [2]uint64{a.Stats.First, a.Stats.Next}
}

func TestCreateAndDeleteStream(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	_, err := a.DeclareQueue(QueueSpec{Name: "q", Durable: true, Arguments: table(argQueueType, typeQuorum)})
	must(t, err)
	s := createStream(t, a, "s", "x-max-age", "1h")
	if q := n.State().Queue("/", "q"); q.Group == s.Def.Group || a.IsQuorum(s.ID()) || !a.IsStream(s.ID()) || a.IsStream(q.ID) {
		t.Errorf("stream %+v is not kept apart from quorum queue %+v", s.Def, q)
	}
	const refused = "PRECONDITION_FAILED - "
	for _, c := range []struct{ name, age, want string }{
		{"s", "1h", ""},
		{"s", "2h", refused + "inequivalent arg 'x-max-age' for queue 's' in vhost '/': received '2h' but current is '1h'"},
		{"q", "1h", refused + "inequivalent arg 'x-queue-type' for queue 'q' in vhost '/': received 'stream' but current is 'quorum'"},
		{"new", "1d", refused + "invalid arg 'x-max-age' for queue 'new' in vhost '/': invalid_max_age"},
		{"amq.s", "1h", refused + "the name of queue 'amq.s' in vhost '/' has the reserved prefix 'amq.'"},
		{"", "1h", refused + `queue: name: got "", want 1 to 255 bytes without line breaks`},
	} {
		created, err := a.CreateStream(c.name, table("x-max-age", c.age))
		if want(t, err, c.want); created {
			t.Errorf("%q was created", c.name)
		}
	}
	want(t, a.DeleteStream("q"), "NOT_FOUND - queue 'q' in vhost '/' is a quorum queue, not a stream")
	want(t, a.ConvertQueue(t.Context(), "s", typeClassic),
		refused+"queue 's' in vhost '/' cannot be converted to type 'classic', only classic queues to type 'quorum', and back")

	publish(t, s, 3)
	n.restart()
	a = n.connect()
	s, err = a.OpenStream("s", auth.Read)
	must(t, err)
	r := new(receiver)
	must(t, s.Consume(&queue.Consumer{NoAck: true, Receiver: r, Stream: queue.Reading{}.At(1)}))
	testwait.Until(t, "two messages", func() bool { r.mu.Lock(); defer r.mu.Unlock(); return r.got == 2 })
	var notices atomic.Int32
	s.AfterDrop(func() { notices.Add(1) })
	s.AfterDrop(func() { t.Error("a stopped notice was given") })()
	must(t, a.DeleteStream("s"))
	testwait.Until(t, "the reader's end", func() bool { r.mu.Lock(); defer r.mu.Unlock(); return r.cancelled })
	s.AfterDrop(func() { notices.Add(1) })
	testwait.Until(t, "both notices", func() bool { return notices.Load() == 2 })
	want(t, a.DeleteStream("s"), "NOT_FOUND - no queue 's' in vhost '/'")
	if createStream(t, a, "s"); n.extent("s") != [2]uint64{} {
		t.Errorf("a new stream of the same name has the offsets %v", n.extent("s"))
	}
}

func TestStreamPolicies(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	put := func(name, definition string, operator bool) {
		n.propose(meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: name, Pattern: "^" + name, ApplyTo: "streams",
			Operator: operator, Definition: []byte(definition)}})
	}
	for _, name := range []string{"aged", "small", "kept"} {
		s := createStream(t, a, name, "x-max-age", "1Y")
		publish(t, s, 2)
		publish(t, s, 1)
	}
	put("kept", `{"queue-type":"classic","max-length":1}`, false)
	put("aged", `{"max-age":"1s"}`, false)
	put("small", `{"max-length-bytes":0}`, true)
	testwait.Until(t, "retention", func() bool { return n.extent("aged") == [2]uint64{3, 3} && n.extent("small") == [2]uint64{2, 3} })
	if stats, _ := n.QueueStats(n.State().Queue("/", "kept").ID); stats.Ready != 3 {
		t.Errorf("keys of queues have changed a stream: %+v", stats)
	}

	put("sized", `{"initial-cluster-size":5}`, false)
	for size, s := range map[int]Stream{
		DefaultGroupSize: createStream(t, a, "usual"),
		5:                createStream(t, a, "sized"),
		MaxGroupSize:     createStream(t, a, "sized by argument", "x-initial-cluster-size", 100),
	} {
		if g := n.State().ReplicaGroup(s.Def.Group); g.Size != size || !g.Streams {
			t.Errorf("%s is in %+v, want a group of streams of size %d", s.Def.Name, g, size)
		}
	}

	_, err := n.Admin().PutVHost(t.Context(), meta.VHost{Name: "/", DefaultQueueType: typeStream})
	must(t, err)
	for kind, durable := range map[string]bool{typeStream: true, typeClassic: false} {
		for range 2 {
			_, err := a.DeclareQueue(QueueSpec{Name: kind, Durable: durable})
			must(t, err)
		}
		if got := n.State().Queue("/", kind).Type; got != kind {
			t.Errorf("by default a queue has the type %s, want %s", got, kind)
		}
	}
}

func TestStreamsWaitForUpgrade(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	n.propose(meta.PutNode{Node: meta.Node{Name: "n2", DisplayName: "old", CommandVersion: 11}})
	_, plain := a.CreateStream("s", nil)
	_, super := a.CreateSuperStream("x", []Partition{{"x-0", "0"}}, nil)
	_, byDefault := n.Admin().PutVHost(t.Context(), meta.VHost{Name: "v", DefaultQueueType: typeStream})
	for _, err := range []error{plain, super, byDefault} {
		if err == nil || !strings.Contains(err.Error(), `node "old" has version 11`) {
			t.Errorf("got %v, want a refusal that names the node", err)
		}
	}
	if n.State().Exchange("/", "x") != nil {
		t.Error("the exchange of the refused super stream is left")
	}
}

// The metadata itself keeps streams and quorum queues apart, whatever a node proposes.
func TestGroupsHoldOneKind(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	s := createStream(t, a, "s").Def
	other, err := a.replicaGroup(placement{leader: node, size: DefaultGroupSize})
	must(t, err)
	for _, c := range []meta.Command{
		meta.DeclareQueue{Queue: meta.Queue{VHost: "/", Name: "q", Type: typeStream, Group: other}},
		meta.DeclareQueue{Queue: meta.Queue{VHost: "/", Name: "q", Type: typeQuorum, Group: s.Group}},
		meta.RegroupQueue{ID: s.ID, From: s.Group, To: other},
		meta.ReturnQueue{ID: s.ID, Group: s.Group, To: node, ToRun: n.cluster.Run().Incarnation},
	} {
		if _, err := a.propose(c); !errors.Is(err, meta.ErrInvalidArgument) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestSuperStream(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	var partitions []Partition
	for i := 11; i >= 0; i-- {
		partitions = append(partitions, Partition{fmt.Sprint("x-", i), fmt.Sprint(i)})
	}
	for i, name := range []string{"x", "x", "y"} {
		if created, err := a.CreateSuperStream(name, partitions, nil); created != (i == 0) || err != nil {
			t.Fatalf("call %d: created %v, %v", i, created, err)
		}
	}
	_, err := a.CreateSuperStream("y", []Partition{{"y-0", "0"}, {"y-0", "1"}}, nil)
	want(t, err, "PRECONDITION_FAILED - queue 'y-0' in vhost '/' is listed twice as a partition")
	_, err = a.Partitions("y")
	want(t, err, "NOT_FOUND - no exchange 'y' in vhost '/'")

	_, err = a.DeclareQueue(QueueSpec{Name: "q"})
	must(t, err)
	createStream(t, a, "added")
	must(t, a.BindQueue(BindingSpec{Source: "x", Destination: "q", RoutingKey: "7"}))
	must(t, a.BindQueue(BindingSpec{Source: "x", Destination: "added", RoutingKey: "a"}))
	if got, err := a.Partitions("x"); !slices.Equal(got, append(partitions, Partition{"added", "a"})) {
		t.Errorf("partitions %v, %v", got, err)
	}
	for key, streams := range map[string][]string{"7": {"x-7"}, "none": nil} {
		if got, err := a.RouteToStreams("x", key); !slices.Equal(got, streams) || err != nil {
			t.Errorf("key %s leads to %v, %v", key, got, err)
		}
	}

	n.propose(meta.PutUser{User: meta.User{Name: "u"}})
	n.propose(meta.SetPermission{Permission: meta.Permission{User: "u", VHost: "/", Configure: "^x", Write: "^$", Read: "^x"}})
	u := n.connectAs("u")
	want(t, u.DeleteSuperStream("x"), "ACCESS_REFUSED - configure access to queue 'added' in vhost '/' refused for user 'u'")
	_, err = u.OpenStream("x-11", auth.Read)
	must(t, err)
	_, err = u.OpenStream("x-11", auth.Write)
	want(t, err, "ACCESS_REFUSED - write access to queue 'x-11' in vhost '/' refused for user 'u'")

	must(t, a.DeleteSuperStream("x"))
	if s := n.State(); s.NumQueues() != 1 || s.Exchange("/", "x") != nil {
		t.Errorf("%d queues are left, want only the classic one, and no exchange", s.NumQueues())
	}
}

// electing is a stream whose leader answers the third call.
type electing struct {
	queue.Handle
	calls int
}

func (e *electing) Status() (queue.Status, error) {
	if e.calls++; e.calls < 3 {
		return queue.Status{}, queue.ErrUnavailable
	}
	return queue.Status{}, nil
}

func TestNewStreamAwaitsElection(t *testing.T) {
	t.Parallel()
	for possible, want := range map[bool]int{true: 3, false: 0} {
		var h electing
		if awaitElection(&h, func() bool { return possible }); h.calls != want {
			t.Errorf("with a majority: %v; got %d calls, want %d", possible, h.calls, want)
		}
	}
}
