package node_test

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func blocking(kind string, length int) amqp.Table {
	return amqp.Table{"x-queue-type": kind, "x-max-length": length, "x-overflow": "block-publish"}
}

// offer publishes the numbers below n behind a prefix, and returns a wait for their confirms.
func (c *channel) offer(exchange, key, prefix string, n int) (confirmed func()) {
	var all []*amqp.DeferredConfirmation
	for i := range n {
		all = append(all, orPanic(c.PublishWithDeferredConfirm(exchange, key, false, false,
			amqp.Publishing{DeliveryMode: amqp.Persistent, Body: fmt.Append(nil, prefix, ":", i)})))
	}
	return func() {
		c.t.Helper()
		for i, d := range all {
			if testwait.Closed(c.t, "confirm", d.Done()); !d.Acked() {
				c.t.Fatalf("message %d was nacked", i)
			}
		}
	}
}

// workOff acknowledges n messages of offer one by one, after each, and checks their order.
func (c *channel) workOff(queue string, n int, each func(amqp.Delivery)) {
	c.t.Helper()
	c.must(c.Qos(1, 0, false))
	deliveries, next := orPanic(c.Consume(queue, "", false, false, false, false, nil)), map[string]int{}
	for range n {
		d := take(c.t, deliveries, 1)[0]
		prefix, number, _ := strings.Cut(string(d.Body), ":")
		if number != fmt.Sprint(next[prefix]) {
			c.t.Fatalf("got message %s of %.10s, want %d", number, prefix, next[prefix])
		}
		if next[prefix]++; each != nil {
			each(d)
		}
		c.must(d.Ack(false))
	}
}

// awaitFull waits until a client of node i waits for a queue that has exactly this length.
func (c *three) awaitFull(t *testing.T, i int, queue string, length int) {
	t.Helper()
	conn := c.dial(t, i)
	testwait.Until(t, fmt.Sprint(queue, " is full at ", length), func() bool {
		held, _ := c.node(i).Server().Held()
		return slices.ContainsFunc(held, func(h frontend.HeldConnection) bool { return h.Queue == queue }) && ready(conn, queue) == length
	})
}

// awaitBlocking waits for a notice with this reason, or with "" for connection.unblocked.
func awaitBlocking(t *testing.T, notices <-chan amqp.Blocking, reason string) {
	t.Helper()
	testwait.Until(t, "the notice "+reason, func() bool { return len(notices) > 0 && (<-notices).Reason == reason })
}

func (c *three) publishAsOperator(t *testing.T, queue string) error {
	n := c.node(1)
	_, _, err := n.Server().Publish(t.Context(), c.access(1), guestOf(n), "/", frontend.Message{RoutingKey: queue, Properties: []byte{0, 0}})
	return err
}

func (c *three) awaitPage(t *testing.T, path, want string) {
	t.Helper()
	testwait.Until(t, path+" shows "+want, func() bool {
		_, body := get(t, c.node(1), path, "guest", "guest")
		return strings.Contains(body, want)
	})
}

func TestBlockPublish(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	for name, run := range map[string]func(c *three, t *testing.T, ch *channel, q string){
		"any node": (*three).blockAnyNode, "republish": (*three).blockRepublish,
		"transaction": (*three).blockTransaction, "dead letters": (*three).blockDeadLetters,
		"policy": (*three).blockByPolicy, "close": (*three).blockAndClose, "deduplication": (*three).blockBehindSequencer,
	} {
		for _, kind := range []string{"classic", "quorum"} {
			onThree(t, name+" "+kind, func(c *three, t *testing.T) {
				c.channel(t, 0).declare(t.Name(), blocking(kind, 5))
				run(c, t, c.channel(t, 1), t.Name())
			})
		}
	}
}

func (c *three) blockAnyNode(t *testing.T, ch *channel, q string) {
	conn := c.dial(t, 2)
	waits := []func(){c.channel(t, 0).offer("", q, "a", 20), ch.offer("", q, "b", 20), newChannel(t, conn).offer("", q, "c", 20)}
	for i := range 3 {
		c.awaitFull(t, i, q, 5)
	}
	c.channel(t, 0).declare(q+" other", nil)
	newChannel(t, conn).send("", q+" other", nil, "shares the connection and the link")
	if err := c.publishAsOperator(t, q); !errors.Is(err, frontend.ErrBlocked) || !strings.Contains(err.Error(), q) {
		t.Errorf("an operator's publish: %v, want a refusal that names the queue", err)
	}
	c.awaitPage(t, "/api/brokerd/doctor", q+"' is full")
	ch.workOff(q, 60, func(amqp.Delivery) {
		if n := ready(conn, q); n > 6 { // the consumer's last message may exceed the limit
			t.Errorf("%d messages are ready", n)
		}
	})
	for _, confirmed := range waits {
		confirmed()
	}
}

