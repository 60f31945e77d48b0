package node_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestAcross uses what one node has from the others.
func TestAcross(t *testing.T) {
	t.Parallel()
	onThree(t, "recent history", (*three).recentHistory)
	onThree(t, "delayed messages", (*three).delayed)
	onThree(t, "direct replies", (*three).directReplies)
	onThree(t, "alarms", (*three).alarms)
	onThree(t, "expiry", (*three).expiry)
	onThree(t, "auto-delete", (*three).autoDelete)
	onThree(t, "policies", (*three).policies)
	onThree(t, "exclusive queues", (*three).exclusive)
	onThree(t, "firehose", (*three).firehose)
	onThree(t, "limits", (*three).limits)
	onThree(t, "events", (*three).events)
	onThree(t, "dead letters for a node that is down", (*three).deadLetters)
}

func (c *three) recentHistory(t *testing.T) {
	a, b, d := c.channel(t, 0), c.channel(t, 1), c.channel(t, 2)
	a.exchange("recent", "x-recent-history", amqp.Table{"x-recent-history-length": int32(3)})
	b.send("recent", "", nil, "1", "2", "3", "4", "5")
	for i, ch := range []*channel{d, b} {
		name := fmt.Sprint("late", i)
		ch.declare(name, nil)
		ch.bind(name, "", "recent")
		got := bodies(take(t, ch.consume(name, ""), 3))
		if want := []string{"3", "4", "5"}; !slices.Equal(got, want) {
			t.Errorf("queue %d got %v, want %v", i, got, want)
		}
	}
	d.send("recent", "", nil, "6")
	a.declare("last", nil)
	a.bind("last", "", "recent")
	if got := bodies(take(t, b.consume("last", ""), 3)); !slices.Equal(got, []string{"4", "5", "6"}) {
		t.Errorf("the last queue got %v, want 4, 5, 6", got)
	}
}

func (c *three) delayed(t *testing.T) {
	a := c.channel(t, 0)
	a.exchange("later", "x-delayed-message", amqp.Table{"x-delayed-type": "topic"})
	var queues [3]<-chan amqp.Delivery
	for i := range 3 {
		ch := c.channel(t, i)
		name := fmt.Sprint("late", i)
		ch.declare(name, nil)
		ch.bind(name, "#", "later")
		queues[i] = c.channel(t, (i+1)%3).consume(name, "")
	}
	for i := range 3 {
		ch := c.channel(t, i)
		ch.send("later", "k", amqp.Table{"x-delay": int32(300)}, fmt.Sprint("late", i))
		ch.send("later", "k", amqp.Table{"x-delay": int32(1)}, fmt.Sprint("soon", i))
	}
	want := []string{"late0", "late1", "late2", "soon0", "soon1", "soon2"}
	for i, d := range queues {
		got := bodies(take(t, d, 6))
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("queue %d got %v, want %v", i, got, want)
		}
	}
}

func (c *three) directReplies(t *testing.T) {
	for _, where := range [][3]int{{0, 1, 2}, {2, 0, 1}, {1, 1, 0}} { // queue, client, server
		c.channel(t, where[0]).declare("questions", nil)
		client, server := c.channel(t, where[1]), c.channel(t, where[2])
		answers := client.consume("amq.rabbitmq.reply-to", "")
		questions := server.consume("questions", "")
		for i := range 20 {
			client.must(client.PublishWithContext(t.Context(), "", "questions", false, false,
				amqp.Publishing{ReplyTo: "amq.rabbitmq.reply-to", CorrelationId: fmt.Sprint(i), Body: []byte("?")}))
			q := take(t, questions, 1)[0]
			server.must(server.PublishWithContext(t.Context(), "", q.ReplyTo, true, false,
				amqp.Publishing{CorrelationId: q.CorrelationId, Body: append(q.Body, '!')}))
			if m := take(t, answers, 1)[0]; m.CorrelationId != fmt.Sprint(i) || string(m.Body) != "?!" {
				t.Fatalf("answer %q to %q, want the one to %d", m.Body, m.CorrelationId, i)
			}
		}
		// A responder that asks, or wants its answer back, hears that the client is gone.
		client.must(client.PublishWithContext(t.Context(), "", "questions", false, false, amqp.Publishing{ReplyTo: "amq.rabbitmq.reply-to"}))
		late := take(t, questions, 1)[0].ReplyTo
		_, err := server.QueueDeclarePassive(late, false, false, false, false, nil)
		server.must(err)
		_, err = client.QueueDelete("questions", false, false, false)
		client.must(err)
		client.must(client.Close())
		returns := server.NotifyReturn(make(chan amqp.Return, 1))
		server.must(server.PublishWithContext(t.Context(), "", late, true, false, amqp.Publishing{Body: []byte("late")}))
		select {
		case r := <-returns:
			if r.ReplyCode != amqp.NoRoute || string(r.Body) != "late" {
				t.Errorf("returned: %+v", r)
			}
		case <-time.After(patience):
			t.Error("a mandatory answer to a client that is gone is not returned")
		}
		if _, err := server.QueueDeclarePassive(late, false, false, false, false, nil); err == nil {
			t.Error("a client that is gone is said to be there")
		}
	}
}

