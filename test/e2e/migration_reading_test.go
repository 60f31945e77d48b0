//go:build e2e

package e2e

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire10"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	streamclient "github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
)

// TestMigrationReadsOnce has the cases in which the way of reading could harm messages or RabbitMQ.
// They share one migration, which must find no loss.
func TestMigrationReadsOnce(t *testing.T) {
	eachRabbit(t, testrabbit.Options{Version: testrabbit.V4, Plugins: []string{"rabbitmq_stream"}}, func(m *migration) {
		old, line := m.there(), testnet.NewProxy(m.t, m.old.AMQP)
		// Each case prepares RabbitMQ, and returns what it does during the migration.
		cases := []func(){m.largeBacklog(old, line), m.equalBodies(old), m.compressedStream(old), m.pollingWorker(old)}
		if m.rabbitLists("overview", "rabbitmq_version:4.") {
			cases = append(cases, m.publishersOfEachProtocol(old))
		}
		m.run("migrate", "start", "--from", m.from, "--amqp", "amqp://"+line.Address())
		for _, check := range cases {
			check()
		}
		old.send("guarded", 50, 60, amqp.Publishing{Expiration: "3600000"}) // its worker has paused
		old.close()
		m.run("migrate", "finish", "--wait", "2m")
		m.expect(m.here().subscribe("guarded", nil), 50, 60)
	})
}

func (c *migrationClient) publish(queue string, p amqp.Publishing) {
	c.t.Helper()
	p.DeliveryMode = amqp.Persistent
	confirm, err := c.PublishWithDeferredConfirm("", queue, false, false, p)
	c.ok(err)
	if !confirm.Wait() {
		c.t.Fatalf("a message to %s was refused", queue)
	}
}

// largeBacklog has a slow worker at the other broker, first at brokerd and then at RabbitMQ. The
// migration must stay only a few messages ahead of it.
func (m *migration) largeBacklog(old *migrationClient, line *testnet.Proxy) func() {
	const backlog, size, ahead = 20, 4 << 20, 12
	fill := func(c *migrationClient, queue string) {
		for range backlog {
			c.publish(queue, amqp.Publishing{Body: make([]byte, size)})
		}
	}
	work := func(c *migrationClient, queue string) {
		defer c.close()
		before := line.Passed()
		c.ok(c.Qos(1, 0, false))
		deliveries, err := c.Consume(queue, "", false, false, false, false, nil)
		c.ok(err)
		for done := range backlog {
			select {
			case d := <-deliveries:
				m.until("the transfer is ahead", func() bool { return depth(m.t, c.Channel, queue) >= min(2, backlog-done-1) })
				if passed := int((line.Passed() - before) / size); passed > min(done+ahead, backlog+1) {
					m.t.Fatalf("%d messages of %s have passed when the worker has done %d", passed, queue, done)
				}
				c.ok(d.Ack(false))
			case <-time.After(2 * patience):
				m.t.Fatalf("message %d of %s does not come", done, queue)
			}
		}
		c.ok(c.Close()) // waits until the broker has the acknowledgements
	}
	old.declare("documents", nil)
	old.declare("answers", nil)
	fill(old, "documents")
	return func() {
		work(m.here(), "documents")
		m.here().withClose(func(moved *migrationClient) { fill(moved, "answers") })
		work(m.there(), "answers")
	}
}

// equalBodies has jobs that differ only in a header, and a worker at each broker.
func (m *migration) equalBodies(old *migrationClient) func() {
	const jobs = 3000
	old.declare("jobs", nil)
	for n := range jobs {
		old.ok(old.Publish("", "jobs", false, false, amqp.Publishing{Body: []byte("same"), Headers: amqp.Table{"x-tenant-id": fmt.Sprint(n)}}))
	}
	m.until("RabbitMQ has the jobs", func() bool { return depth(m.t, old.Channel, "jobs") == jobs })
	return func() {
		stays, moved := m.there(), m.here()
		defer stays.close()
		defer moved.close()
		remote, local := stays.subscribe("jobs", nil), moved.subscribe("jobs", nil)
		m.until("the first job has moved", func() bool { return depth(m.t, moved.Channel, "jobs") > 0 })
		done, redelivered := make(map[any]bool), 0
		for range jobs {
			var d amqp.Delivery
			select {
			case d = <-remote:
			case d = <-local:
			case <-time.After(2 * patience):
				m.t.Fatalf("only %d jobs have come", len(done))
			}
			old.ok(d.Ack(false))
			done[d.Headers["x-tenant-id"]] = true
			if d.Redelivered {
				redelivered++
			}
		}
		if len(done) != jobs || redelivered > 2 {
			m.t.Errorf("%d of %d jobs are done, and %d were redelivered", len(done), jobs, redelivered)
		}
	}
}