func (c *three) blockRepublish(t *testing.T, ch *channel, q string) {
	confirmed := c.channel(t, 2).offer("", q, "a", 20)
	c.awaitFull(t, 2, q, 5)
	ch.workOff(q, 40, func(d amqp.Delivery) {
		if d.Body[0] == 'a' {
			ch.send("", q, nil, "retry "+string(d.Body))
		}
	})
	confirmed()
}

func (c *three) blockTransaction(t *testing.T, ch *channel, q string) {
	ch.offer("", q, "a", 5)()
	ch.declare(q+" other", nil)
	conn := c.dial(t, 2)
	tx := &channel{orPanic(conn.Channel()), t}
	tx.must(tx.Tx())
	tx.offer("", q+" other", "b", 1)
	tx.offer("", q, "b", 8)
	committed := make(chan error, 1)
	go func() { committed <- tx.TxCommit() }()
	if c.awaitFull(t, 2, q, 5); len(committed) > 0 || ready(conn, q+" other") != 0 {
		t.Fatal("the transaction has taken effect while its queue is full")
	}
	orPanic(ch.QueuePurge(q, false))
	tx.must(<-committed)
	d, _, err := tx.Get(q, false)
	tx.offer("", q, "c", 1)
	if tx.must(errors.Join(err, d.Ack(false), tx.TxCommit())); ready(conn, q) != 8 {
		t.Errorf("%d messages are ready, want 8", ready(conn, q))
	}
}

func (c *three) blockDeadLetters(t *testing.T, ch *channel, q string) {
	plain, keeping := amqp.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": q}, blocking("quorum", 3)
	maps.Copy(keeping, plain)
	keeping["x-dead-letter-strategy"] = "at-least-once"
	ch.declare(q+" plain", plain)
	ch.declare(q+" keeping", keeping)
	ch.offer("", q+" plain", "a", 8)()
	conn := c.dial(t, 0)
	testwait.Until(t, "dead letters above the limit", func() bool { return ready(conn, q) == 8 })
	confirmed := ch.offer("", q+" keeping", "b", 6)
	if c.awaitFull(t, 1, q+" keeping", 0); ready(conn, q) != 8 {
		t.Error("dead letters that can wait have entered a full queue")
	}
	ch.workOff(q, 14, nil)
	confirmed()
}

func (c *three) blockByPolicy(t *testing.T, ch *channel, q string) {
	q += " plain"
	c.channel(t, 0).declare(q, nil)
	set := func(definition string) {
		orPanic(c.node(1).Broker().Cluster().Propose(t.Context(), meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: q, Pattern: q, ApplyTo: "queues", Definition: []byte(definition)}}))
	}
	set(`{"overflow": "block-publish", "max-length-bytes": 2}`)
	confirmed := ch.offer("", q, "a", 10)
	c.awaitFull(t, 1, q, 1)
	set(`{"overflow": "block-publish", "max-length-bytes": 13}`)
	c.awaitFull(t, 1, q, 4)
	set(`{"max-length": 100}`)
	confirmed()
	ch.workOff(q, 10, nil)
}

func (c *three) blockAndClose(t *testing.T, ch *channel, q string) {
	conn := c.dial(t, 2)
	(&channel{orPanic(conn.Channel()), t}).offer("", q, "a", 20)
	c.awaitFull(t, 2, q, 5)
	_ = conn.CloseDeadline(time.Now()) // drops the socket
	ch.workOff(q, 20, nil)
	confirmed := ch.offer("", q, "b", 20)
	c.awaitFull(t, 1, q, 5)
	orPanic(ch.QueueDelete(q, false, false, false))
	confirmed()
}

func (c *three) blockBehindSequencer(t *testing.T, ch *channel, q string) {
	ch.exchange(q, "fanout", amqp.Table{"x-message-deduplication": true, "x-cache-size": 10})
	ch.bind(q, "", q)
	ch.offer("", q, "a", 5)()
	confirmed := ch.offer(q, "", "b", 1)
	c.awaitFull(t, 1, q, 6)
	ch.workOff(q, 6, nil)
	confirmed()
}