func (c *three) alarms(t *testing.T) {
	conn := c.dial(t, 0)
	blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 4))
	ch := newChannel(t, conn)
	ch.declare("blocked", nil)
	ch.send("", "blocked", nil, "before")
	defer c.node(1).Broker().Cluster().SetAlarms(nil) // also after a failure: connections that are blocked cannot be closed
	c.node(1).Broker().Cluster().SetAlarms([]string{"memory"})
	next := func(active bool, reason string) {
		t.Helper()
		select {
		case b := <-blocked:
			if b.Active != active || b.Reason != reason {
				t.Errorf("blocked %v, %q; want %v, %q", b.Active, b.Reason, active, reason)
			}
		case <-time.After(patience):
			t.Fatalf("no word of blocked %v", active)
		}
	}
	testwait.Until(t, "alarm", func() bool {
		ch.must(ch.PublishWithContext(t.Context(), "", "blocked", false, false, amqp.Publishing{})) // only those who publish are blocked
		return len(blocked) > 0
	})
	next(true, "low on memory")
	d, err := ch.PublishWithDeferredConfirmWithContext(t.Context(), "", "blocked", false, false, amqp.Publishing{})
	ch.must(err)
	select {
	case <-d.Done():
		t.Error("a message was taken while a node was short of memory")
	default:
	}
	c.node(1).Broker().Cluster().SetAlarms(nil)
	next(false, "")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if ok, err := d.WaitContext(ctx); !ok || err != nil {
		t.Errorf("after the alarm: confirmed %v, %v", ok, err)
	}
}

func (c *three) expiry(t *testing.T) {
	a, b := c.channel(t, 0), c.channel(t, 1)
	arguments := amqp.Table{"x-expires": int32(2000)} // time to subscribe on a busy machine
	a.declare("used", arguments)
	deliveries := b.consume("used", "user")
	a.declare("unused", arguments)
	on := c.dial(t, 2)
	gone := func(queue string) func() bool { // asking over AMQP would be a use
		return func() bool { return c.node(2).Broker().State().Queue("/", queue) == nil }
	}
	testwait.Until(t, "end of the queue that nobody uses", gone("unused"))
	if ready(on, "used") < 0 {
		t.Fatal("a queue expired though it has a consumer on another node")
	}
	a.send("", "used", nil, "still here")
	take(t, deliveries, 1)
	b.must(b.Cancel("user", false))
	testwait.Until(t, "end of the queue that nobody uses any more", gone("used"))
}

func (c *three) autoDelete(t *testing.T) {
	for _, how := range []string{"cancel", "channel", "connection"} {
		a, on := c.channel(t, 0), c.dial(t, 2)
		_, err := a.QueueDeclare("fleeting", true, true, false, false, nil)
		a.must(err)
		conn := c.dial(t, 1)
		b := newChannel(t, conn)
		one := b.consume("fleeting", "one")
		a.send("", "fleeting", nil, "hello")
		take(t, one, 1)
		switch how {
		case "cancel":
			b.must(b.Cancel("one", false))
		case "channel":
			b.must(b.Close())
		case "connection":
			b.must(conn.Close())
		}
		testwait.Until(t, "end of an auto-delete queue after "+how, func() bool { return ready(on, "fleeting") < 0 })
	}
	a, b := c.channel(t, 0), c.channel(t, 1)
	a.declare("deleted", nil)
	cancelled := b.NotifyCancel(make(chan string, 1))
	b.consume("deleted", "two")
	_, err := c.channel(t, 2).QueueDelete("deleted", false, false, false)
	a.must(err)
	select {
	case tag := <-cancelled:
		if tag != "two" {
			t.Errorf("consumer %q was cancelled, want two", tag)
		}
	case <-time.After(patience):
		t.Error("the consumer of a deleted queue was not cancelled")
	}
}