// sendCompressed publishes the numbers in [from, to) to a stream at RabbitMQ as one batch.
func (m *migration) sendCompressed(stream string, from, to int) {
	var plain []byte
	for n := from; n < to; n++ {
		body := fmt.Append(nil, n)
		plain = ws.AppendMessage(plain, append(wire10.AppendDataHead(nil, len(body)), body...))
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err := w.Write(plain)
	testmust.Succeed(m.t, err)
	testmust.Succeed(m.t, w.Close())

	confirmed := make(chan struct{})
	c, err := streamclient.Dial(m.t.Context(), m.old.Stream, streamclient.Options{Timeout: patience, Confirmed: func(uint8, []uint64) { close(confirmed) }})
	testmust.Succeed(m.t, err)
	defer c.Close()
	testmust.Succeed(m.t, c.DeclarePublisher(0, "", stream))
	testmust.Succeed(m.t, c.Write(func(b []byte) []byte {
		b = ws.AppendFrame(b, ws.Publish, uint8(0), uint32(1), uint64(1))
		b = ws.SubBatch{Compression: uint8(convert.Gzip), Count: to - from, Size: len(plain), Data: packed.Bytes()}.Append(b)
		ws.SetSize(b)
		return b
	}))
	select {
	case <-confirmed:
	case <-time.After(patience):
		m.t.Fatalf("the batch is not confirmed: %v", c.Err())
	}
}

// compressedStream has compressed batches before and after messages of AMQP 0-9-1.
func (m *migration) compressedStream(old *migrationClient) func() {
	p := amqp.Publishing{DeliveryMode: amqp.Persistent, Priority: 3, Type: "t", AppId: "a", MessageId: "m", ReplyTo: "r",
		Headers: amqp.Table{"long": overShortString, "n": int32(7)}}
	old.declare("events", streamType)
	m.sendCompressed("events", 0, 600)
	old.send("events", 600, 610, p)
	m.sendCompressed("events", 610, 620)
	return func() {
		m.here().withClose(func(moved *migrationClient) {
			reader := moved.subscribe("events", fromFirst)
			d := m.expect(reader, 0, 610)
			got := amqp.Publishing{DeliveryMode: d.DeliveryMode, Priority: d.Priority, Type: d.Type, AppId: d.AppId, MessageId: d.MessageId,
				ReplyTo: d.ReplyTo, Headers: amqp.Table{"long": d.Headers["long"], "n": d.Headers["n"]}}
			if !reflect.DeepEqual(got, p) || d.RoutingKey != "events.key" || d.Headers["x-migration-offset"] != int64(609) {
				m.t.Errorf("the copy is %+v, want %+v", d, p)
			}
			m.sendCompressed("events", 620, 630)
			m.expect(reader, 610, 630)
		})
	}
}

// pollingWorker uses basic.get on a work queue whose TTL is only a safety net.
func (m *migration) pollingWorker(old *migrationClient) func() {
	const jobs = 50
	old.declare("guarded", amqp.Table{"x-message-ttl": 3_600_000, "x-dead-letter-exchange": "amq.fanout"})
	return func() {
		old.send("guarded", 0, jobs, amqp.Publishing{})
		m.here().withClose(func(moved *migrationClient) {
			for range jobs {
				m.until("the worker gets a job", func() bool {
					_, ok, err := moved.Get("guarded", true)
					moved.ok(err)
					return ok
				})
			}
		})
	}
}

// publishersOfEachProtocol has connected publishers whose messages must not be requeued, and a backlog
// in which a second reading would leave its trace.
func (m *migration) publishersOfEachProtocol(old *migrationClient) func() {
	const backlog, sample = 200, 16
	nested, ttl := amqp.Table{"nested": amqp.Table{"a": "b"}}, amqp.Table{"x-message-ttl": 59_000}
	old.declare("brief10", ttl)
	old.declare("brief091", ttl)
	old.declare("counted", quorumType)
	old.send("counted", 0, backlog, amqp.Publishing{})
	native := m.connect10(m.old.AMQP)
	sender, err := native.session.NewSender(m.t.Context(), "/exchanges/amq.topic/brief10.key", nil)
	old.ok(err)
	return func() {
		moved, moved10 := m.here(), m.connect10(m.nodes[0].addr)
		defer moved.close()
		defer moved10.close()
		defer native.close()
		old.ok(sender.Send(m.t.Context(), &amqp10.Message{Data: [][]byte{{'0'}}, Properties: &amqp10.MessageProperties{Subject: new("kept")}}, nil))
		if got := moved10.receive("brief10", 1)[0].Properties; got == nil || got.Subject == nil {
			m.t.Errorf("the message from AMQP 1.0 has the properties %+v", got)
		}
		old.send("brief091", 0, 1, amqp.Publishing{Headers: nested})
		if d := m.expect(moved.subscribe("brief091", nil), 0, 1); !reflect.DeepEqual(d.Headers, nested) {
			m.t.Errorf("the message from 0-9-1 has the headers %v", d.Headers)
		}
		m.expect(moved.subscribe("counted", nil), 0, backlog)
		var redeliveries int
		m.until("RabbitMQ's statistics have the backlog", func() bool {
			var q struct {
				Stats struct{ Ack, Redeliver int } `json:"message_stats"`
			}
			m.old.API(m.t, "GET", "queues/%2F/counted", nil, &q)
			redeliveries = q.Stats.Redeliver
			return q.Stats.Ack >= backlog-sample // they leave out what has moved over AMQP 1.0
		})
		if redeliveries > sample {
			m.t.Errorf("%d messages were read twice", redeliveries)
		}
	}
}

// TestMigrationNamesWhatOneReadingLoses has a queue with both kinds of messages, whose TTL forbids a
// second reading.
func TestMigrationNamesWhatOneReadingLoses(t *testing.T) {
	t.Parallel()
	m := newMigration(t, 1, testrabbit.Options{Version: testrabbit.V4})
	m.there().withClose(func(old *migrationClient) { old.declare("mixed", amqp.Table{"x-message-ttl": 59_000}) })
	m.run("migrate", "start", "--from", m.from)
	m.sendKinds("mixed", "utst") // the first shows that the queue needs AMQP 1.0
	out, err := m.try("migrate", "finish", "--wait", "2m")
	if n := depth(t, m.here().Channel, "mixed"); err == nil || n != 4 {
		t.Errorf("the finish has ended with %v, and moved %d of 4 messages", err, n)
	}
	m.wantParts(out, "messages from AMQP 0-9-1 in queue 'mixed'", "tables and arrays")
}

// TestLinksFitTheirWindows has shovels of both protocols that take over a backlog of large messages.
func TestLinksFitTheirWindows(t *testing.T) {
	t.Parallel()
	m := newMigration(t, 1, testrabbit.Options{Version: testrabbit.V4})
	old, moved := m.there(), m.here()
	hasCount := func(n int) bool { return m.rabbitLists("consumers", fmt.Sprintf("prefetch_count:%d ", n)) }
	hasCredit := func(n int) bool {
		var connections []struct{ Name, Protocol string }
		m.old.API(t, "GET", "connections", nil, &connections)
		i := slices.IndexFunc(connections, func(c struct{ Name, Protocol string }) bool { return strings.HasPrefix(c.Protocol, "AMQP 1") })
		return i >= 0 && m.rabbitLists("connections/"+url.PathEscape(connections[i].Name)+"/sessions", fmt.Sprintf("credit:%d ", n))
	}
	for queue, c := range map[string]struct {
		source    string
		hasWindow func(int) bool
	}{
		"over091": {`"src-queue": "over091"`, hasCount},
		"over10":  {`"src-protocol": "amqp10", "src-address": "/queues/over10"`, hasCredit},
	} {
		old.declare(queue, nil)
		moved.declare(queue, nil)
		for range 3 {
			old.publish(queue, amqp.Publishing{Body: make([]byte, 4<<20)})
		}
		m.nodes[0].storeParameter("shovel", queue,
			fmt.Sprintf(`{"src-uri": "amqp://guest:guest@%s", %s, "dest-uri": "amqp://", "dest-queue": %q}`, m.old.AMQP, c.source, queue))
		m.until("the window fits the messages of "+queue, func() bool { return c.hasWindow(7) })
		old.send(queue, 0, 2000, amqp.Publishing{})
		m.until("the window is full for "+queue, func() bool { return c.hasWindow(1000) })
		m.until("all messages have come once", func() bool { return depth(t, moved.Channel, queue) == 2003 })
	}
}
