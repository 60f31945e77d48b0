//go:build e2e

package e2e

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testrabbit"
)

// migrationClient is a channel in confirm mode, at either broker, whose errors fail the test.
type migrationClient struct {
	*amqp.Channel
	t     *testing.T
	close func()
}

func (m *migration) connect(uri string) *migrationClient {
	m.t.Helper()
	conn, err := amqp.Dial(uri)
	if err != nil {
		m.t.Fatal(err)
	}
	c := &migrationClient{openChannel(m.t, conn), m.t, func() { closeQuietly(conn) }}
	m.t.Cleanup(c.close)
	c.ok(c.Confirm(false))
	return c
}

func (m *migration) there() *migrationClient { return m.connect(m.old.URI("/")) }
func (m *migration) here() *migrationClient  { return m.connect(m.nodes[0].url()) }

func (c *migrationClient) ok(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// declare declares a durable queue, and binds it to amq.topic with its name as the first word.
func (c *migrationClient) declare(name string, args amqp.Table) {
	c.t.Helper()
	_, err := c.QueueDeclare(name, true, false, false, false, args)
	c.ok(err)
	c.ok(c.QueueBind(name, name+".#", "amq.topic", false, nil))
}

// send publishes the numbers in [from, to) with the properties of p.
func (c *migrationClient) send(queue string, from, to int, p amqp.Publishing) {
	c.t.Helper()
	var confirms []*amqp.DeferredConfirmation
	for n := from; n < to; n++ {
		p.Body = fmt.Append(nil, n)
		confirm, err := c.PublishWithDeferredConfirm("amq.topic", queue+".key", false, false, p)
		c.ok(err)
		confirms = append(confirms, confirm)
	}
	if slices.ContainsFunc(confirms, func(d *amqp.DeferredConfirmation) bool { return !d.Wait() }) {
		c.t.Fatalf("a message to %s was refused", queue)
	}
}

func (c *migrationClient) subscribe(queue string, args amqp.Table) <-chan amqp.Delivery {
	c.t.Helper()
	c.ok(c.Qos(5, 0, false))
	deliveries, err := c.Consume(queue, "", false, false, false, false, args)
	c.ok(err)
	return deliveries
}

// expect takes the numbers in [from, to) in order, and returns the last delivery.
func (m *migration) expect(deliveries <-chan amqp.Delivery, from, to int) (d amqp.Delivery) {
	m.t.Helper()
	for n := from; n < to; n++ {
		select {
		case d = <-deliveries:
		case <-time.After(2 * patience):
			m.t.Fatalf("message %d does not come", n)
		}
		if err := d.Ack(false); err != nil || string(d.Body) != fmt.Sprint(n) {
			m.t.Fatalf("got message %q, want %d; ack: %v", d.Body, n, err)
		}
	}
	return d
}

func (m *migration) wantParts(text string, parts ...string) {
	m.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			m.t.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}

func (m *migration) awaitObstacles(parts ...string) {
	m.t.Helper()
	for _, part := range parts {
		m.until(part, func() bool { return strings.Contains(fmt.Sprint(m.status().Obstacles), part) })
	}
}

func (m *migration) rabbitLists(path, part string) bool {
	var answer any
	m.old.API(m.t, "GET", path, nil, &answer)
	return strings.Contains(fmt.Sprint(answer), part)
}

// eachRabbit runs a test against one release, and with -long against both.
func eachRabbit(t *testing.T, o testrabbit.Options, test func(*migration)) {
	t.Parallel()
	for _, version := range size([]testrabbit.Version{o.Version}, []testrabbit.Version{testrabbit.V3, testrabbit.V4}) {
		o.Version = version
		t.Run(string(version), func(t *testing.T) { test(newMigration(t, 1, o)) })
	}
}

// TestMigrationFinish checks that a finish names all that is left, although RabbitMQ's statistics
// are ten minutes old.
func TestMigrationFinish(t *testing.T) {
	o := testrabbit.Options{Version: testrabbit.V3, Plugins: []string{"rabbitmq_shovel"}, Config: []string{"collect_statistics_interval = 600000"}}
	eachRabbit(t, o, func(m *migration) {
		t, old, other, plain := m.t, m.there(), m.connect(m.old.AddVHost(m.t, "other")), amqp.Publishing{}
		m.old.API(t, "PUT", "policies/%2F/retry", `{"pattern":"^later$","definition":{"message-ttl":3600000,"dead-letter-exchange":""}}`, nil)
		m.old.API(t, "PUT", "parameters/shovel/%2F/own", `{"value":{"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://","dest-queue":"b"}}`, nil)
		backlogs := map[string]amqp.Table{"classic": {"x-odd": 1}, "quorum": {"x-queue-type": "quorum"}, "later": nil, "full": {"x-max-length": 20},
			"exact": {"x-max-length-bytes": 40}}
		for name, args := range backlogs {
			old.declare(name, args)
			old.send(name, 0, 20, plain)
		}
		_, err := old.QueueDeclare("auto", true, true, false, false, nil)
		old.ok(err)
		old.ok(old.QueueBind("auto", "auto.#", "amq.topic", false, nil))
		old.send("auto", 0, 1000, plain)
		old.declare("each", amqp.Table{"x-dead-letter-exchange": ""})
		old.send("each", 0, 3, amqp.Publishing{Expiration: "3600000"})
		old.declare("due", nil)
		old.declare("soon", amqp.Table{"x-message-ttl": 3000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "due"})
		other.declare("forgotten", nil)
		other.send("forgotten", 0, 7, plain)
		other.close()
		for _, name := range []string{"classic", "quorum"} {
			_, _, err := old.Get(name, false)
			old.ok(err)
		}

		before := m.run("definitions", "export")
		m.wantParts(m.run("migrate", "--from", m.from, "plan"), "shovel 'own' in vhost '/' is imported disabled", "retry queues", "x-odd",
			"vhost 'other': 7 messages in 1 queues", "user 'guest' in vhost '/'")
		if m.run("definitions", "export") != before || m.rabbitLists("users", "brokerd.migration") {
			t.Error("the plan has changed a broker")
		}
		m.run("migrate", "start", "--from", m.from, "--vhosts", "/")
		m.wantParts(m.run("shovels", "list"), "disabled")
		m.old.API(t, "DELETE", "parameters/shovel/%2F/own", nil, nil)
		moved := m.here()
		moved.send("full", -5, 0, plain)
		old.send("soon", 0, 4, plain)
		if out, err := m.try("migrate", "finish", "--wait", "1ms", "--ignore-idle-clients"); err == nil {
			t.Fatalf("the finish has succeeded:\n%s", out)
		}
		m.awaitObstacles("publisher", "'forgotten' in vhost 'other' has 7 messages at RabbitMQ, but its vhost was not chosen",
			"'classic' in vhost '/' has 1 messages at RabbitMQ, 1 of them unacknowledged",
			"'quorum' in vhost '/' has 1 messages at RabbitMQ, 1 of them unacknowledged",
			"'later' in vhost '/' has 20 messages at RabbitMQ that wait to expire", "'each' in vhost '/' has 3 messages at RabbitMQ that wait to expire",
			"'full' in vhost '/' has 5 messages at RabbitMQ: the queue at brokerd has reached its length limit")
		doctor, _ := m.try("doctor") // its exit code reflects the warning
		m.wantParts(doctor, "cannot move the messages of queue 'full'")
		old.close()
		m.expect(moved.subscribe("full", nil), -5, 20)
		m.expect(moved.subscribe("due", nil), 0, 4)

		m.revokePermissions() // a start restores them, also for a vhost that it does not name
		m.run("migrate", "start", "--from", m.from, "--vhosts", "other")
		m.run("migrate", "finish", "--restart-delays", "--wait", "2m")
		for name, want := range map[string]int{"classic": 20, "quorum": 20, "later": 20, "exact": 20, "auto": 1000, "each": 3, "soon": 0} {
			if got := depth(t, moved.Channel, name); got != want {
				t.Errorf("%s has %d messages, want %d", name, got, want)
			}
		}
		m.expect(m.connect(m.nodes[0].url()+"other").subscribe("forgotten", nil), 0, 7)
		m.awaitCleanUp()
	})
}

// revokePermissions takes the vhost / from the migration's user.
func (m *migration) revokePermissions() {
	var users []struct{ Name string }
	m.old.API(m.t, "GET", "users", nil, &users)
	for _, u := range users {
		if strings.HasPrefix(u.Name, "brokerd.migration") {
			m.old.API(m.t, "DELETE", "permissions/%2F/"+u.Name, nil, nil)
		}
	}
}

// TestMigrationBridge checks what applications see while they are at different brokers, and then
// aborts the migration.
func TestMigrationBridge(t *testing.T) {
	eachRabbit(t, testrabbit.Options{Version: testrabbit.V4, Config: []string{"max_message_size = 4096"}}, func(m *migration) {
		t, old, plain := m.t, m.there(), amqp.Publishing{}
		for name, args := range map[string]amqp.Table{"pulled": nil, "witness": nil, "returned": nil, "polled": nil, "back": nil, "large": nil,
			"asked-here": nil, "asked-there": nil, "limited": {"x-queue-type": "quorum", "x-delivery-limit": 0}} {
			old.declare(name, args)
		}
		old.ok(old.QueueBind("witness", "pulled.#", "amq.topic", false, nil))
		old.send("limited", 0, 100, plain)
		m.run("migrate", "start", "--from", m.from, "--prefetch", "8")
		moved := m.here()
		m.checkProperties(old, moved)
		m.checkRefusal(old, moved)
		m.checkNewQueues(old, moved)
		m.checkReplies(old, moved, "asked-here")
		m.checkReplies(moved, old, "asked-there")

		// A slow consumer makes the transfer pause, which must not count as a failed delivery.
		slow := moved.subscribe("limited", nil)
		m.until("the transfer is ahead", func() bool { return depth(t, moved.Channel, "limited") > 16 })
		m.expect(slow, 0, 100)
		old.send("polled", 0, 1, plain)
		m.until("basic.get gets the message", func() bool {
			_, ok, err := moved.Get("polled", true)
			moved.ok(err)
			return ok
		})

		moved.send("back", 0, 500, plain)
		moved.close()
		m.run("migrate", "abort", "--wait", "2m")
		m.expect(old.subscribe("back", nil), 0, 500)
		for _, list := range []string{"users", "queues?disable_stats=true&columns=name"} {
			m.until("the migration leaves no "+list, func() bool { return !m.rabbitLists(list, "brokerd.migration") })
		}
	})
}

func (m *migration) checkProperties(old, moved *migrationClient) {
	p := amqp.Publishing{ContentType: "a/b", ContentEncoding: "c", DeliveryMode: 2, Priority: 3, CorrelationId: "d", ReplyTo: "e",
		Expiration: "600000", MessageId: "f", Timestamp: time.Unix(1e9, 0), Type: "g", UserId: "guest", AppId: "h",
		Headers: amqp.Table{"n": int16(7), "nested": amqp.Table{"b": []byte{0xff}}, "CC": []any{"nowhere"}}}
	content := func(d amqp.Delivery) amqp.Delivery {
		d.Acknowledger, d.ConsumerTag, d.DeliveryTag = nil, "", 0
		return d
	}
	old.send("pulled", 0, 1, p)
	want := content(m.expect(old.subscribe("witness", nil), 0, 1))
	if got := content(m.expect(moved.subscribe("pulled", nil), 0, 1)); !reflect.DeepEqual(got, want) {
		m.t.Errorf("moved message:\n%+v, want\n%+v", got, want)
	}
	moved.send("returned", 0, 1, p)
	got := content(m.expect(old.subscribe("returned", nil), 0, 1))
	want.Exchange, want.RoutingKey, want.Headers["x-migration-exchange"] = got.Exchange, "returned.key", "amq.topic"
	if !reflect.DeepEqual(got, want) {
		m.t.Errorf("returned message:\n%+v, want\n%+v", got, want)
	}
}

// checkRefusal checks that a message that is too large for RabbitMQ reaches its consumer once that
// has moved.
func (m *migration) checkRefusal(old, moved *migrationClient) {
	old.subscribe("large", nil)
	moved.ok(moved.Publish("", "large", false, false, amqp.Publishing{Body: make([]byte, 5000)}))
	m.until("the status names the refusal", func() bool { return strings.Contains(m.run("migrate", "status"), "message size 5000") })
	deliveries := moved.subscribe("large", nil)
	select {
	case d := <-deliveries:
		moved.ok(d.Ack(false))
	case <-time.After(2 * patience):
		m.t.Fatal("the migration keeps the refused message")
	}
}

// checkReplies sends a request with an exclusive reply queue to a server at the other broker.
func (m *migration) checkReplies(client, server *migrationClient, queue string) {
	q, err := client.QueueDeclare("", false, true, true, false, nil)
	client.ok(err)
	replies := client.subscribe(q.Name, nil)
	client.send(queue, 0, 1, amqp.Publishing{ReplyTo: q.Name})
	request := m.expect(server.subscribe(queue, nil), 0, 1)
	server.ok(server.Publish("", request.ReplyTo, false, false, amqp.Publishing{Body: []byte("1")}))
	if d := m.expect(replies, 1, 2); d.RoutingKey != q.Name {
		m.t.Errorf("the reply has the key %q, want %q", d.RoutingKey, q.Name)
	}
}

// checkNewQueues declares durable, auto-delete and exclusive queues at each broker, and publishes
// to them at the other.
func (m *migration) checkNewQueues(old, moved *migrationClient) {
	var checks []func()
	clients := []*migrationClient{old, moved}
	for i, c := range clients {
		for j, name := range []string{fmt.Sprint("durable", i), fmt.Sprint("auto", i), ""} {
			q, err := c.QueueDeclare(name, j < 2, j == 1, j == 2, false, nil)
			c.ok(err)
			word := fmt.Sprintf("new%d%d", i, j)
			c.ok(c.QueueBind(q.Name, word+".#", "amq.topic", false, nil))
			deliveries := c.subscribe(q.Name, nil)
			checks = append(checks, func() {
				m.until("both brokers have "+word, func() bool {
					return m.rabbitLists("bindings", word) && strings.Contains(m.run("bindings", "list"), word)
				})
				clients[1-i].send(word, 0, 20, amqp.Publishing{})
				if d := m.expect(deliveries, 0, 20); d.RoutingKey != word+".key" {
					m.t.Errorf("a message of %s has the key %q", q.Name, d.RoutingKey)
				}
			})
		}
	}
	for _, check := range checks {
		check()
	}
}

// TestMigrationStream copies a stream in both directions, across a restart of the node. RabbitMQ
// collects no statistics, and refuses the password of the migration's own user.
func TestMigrationStream(t *testing.T) {
	config := []string{"management_agent.disable_metrics_collector = true",
		"credential_validator.validation_backend = rabbit_credential_validator_password_regexp", "credential_validator.regexp = ^[a-z]"}
	eachRabbit(t, testrabbit.Options{Version: testrabbit.V4, Config: config}, func(m *migration) {
		old, plain, first := m.there(), amqp.Publishing{}, amqp.Table{"x-stream-offset": "first"}
		old.declare("log", amqp.Table{"x-queue-type": "stream"})
		old.declare("unused", amqp.Table{"x-queue-type": "stream"})
		old.send("log", 0, 600, plain)
		start := []string{"migrate", "start", "--from", m.from, "--amqp", "amqp://" + m.old.AMQP}
		refusal, _ := m.try(start...)
		m.wantParts(refusal, "refused for user 'operator'")
		m.old.API(m.t, "PUT", "permissions/%2F/operator", `{"configure":".*","write":".*","read":".*"}`, nil)
		m.wantParts(m.run(start...), "streams get new offsets", "uses the login of 'operator'")
		refusal, _ = m.try("migrate", "start", "--from", m.from, "--amqp", "amqp://"+m.nodes[0].addr)
		m.wantParts(refusal, "leads to this cluster")
		moved := m.here()
		reader := moved.subscribe("log", first)
		m.expect(reader, 0, 600)
		moved.send("log", 600, 610, amqp.Publishing{UserId: "guest"})
		if d := m.expect(old.subscribe("log", first), 0, 610); d.Headers["x-migration-offset"] != int64(609) {
			m.t.Errorf("the copy at RabbitMQ has the headers %v, want the offset 609", d.Headers)
		}
		m.nodes[0].stop()
		old.send("log", 610, 700, plain)
		old.close()
		m.nodes[0].start()
		m.run("migrate", "finish", "--wait", "2m")
		moved = m.here()
		last := m.expect(moved.subscribe("log", first), 0, 700)
		if n := depth(m.t, moved.Channel, "log"); n != 700 || last.Headers["x-migration-offset"] != int64(699) || last.RoutingKey != "log.key" {
			m.t.Errorf("the stream has %d messages, want 700; the last is %+v", n, last)
		}
	})
}
