//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"reflect"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testrabbit"
)

// TestMigrationLosesNothing has the cases in which a migration could drop messages or their fields.
// They share one migration, from a RabbitMQ that allows few channels.
func TestMigrationLosesNothing(t *testing.T) {
	t.Parallel()
	m := newMigration(t, 1, testrabbit.Options{Version: testrabbit.V4, Config: []string{"channel_max = 8", "session_max_per_connection = 4"}},
		"amqp.max_message_size", "4096")
	old := m.there()
	// Each case prepares RabbitMQ, and returns what it does during the migration.
	cases := []func(){m.fieldsOf10(old), m.moreQueuesThanChannels(old), m.autoDeleteBacklog(old), m.troubleAndDeliveryLimit(old),
		m.replacedStream(old)}
	old.declareAutoDelete("unread")
	m.connect10(m.old.AMQP).send("unread", &amqp10.Message{Value: "text"}).close()
	m.wantParts(m.run("migrate", "start", "--from", m.from, "--prefetch", "16"), "keep only what RabbitMQ shows over 0-9-1")
	for _, check := range cases {
		check()
	}
	if warnings := m.status().Warnings; len(warnings) > 0 {
		t.Errorf("before the finish: %q", warnings)
	}

	old.close()
	out, err := m.try("migrate", "finish", "--wait", "2m")
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 || len(m.status().Warnings) != 1 {
		t.Errorf("the finish has ended with %v, want 1 for one loss:\n%s", err, out)
	}
	m.wantParts(out, "is finished", "messages from AMQP 1.0 in queue 'unread'")
	if n := depth(t, m.here().Channel, "unread"); n != 1 {
		t.Errorf("the auto-delete queue has %d messages after the finish, want 1", n)
	}
}

var (
	quorumType = amqp.Table{"x-queue-type": "quorum"}
	streamType = amqp.Table{"x-queue-type": "stream"}
	fromFirst  = amqp.Table{"x-stream-offset": "first"}
)

func (c *migrationClient) withClose(f func(*migrationClient)) {
	defer c.close()
	f(c)
}

func (c *migrationClient) declareAutoDelete(name string) {
	c.t.Helper()
	_, err := c.QueueDeclare(name, true, true, false, false, nil)
	c.ok(err)
	c.ok(c.QueueBind(name, name+".#", "amq.topic", false, nil))
}

// moreQueuesThanChannels gives each of many queues a consumer here, all at the same time.
func (m *migration) moreQueuesThanChannels(old *migrationClient) func() {
	const queues = 20
	for i := range queues {
		old.declare(fmt.Sprint("many", i), nil)
		old.send(fmt.Sprint("many", i), 0, 1, amqp.Publishing{})
	}
	return func() {
		m.here().withClose(func(moved *migrationClient) {
			var all []<-chan amqp.Delivery
			for i := range queues {
				all = append(all, moved.subscribe(fmt.Sprint("many", i), nil))
			}
			for _, deliveries := range all {
				m.expect(deliveries, 0, 1)
			}
		})
	}
}

// autoDeleteBacklog lets a worker visit brokerd while another stays at RabbitMQ, and then lets a
// worker move for good. Each leaves one of the two queues without a consumer.
func (m *migration) autoDeleteBacklog(old *migrationClient) func() {
	const backlog = 300
	stays, moves := m.there(), m.there()
	for _, name := range []string{"visited", "left"} {
		old.declareAutoDelete(name)
		old.send(name, 0, backlog, amqp.Publishing{})
	}
	resident := stays.subscribe("visited", nil)
	moves.subscribe("left", nil)
	return func() {
		got := make(map[string]bool)
		m.here().withClose(func(visitor *migrationClient) { m.collect(visitor.subscribe("visited", nil), got, 20) })
		m.collect(resident, got, backlog)
		stays.close()
		m.until("the queue goes with its last consumer", func() bool { return !strings.Contains(m.run("queues", "list"), "visited") })

		clear(got)
		deliveries := m.here().subscribe("left", nil) // it stays through the finish, which must find no loss
		m.collect(deliveries, got, 1)
		moves.close()
		m.collect(deliveries, got, backlog)
	}
}

// collect acknowledges deliveries until got has n different bodies.
func (m *migration) collect(deliveries <-chan amqp.Delivery, got map[string]bool, n int) {
	m.t.Helper()
	for len(got) < n {
		select {
		case d := <-deliveries:
			if err := d.Ack(false); err != nil {
				m.t.Fatalf("after %d of %d messages: %v", len(got), n, err)
			}
			got[string(d.Body)] = true
		case <-time.After(2 * patience):
			m.t.Fatalf("only %d of %d messages have come", len(got), n)
		}
	}
}

