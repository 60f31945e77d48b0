package events

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// rig is a Publisher whose tasks run when the test says so.
type rig struct {
	*Publisher
	t       *testing.T
	routes  *routing.Builder
	bound   fakeQueue
	tasks   []func()
	closing bool
	leads   bool
	log     strings.Builder
}

// fakeQueue keeps what is published to it.
type fakeQueue struct {
	queue.Handle
	records []block.Record
	t       *testing.T
}

func (q *fakeQueue) Publish(p *queue.Publication) {
	var r block.Record
	if _, err := block.Parse(p.Block.Records, p.Block.Tail, &r); err != nil {
		q.t.Error(err)
	}
	q.records = append(q.records, r)
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, routes: routing.NewBuilder(), leads: true}
	r.bound.t = t
	r.Publisher = New(Options{
		OldHeaders:       func() bool { return false },
		LikeRabbitMQ:     func() bool { return false },
		Nodes:            func() (running, down []string) { return []string{"a"}, []string{"b"} },
		Locate:           func(q *meta.Queue) (string, []string) { return q.Leader, nil },
		DefaultQueueType: func(string) string { return "" },
		Routes:           func() *routing.Snapshot { return r.routes.Commit() },
		LeadsMetadata:    func() bool { return r.leads },
		Spawn: func(task func()) bool {
			if !r.closing {
				r.tasks = append(r.tasks, task)
			}
			return !r.closing
		},
		QueueType: func(kind string) string { return "rabbit_" + kind + "_queue" },
		Limits: func(p *meta.Parameter) (string, map[string]int64, bool) {
			return p.Name, map[string]int64{"max-queues": 2, "max-connections": 1}, strings.HasSuffix(p.Component, "-limits")
		},
		Logger: slog.New(slog.NewTextHandler(&r.log, nil)),
	})
	r.routes.PutVHost(&meta.VHost{Name: "/"})
	must(t, r.routes.PutExchange(&meta.Exchange{VHost: "/", Name: Exchange, Type: "topic"}))
	must(t, r.routes.PutQueue(&meta.Queue{VHost: "/", Name: "q", ID: 1}, &r.bound))
	return r
}

var must = testmust.Succeed

// bind binds the queue to the event exchange.
func (r *rig) bind(key string) {
	r.t.Helper()
	must(r.t, r.routes.PutBinding(meta.Binding{VHost: "/", Source: Exchange, Destination: "q", RoutingKey: key}))
	r.RoutesChanged()
}

// run runs what was spawned.
func (r *rig) run() {
	for _, task := range r.tasks {
		task()
	}
	r.tasks = nil
}

// keys returns the routing keys of what the queue has got since the last call.
func (r *rig) keys() string {
	r.run()
	var keys []string
	for _, m := range r.bound.records {
		keys = append(keys, string(m.RoutingKey))
	}
	r.bound.records = nil
	return strings.Join(keys, " ")
}

func created(e meta.Entity) []meta.Change { return []meta.Change{{After: e, Actor: "op"}} }

func TestNothingWithoutListeners(t *testing.T) {
	r := newRig(t)
	c := &Connection{ID: 7, User: "u"}
	r.StateChanged(nil, nil, created(&meta.VHost{Name: "v"}))
	r.ConnectionCreated(c, func() wire.Table { t.Error("details without a listener"); return nil })
	r.Report(c, "channel.created", nil)
	r.Authenticated("u", nil, nil)
	if r.Listening() || len(r.tasks) > 0 {
		t.Errorf("listening: %t, %d tasks", r.Listening(), len(r.tasks))
	}
	r.bind("#")
	r.ConnectionClosed(c)
	if got := r.keys(); got != "" {
		t.Errorf("%s of a connection that was not announced", got)
	}
}

func TestPublish(t *testing.T) {
	r := newRig(t)
	r.bind("queue.*")
	r.StateChanged(nil, nil, created(&meta.Queue{VHost: "/", Name: "new", Type: "classic"}))
	r.StateChanged(nil, nil, created(&meta.VHost{Name: "not bound"}))
	r.run()
	if len(r.bound.records) != 1 {
		t.Fatalf("%d messages, want 1", len(r.bound.records))
	}
	m := r.bound.records[0]
	p, err := wire.ParseProperties(m.Properties)
	must(t, err)
	for name, want := range map[string]string{"name": "new", "type": "rabbit_classic_queue", "user_who_performed_action": "op"} {
		if v, _ := p.Headers.Get(name); v.Str != want {
			t.Errorf("header %s is %q, want %q", name, v.Str, want)
		}
	}
	if string(m.RoutingKey) != "queue.created" || m.Flags != block.Persistent || p.DeliveryMode != 2 || p.Timestamp == 0 {
		t.Errorf("not an event: %+v %+v", m, p)
	}
}