func (c *three) policies(t *testing.T) {
	a, b, on := c.channel(t, 0), c.channel(t, 1), c.dial(t, 2)
	a.declare("ruled", nil)
	a.declare("ruled.dead", nil)
	set := func(definition string) {
		t.Helper()
		_, err := c.node(2).Broker().Admin().PutPolicy(t.Context(), meta.Policy{
			VHost: "/", Name: "rule", Pattern: "^ruled$", ApplyTo: "queues", Definition: []byte(definition)})
		b.must(err)
	}
	has := func(n int) {
		t.Helper()
		testwait.Until(t, fmt.Sprintf("%d messages", n), func() bool { return ready(on, "ruled") == n })
	}
	b.send("", "ruled", nil, "1", "2", "3", "4", "5")
	has(5)
	set(`{"max-length": 3, "dead-letter-exchange": "", "dead-letter-routing-key": "ruled.dead"}`)
	has(3)
	testwait.Until(t, "dead letters", func() bool { return ready(on, "ruled.dead") == 2 })
	b.send("", "ruled", nil, "6")
	has(3)
	set(`{"max-length": 3, "overflow": "reject-publish"}`)
	d, err := b.PublishWithDeferredConfirmWithContext(t.Context(), "", "ruled", false, false, amqp.Publishing{})
	b.must(err)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if ok, err := d.WaitContext(ctx); ok || err != nil {
		t.Errorf("a full queue of another node: confirmed %v, %v", ok, err)
	}
	set(`{"message-ttl": 1}`)
	b.send("", "ruled", nil, "short-lived")
	has(3) // those that were there before do not get a deadline
	b.must(c.node(1).Broker().Admin().DeletePolicy(t.Context(), "/", "rule", false))
	b.send("", "ruled", nil, "7", "8")
	has(5)
}

func (c *three) exclusive(t *testing.T) {
	owner := c.channel(t, 0)
	_, err := owner.QueueDeclare("mine", false, false, true, false, nil)
	owner.must(err)
	for what, try := range map[string]func(*channel) error{
		"declare": func(ch *channel) error {
			_, err := ch.QueueDeclare("mine", false, false, true, false, nil)
			return err
		},
		"passive declare": func(ch *channel) error {
			_, err := ch.QueueDeclarePassive("mine", false, false, true, false, nil)
			return err
		},
		"consume": func(ch *channel) error {
			_, err := ch.Consume("mine", "", false, false, false, false, nil)
			return err
		},
		"get":    func(ch *channel) error { _, _, err := ch.Get("mine", true); return err },
		"purge":  func(ch *channel) error { _, err := ch.QueuePurge("mine", false); return err },
		"delete": func(ch *channel) error { _, err := ch.QueueDelete("mine", false, false, false); return err },
		"bind":   func(ch *channel) error { return ch.QueueBind("mine", "k", "amq.direct", false, nil) },
	} {
		var e *amqp.Error
		if err := try(c.channel(t, 1)); !errors.As(err, &e) || e.Code != amqp.ResourceLocked {
			t.Errorf("%s from another node: %v, want 405", what, err)
		}
	}
	c.channel(t, 1).send("", "mine", nil, "anybody may publish")
	take(t, owner.consume("mine", ""), 1)
}

func (c *three) firehose(t *testing.T) {
	set := func(on bool) {
		t.Helper()
		if _, err := c.node(0).Broker().Admin().PutVHost(t.Context(), meta.VHost{Name: "/", Tracing: on}); err != nil {
			t.Fatal(err)
		}
	}
	c.channel(t, 0).declare("watched", nil)
	d := c.channel(t, 2)
	d.declare("hose", nil)
	d.bind("hose", "publish.#", "amq.rabbitmq.trace")
	d.bind("hose", "deliver.#", "amq.rabbitmq.trace")
	hose := d.consume("hose", "")
	set(true)
	defer set(false)
	b := c.channel(t, 1)
	b.send("amq.direct", "nowhere", nil, "unrouted")
	b.send("", "watched", nil, "routed")
	take(t, d.consume("watched", ""), 1)
	got := map[string]string{}
	for _, m := range take(t, hose, 3) {
		got[m.RoutingKey+" "+string(m.Body)] = fmt.Sprint(m.Headers["routed_queues"])
	}
	for key, queues := range map[string]string{
		"publish.amq.direct unrouted": "[]", "publish. routed": "[watched]", "deliver.watched routed": "<nil>",
	} {
		if q, ok := got[key]; !ok || q != queues {
			t.Errorf("%s: %v with queues %s, want %s; all: %v", key, ok, q, queues, got)
		}
	}
}