func TestBlockPublishOutlivesLeaders(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		waits := map[string]func(){}
		for _, kind := range []string{"classic", "quorum"} {
			c.channel(t, 0).declare(kind, blocking(kind, 5))
			waits[kind] = c.channel(t, 1).offer("", kind, "a", 30)
			c.awaitFull(t, 1, kind, 5)
		}
		leaving := c.channel(t, 0)
		leaving.must(c.move(0, "classic", 2, patience))
		leaving.offer("", "classic", "b", 3)
		orPanic(leaving.QueueDeclarePassive("classic", true, false, false, false, nil)) // the node has read them
		c.stop(0)
		for kind, extra := range map[string]int{"classic": 3, "quorum": 0} {
			c.awaitFull(t, 1, kind, 5+extra)
			c.channel(t, 2).workOff(kind, 30+extra, nil)
			waits[kind]()
		}
	})
}

// withoutReadDeadline keeps the client from closing its own connection: it does not renew its read
// deadline while a write blocks.
type withoutReadDeadline struct{ net.Conn }

func (withoutReadDeadline) SetReadDeadline(time.Time) error { return nil }

// A client that publishes without end is no longer read, learns why, and stays connected.
func TestBlockedFloodKeepsItsConnection(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	n := startNode(t, nil)
	url := "amqp://guest:guest@" + n.Addrs()[0]
	conn := dial(t, url, amqp.Config{Heartbeat: time.Second, Dial: func(network, address string) (net.Conn, error) {
		nc, err := net.Dial(network, address)
		return withoutReadDeadline{nc}, err
	}})
	notices, ch := conn.NotifyBlocked(make(chan amqp.Blocking, 100)), newChannel(t, conn)
	ch.declare("q", blocking("classic", 5))
	offered := make(chan func(), 1)
	go func() { offered <- ch.offer("", "q", strings.Repeat("x", 100_000), 100) }()
	awaitBlocking(t, notices, "block-publish: queue 'q' in vhost '/' is full")
	time.Sleep(2300 * time.Millisecond) // with the second before the notice, past the heartbeat timeout
	if _, bytes := n.Server().Held(); bytes > 2<<20 {
		t.Errorf("the node holds %d bytes", bytes)
	}
	newChannel(t, dial(t, url, amqp.Config{})).workOff("q", 100, nil)
	(<-offered)()
	awaitBlocking(t, notices, "")
}

func TestStoredBytesQuota(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		b, body := c.node(1).Broker(), strings.Repeat("x", 10_000)
		for i, kind := range []string{"classic", "quorum", "stream"} {
			ch := c.channel(t, i)
			ch.declare(kind, amqp.Table{"x-queue-type": kind})
			ch.offer("", kind, body, 4)()
		}
		conn := c.dial(t, 1)
		notices, ch := conn.NotifyBlocked(make(chan amqp.Blocking, 100)), newChannel(t, conn)
		ch.declare("results", nil)
		ch.must(b.Admin().SetVHostLimits(t.Context(), "/", cluster.Limits{cluster.MaxStoredBytes: 60_000}))
		testwait.Until(t, "all types are counted, and each once", func() bool { return b.Quotas().Of(quota.Owner{Name: "/"})[0].Used/10_000 == 12 })
		confirmed := ch.offer("", "results", "a", 3)
		const reason = "max-stored-bytes (60000) of vhost '/' is reached"
		if awaitBlocking(t, notices, reason); ready(conn, "results") != 0 {
			t.Error("messages have entered a full vhost")
		}
		if err := c.publishAsOperator(t, "results"); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("an operator's publish: %v", err)
		}
		c.awaitPage(t, "/api/connections", reason)
		c.awaitPage(t, "/api/vhost-limits", `"reached":true`)
		c.awaitPage(t, "/api/definitions", `"max-stored-bytes":60000`)
		c.awaitPage(t, "/api/brokerd/doctor", "blocked by max-stored-bytes")
		c.awaitPage(t, "/metrics", `brokerd_quota_reached{kind="vhost",name="/",quota="max-stored-bytes"} 1`)
		c.awaitPage(t, "/metrics", "brokerd_held_connections_blocked 1")
		list := orPanic(adminv1.NewLimitServiceClient(operator(c.node(1))).ListVHostLimits(t.Context(), &adminv1.ListVHostLimitsRequest{}))
		if !list.GetLimits()[0].GetUsage()["max-stored-bytes"].GetReached() {
			t.Errorf("limits: %v", list)
		}

		orPanic(b.Cluster().Propose(t.Context(), meta.PutVHost{VHost: meta.VHost{Name: "other"}}))
		orPanic(b.Admin().SetPermission(t.Context(), meta.Permission{User: "guest", VHost: "other", Configure: ".*", Write: ".*", Read: ".*"}))
		other := newChannel(t, dial(t, "amqp://guest:guest@"+c.addr(1)+"/other", amqp.Config{}))
		other.declare("q", nil)
		other.send("", "q", nil, "another tenant goes on")

		worker := c.channel(t, 1)
		worker.workOff("classic", 4, func(amqp.Delivery) { worker.send("", "results", nil, "confirmed before the ack") })
		ch.workOff("quorum", 4, nil)
		confirmed()
		awaitBlocking(t, notices, "")
	})
}