// troubleAndDeliveryLimit makes the migration take and give up a message more often than its
// delivery limit allows.
func (m *migration) troubleAndDeliveryLimit(old *migrationClient) func() {
	const limit = 2
	old.declare("limit", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": limit})
	old.ok(old.Publish("", "limit", false, false, amqp.Publishing{Body: make([]byte, 5000)}))
	return func() {
		for range limit + 1 {
			m.here().withClose(func(moved *migrationClient) {
				moved.subscribe("limit", nil)
				m.until("brokerd refuses the message", func() bool { return m.status().state("limit") == "stuck" })
			})
			m.until("the migration gives up", func() bool { return m.status().state("limit") == "idle" })
		}
		m.until("RabbitMQ still has the message", func() bool {
			_, ok, err := old.Get("limit", true)
			old.ok(err)
			return ok
		})
	}
}

// replacedStream deletes and declares a stream at RabbitMQ, so that its offsets start over. RabbitMQ
// cannot deliver its last messages over AMQP 1.0.
func (m *migration) replacedStream(old *migrationClient) func() {
	old.declare("log", streamType)
	old.send("log", 0, 10, amqp.Publishing{})
	return func() {
		m.here().withClose(func(moved *migrationClient) {
			reader := moved.subscribe("log", fromFirst)
			m.expect(reader, 0, 10)
			_, err := old.QueueDelete("log", false, false, false)
			old.ok(err)
			old.declare("log", streamType)
			old.send("log", 10, 13, amqp.Publishing{})
			old.send("log", 13, 15, amqp.Publishing{Headers: amqp.Table{"x-nothing": nil}})
			m.expect(reader, 10, 15)
		})
	}
}

// fieldsOf10 compares messages of AMQP 1.0 that have moved with those that were sent. They share their
// queues with a message whose header only 0-9-1 can show.
func (m *migration) fieldsOf10(old *migrationClient) func() {
	message := func(body any) *amqp10.Message {
		msg := &amqp10.Message{Header: &amqp10.MessageHeader{Durable: true}, ApplicationProperties: map[string]any{"n": uint64(1)},
			Properties: &amqp10.MessageProperties{MessageID: uint64(5), CorrelationID: uint64(7), To: new("/queues/q"), Subject: new("order"),
				ReplyTo: new("/queues/r"), GroupID: new("g"), GroupSequence: new(uint32(3)), ReplyToGroupID: new("h"),
				CreationTime: new(time.UnixMilli(1700000000250)), AbsoluteExpiryTime: new(time.Unix(4e9, 0))}}
		if data, ok := body.([]byte); ok {
			msg.Data = [][]byte{data}
		} else {
			msg.Value = body
		}
		return msg
	}
	messages := []*amqp10.Message{message([]byte("data")), message("value")}
	check := func(c *client10, queue string) {
		for i, got := range c.receive(queue, len(messages)) {
			want := messages[i]
			a, errA := (&amqp10.Message{Properties: got.Properties, ApplicationProperties: got.ApplicationProperties, Data: got.Data, Value: got.Value}).MarshalBinary()
			b, errB := (&amqp10.Message{Properties: want.Properties, ApplicationProperties: want.ApplicationProperties, Data: want.Data, Value: want.Value}).MarshalBinary()
			if errA != nil || errB != nil || string(a) != string(b) {
				m.t.Errorf("message %d of %s:\n%q, want\n%q", i, queue, a, b)
			}
		}
	}
	nested := amqp.Table{"nested": amqp.Table{"a": "b"}}
	queues := map[string]amqp.Table{"classic10": nil, "quorum10": quorumType, "stream10": streamType, "back10": nil}
	for name, args := range queues {
		old.declare(name, args)
	}
	old.declareAutoDelete("auto10")
	worker := m.there()
	old.send("auto10", 0, 5, amqp.Publishing{}) // these fill the worker's window
	worker.subscribe("auto10", nil)
	sender, moving := m.connect10(m.old.AMQP), []string{"classic10", "quorum10", "stream10", "auto10"}
	for _, name := range moving {
		sender.send(name, messages...)
	}
	sender.close()
	old.send("classic10", 0, 1, amqp.Publishing{Headers: nested})
	return func() {
		moved, back := m.connect10(m.nodes[0].addr), m.connect10(m.old.AMQP)
		defer moved.close()
		defer back.close()
		for _, name := range moving {
			check(moved, name)
		}
		worker.close()
		moved.send("back10", messages...)
		check(back, "back10")
		m.here().withClose(func(c *migrationClient) {
			if d := m.expect(c.subscribe("classic10", nil), 0, 1); !reflect.DeepEqual(d.Headers, nested) {
				m.t.Errorf("the message from 0-9-1 has the headers %v, want %v", d.Headers, nested)
			}
		})
	}
}

// client10 is a session of AMQP 1.0 whose errors fail the test.
type client10 struct {
	t       *testing.T
	session *amqp10.Session
	close   func()
}

func (m *migration) connect10(address string) *client10 {
	m.t.Helper()
	conn, err := amqp10.Dial(m.t.Context(), "amqp://guest:guest@"+address, nil)
	if err != nil {
		m.t.Fatal(err)
	}
	c := &client10{t: m.t, close: func() { _ = conn.Close() }} // it may be closed already
	m.t.Cleanup(c.close)
	if c.session, err = conn.NewSession(m.t.Context(), nil); err != nil {
		m.t.Fatal(err)
	}
	return c
}

func (c *client10) send(queue string, messages ...*amqp10.Message) *client10 {
	c.t.Helper()
	sender, err := c.session.NewSender(c.t.Context(), "/queues/"+queue, nil)
	for i := 0; i < len(messages) && err == nil; i++ {
		err = sender.Send(c.t.Context(), messages[i], nil)
	}
	if err != nil {
		c.t.Fatalf("sending to %s: %v", queue, err)
	}
	return c
}

// receive takes the first n messages of a queue or stream.
func (c *client10) receive(queue string, n int) (messages []*amqp10.Message) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*patience)
	defer cancel()
	options := new(amqp10.ReceiverOptions)
	if strings.HasPrefix(queue, "stream") {
		options.Filters = []amqp10.LinkFilter{amqp10.NewLinkFilter("rabbitmq:stream-offset-spec", 0, "first")}
	}
	receiver, err := c.session.NewReceiver(ctx, "/queues/"+queue, options)
	for len(messages) < n && err == nil {
		var msg *amqp10.Message
		if msg, err = receiver.Receive(ctx, nil); err == nil {
			messages, err = append(messages, msg), receiver.AcceptMessage(ctx, msg)
		}
	}
	if err == nil {
		err = receiver.Close(ctx)
	}
	if err != nil {
		c.t.Fatalf("after %d messages of %s: %v", len(messages), queue, err)
	}
	return messages
}