// Only the node that leads the metadata publishes its changes; every node publishes what its
// clients do.
func TestFollower(t *testing.T) {
	r := newRig(t)
	r.bind("#")
	r.leads = false
	r.StateChanged(nil, nil, created(&meta.VHost{Name: "v"}))
	r.Authenticated("u", errors.New("wrong"), nil)
	if got, want := r.keys(), "user.authentication.failure"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestConnections(t *testing.T) {
	r := newRig(t)
	sub := r.Subscribe(10)
	defer sub.Close()
	c := &Connection{ID: 7, Node: "n", VHost: "/", User: "u"}
	r.Report(c, "channel.created", nil)
	r.ConnectionCreated(c, func() wire.Table { return wire.Table{textField("name", "a -> b")} })
	r.Report(c, "channel.closed", nil)
	r.ConnectionClosed(c)
	r.run()
	for _, want := range []struct{ event, field, name string }{
		{"channel.created", "connection", "7"}, {"connection.created", "name", "a -> b"},
		{"channel.closed", "connection", "a -> b"}, {"connection.closed", "name", "a -> b"},
	} {
		e := <-sub.Events()
		if v, _ := e.Details.Get(want.field); e.Name != want.event || v.Str != want.name {
			t.Errorf("%s of %q, want %s of %q", e.Name, v.Str, want.event, want.name)
		}
	}
}

func TestLaggingSubscription(t *testing.T) {
	r := newRig(t)
	sub := r.Subscribe(0)
	r.Authenticated("first", nil, nil)
	r.Authenticated("second", nil, nil)
	r.run()
	select {
	case <-sub.Lagged():
	default:
		t.Error("the subscriber is not told that it is too slow")
	}
	if e := <-sub.Events(); e.Name != "user.authentication.success" {
		t.Errorf("got %s", e.Name)
	}
	sub.Close()
	sub.Close()
	if r.Listening() {
		t.Error("listening without subscribers")
	}
}

// What finds no room is counted and logged, and what comes afterwards is published.
func TestTooManyEvents(t *testing.T) {
	r := newRig(t)
	r.bind("vhost.#")
	r.StateChanged(nil, nil, make([]meta.Change, maxPending)) // of no kind, so nothing is published for them
	r.StateChanged(nil, nil, created(&meta.VHost{Name: "lost"}))
	if got := r.keys(); got != "" || !strings.Contains(r.log.String(), "events=1") {
		t.Errorf("published %q, log: %s", got, r.log.String())
	}
	r.StateChanged(nil, nil, created(&meta.VHost{Name: "next"}))
	if got := r.keys(); got != "vhost.created" {
		t.Errorf("published %q", got)
	}
	r.closing = true
	r.StateChanged(nil, nil, created(&meta.VHost{Name: "closing"}))
	if len(r.pending) > 0 || r.waiting > 0 {
		t.Error("a closing broker keeps events")
	}
}

func TestDescribe(t *testing.T) {
	r := newRig(t)
	user := func(hash, tag string) *meta.User {
		return &meta.User{Name: "u", PasswordHash: []byte(hash), Tags: []string{tag}}
	}
	limits := &meta.Parameter{Component: "vhost-limits", Name: "limits"}
	for _, c := range []struct {
		change meta.Change
		want   string // the key, and the names of the headers
	}{
		{meta.Change{After: &meta.Queue{Type: meta.TypeStore}}, ""},
		{meta.Change{Before: &meta.VHost{}, After: &meta.VHost{}}, ""},
		{meta.Change{Before: &meta.VHost{}}, "vhost.deleted name description tags default_queue_type tracing protected_from_deletion"},
		{meta.Change{After: &meta.Binding{DestinationKind: meta.ToExchange}},
			"binding.created source_name source_kind destination_name destination_kind routing_key arguments vhost"},
		{meta.Change{Before: user("a", "t"), After: user("b", "s")}, "user.password.changed name user.tags.set name tags"},
		{meta.Change{Before: user("a", "t"), After: user("", "t")}, "user.password.cleared name"},
		{meta.Change{After: limits}, "vhost.limits.set name vhost max-connections max-queues"},
		{meta.Change{Before: limits}, "vhost.limits.cleared name vhost"},
		{meta.Change{After: &meta.Parameter{Component: "user-limits"}}, "user.limits.set name username max-connections max-queues"},
		{meta.Change{After: &meta.Parameter{Component: "c"}}, "parameter.set component name vhost value"},
		{meta.Change{After: &meta.Node{}}, ""},
	} {
		var got []string
		for _, d := range r.describe(c.change) {
			got = append(got, d.key)
			for _, f := range d.headers {
				got = append(got, f.Name)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v:\n got %s\nwant %s", c.change, strings.Join(got, " "), c.want)
		}
	}
}