// The rates themselves are checked in package quota, on a simulated clock.
func TestUserRateReachesAllNodes(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		ch, b := c.channel(t, 0), c.node(2).Broker()
		ch.declare("q", nil)
		ch.must(b.Admin().SetUserLimits(t.Context(), "guest", cluster.Limits{cluster.MaxPublishRate: 2}))
		c.stop(1)
		c.start(1)
		c.AwaitLinks()
		confirmed := c.channel(t, 1).offer("", "q", "a", 200)
		testwait.Until(t, "another node sees the demand", func() bool { return b.Quotas().All()[0].Reached })
		ch.must(b.Admin().SetUserLimits(t.Context(), "guest", cluster.Limits{cluster.MaxPublishRate: 5000}))
		confirmed()
		ch.workOff("q", 200, nil)
		ch.must(c.publishAsOperator(t, "q"))
		if ch.must(b.Admin().DeleteUser(t.Context(), "guest")); b.Quotas().Active() {
			t.Error("the quota has outlived its user")
		}
	})
}

func TestDoctorNamesStuckAcknowledgements(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		n := startNode(t, func(cfg *config.Config) { cfg.AMQP.InflightBytes = 64 << 10 })
		url := "amqp://guest:guest@" + n.Addrs()[0]
		ch := newChannel(t, dial(t, url, amqp.Config{}))
		ch.declare("in", nil)
		ch.declare("out", blocking("classic", 1))
		ch.send("", "in", nil, "job")
		ch.send("", "out", nil, "fills it")
		take(t, orPanic(ch.Consume("in", "", false, false, false, false, nil)), 1)
		confirmed := ch.offer("", "out", strings.Repeat("x", 100_000), 1)
		testwait.Until(t, "the finding", func() bool {
			_, body := get(t, n, "/api/brokerd/doctor", "guest", "guest")
			return strings.Contains(body, "wait behind its blocked messages")
		})
		orPanic(newChannel(t, dial(t, url, amqp.Config{})).QueuePurge("out", false))
		confirmed()
	})
}

func TestShovelWaitsForFullQueue(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		n := startNode(t, nil)
		conn := dial(t, "amqp://guest:guest@"+n.Addrs()[0], amqp.Config{})
		ch := newChannel(t, conn)
		ch.declare("in", nil)
		ch.declare("out", blocking("quorum", 5))
		ch.offer("", "in", "a", 30)()
		orPanic(n.Broker().Admin().PutParameter(cluster.WithAuthor(t.Context(), meta.Author{Name: "guest"}), meta.Parameter{VHost: "/", Component: "shovel", Name: "s",
			Value: []byte(`{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "out"}`)}))
		testwait.Until(t, "the shovel is blocked", func() bool {
			_, body := get(t, n, "/api/shovels", "guest", "guest")
			return strings.Contains(body, `:"blocked"`) && ready(conn, "out") == 5
		})
		ch.workOff("out", 30, nil)
	})
}

func TestExternalUsersHaveRates(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *config.Config) { cfg.Auth.MaxPublishRate = 0 })
	publish := func(user *auth.Identity) error {
		access := orPanic(n.Broker().Open(user, "/", 1<<40))
		defer access.Close()
		_, _, err := n.Server().Publish(t.Context(), access, user, "/", frontend.Message{Properties: []byte{0, 0}})
		return err
	}
	err := publish(&auth.Identity{Name: "guest", Backend: "ldap", Grants: guestOf(n).Grants})
	if err == nil || !strings.Contains(err.Error(), "max-publish-rate (0) of user 'guest (ldap)'") {
		t.Errorf("the external user: %v, want a refusal that names the quota", err)
	}
	if err := publish(guestOf(n)); err != nil {
		t.Errorf("its internal namesake: %v", err)
	}
}