// limits sets limits that count what clients have on all nodes.
func (c *three) limits(t *testing.T) {
	boss := c.node(0).Broker()
	must := func(_ bool, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(boss.Admin().PutVHost(t.Context(), meta.VHost{Name: "small"}))
	must(boss.Admin().PutUser(t.Context(), "few", cluster.Secret{Password: "pw"}, nil))
	must(boss.Admin().SetPermission(t.Context(), meta.Permission{User: "few", VHost: "small", Configure: ".*", Write: ".*", Read: ".*"}))
	dial := func(i int) (*amqp.Connection, error) {
		conn, err := c.DialAMQP("amqp://few:pw@" + c.node(i).Addrs()[0] + "/small")
		if err == nil {
			t.Cleanup(func() { _ = conn.Close() })
		}
		return conn, err
	}
	// taken waits until a connection to node i is taken, or refused.
	taken := func(i int, want bool) (conn *amqp.Connection) {
		t.Helper()
		testwait.Until(t, fmt.Sprintf("node %d: connection taken %v", i, want), func() bool {
			var err error
			conn, err = dial(i)
			if err == nil && !want {
				_ = conn.Close()
			}
			return err == nil == want
		})
		return conn
	}
	a, b := taken(0, true), taken(1, true)
	must(true, boss.Admin().SetVHostLimits(t.Context(), "small", cluster.Limits{cluster.MaxConnections: 2}))
	for i := range 3 {
		taken(i, false)
	}
	must(true, a.Close())
	taken(2, true)
	must(true, boss.Admin().SetVHostLimits(t.Context(), "small", cluster.Limits{cluster.MaxConnections: -1}))
	must(true, boss.Admin().SetUserLimits(t.Context(), "few", cluster.Limits{cluster.MaxConnections: 2}))
	taken(0, false)
	must(true, boss.Admin().SetUserLimits(t.Context(), "few", cluster.Limits{cluster.MaxConnections: -1}))
	must(true, boss.Admin().SetUserLimits(t.Context(), "few", cluster.Limits{cluster.MaxChannels: 1}))
	_, err := b.Channel()
	must(true, err)
	testwait.Until(t, "refusal of a channel of another node", func() bool {
		conn, err := dial(2)
		must(true, err)
		defer func() { _ = conn.Close() }()
		_, err = conn.Channel()
		return err != nil
	})
	c.stop(1) // what its clients had counts no more
	testwait.Until(t, "channel", func() bool {
		conn, err := dial(2)
		must(true, err)
		_, err = conn.Channel()
		return err == nil
	})
	c.start(1)
	c.AwaitLinks()
}

// events has each node make changes: every one is told once, with the user who made it.
func (c *three) events(t *testing.T) {
	a := c.channel(t, 0)
	a.declare("told", nil)
	a.bind("told", "queue.*", "amq.rabbitmq.event")
	a.bind("told", "vhost.*", "amq.rabbitmq.event")
	told := a.consume("told", "")
	var want []string
	for i := range 3 {
		ch := c.channel(t, i)
		name := fmt.Sprint("of", i)
		ch.declare(name, nil)
		_, err := ch.QueueDelete(name, false, false, false)
		ch.must(err)
		_, err = c.node(i).Broker().Admin().PutVHost(membership.WithActor(t.Context(), fmt.Sprint("boss", i)), meta.VHost{Name: name})
		ch.must(err)
		want = append(want, "queue.created "+name+" guest", "queue.deleted "+name+" guest", fmt.Sprint("vhost.created ", name, " boss", i))
	}
	var got []string
	for _, m := range take(t, told, len(want)) {
		got = append(got, fmt.Sprint(m.RoutingKey, " ", m.Headers["name"], " ", m.Headers["user_who_performed_action"]))
	}
	if !slices.Equal(got, want) {
		t.Errorf("events:\n%q, want\n%q", got, want)
	}
	a.must(a.QueueUnbind("told", "queue.*", "amq.rabbitmq.event", nil))
}

// deadLetters has messages die whose dead-letter queue is on a node that is down. The node that
// they come from stops meanwhile, too.
func (c *three) deadLetters(t *testing.T) {
	const n = 50
	c.channel(t, 2).declare("dead", nil)
	a := c.channel(t, 0)
	for name, arguments := range map[string]amqp.Table{
		"expiring": {"x-message-ttl": int32(1)}, "rejecting": {}, "short": {"x-max-length": int32(0)},
	} {
		arguments["x-dead-letter-exchange"], arguments["x-dead-letter-routing-key"] = "", "dead"
		a.declare(name, arguments)
	}
	c.stop(2)
	want := map[string]bool{}
	b := c.channel(t, 1) // also the node that publishes does not lead the queues
	for _, name := range []string{"expiring", "rejecting", "short"} {
		var list []string
		for i := range n {
			list = append(list, fmt.Sprint(name, i))
			want[list[i]] = true
		}
		b.send("", name, nil, list...)
	}
	ch := c.channel(t, 1)
	d, err := ch.Consume("rejecting", "", false, false, false, false, nil)
	ch.must(err)
	for _, m := range take(t, d, n) {
		if m.Redelivered {
			t.Errorf("message %q is redelivered", m.Body)
		}
		ch.must(m.Reject(false))
	}
	conn := c.dial(t, 1)
	for _, name := range []string{"expiring", "rejecting", "short"} {
		testwait.Until(t, "end of the messages in "+name, func() bool { return ready(conn, name) == 0 })
	}
	c.stop(0) // what waits for node 2 is safe in the log, as part of the queue that it comes from
	c.start(0)
	testwait.Until(t, "link", func() bool { return c.node(1).Broker().Cluster().Reachable(c.id(0)) })
	var rejecting sync.WaitGroup
	reject := func(d <-chan amqp.Delivery) {
		rejecting.Go(func() {
			for m := range d { // what the node has forgotten comes again
				if !m.Redelivered {
					t.Errorf("message %q came again, and is not redelivered", m.Body)
				}
				ch.must(m.Reject(false))
			}
		})
	}
	reject(d) // this consumer is there again as soon as the node is, unless that has taken long: then it was cancelled
	d, err = ch.Consume("rejecting", "", false, false, false, false, nil)
	ch.must(err)
	reject(d)
	conn = c.dial(t, 1)
	testwait.Until(t, "end of the messages in rejecting", func() bool {
		if ready(conn, "rejecting") != 0 {
			return false
		}
		for def, s := range c.node(0).Broker().LedQueues() {
			if def.Name == "rejecting" {
				return s.Unacked == 0
			}
		}
		return false
	})
	ch.must(ch.Close())
	rejecting.Wait()
	c.start(2)
	deliveries := c.channel(t, 1).consume("dead", "")
	for timeout := time.After(patience); len(want) > 0; {
		select {
		case m := <-deliveries:
			if !want[string(m.Body)] {
				t.Errorf("message %q is not one of those or came twice", m.Body)
			}
			delete(want, string(m.Body))
		case <-timeout:
			t.Fatalf("these are lost: %v", slices.Sorted(maps.Keys(want)))
		}
	}
}

// TestGoneEverywhere has a client hear on one node that a queue does not exist any more. No other
// node takes messages for it then.
func TestGoneEverywhere(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		owner, conn, publisher := c.channel(t, 0), c.dial(t, 1), c.channel(t, 2)
		returns := publisher.NotifyReturn(make(chan amqp.Return, 1))
		for n := range testwait.Rounds(80) {
			name := fmt.Sprint("brief", n)
			owner.declare(name, nil)
			getter, err := conn.Channel()
			if err != nil {
				t.Fatal(err)
			}
			deleted := make(chan error, 1)
			go func() {
				_, err := owner.QueueDelete(name, false, false, false)
				deleted <- err
			}()
			for err == nil {
				_, _, err = getter.Get(name, true)
			}
			var e *amqp.Error
			if !errors.As(err, &e) || e.Code != amqp.NotFound {
				t.Fatalf("get: %v", err)
			}
			confirm, err := publisher.PublishWithDeferredConfirm("", name, true, false, amqp.Publishing{Body: []byte("late")})
			if err != nil {
				t.Fatal(err)
			}
			confirm.Wait()
			select {
			case <-returns:
			default:
				t.Fatalf("round %d: node 2 took a message for a queue of which node 1 said that it does not exist", n)
			}
			if err := <-deleted; err != nil {
				t.Fatal(err)
			}
		}
	})
}
