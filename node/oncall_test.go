package node_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// findingsAs returns a function for settlesAt, with the lines that show makes of each finding.
func (c *three) findingsAs(check string, show func(*adminv1.Finding) []string) func() []string {
	return func() (lines []string) {
		r := orPanic(c.Nodes[0].Admin().Diagnose(c.t.Context(), &adminv1.DiagnoseRequest{Checks: []string{check}}))
		for _, f := range r.GetFindings() {
			lines = append(lines, show(f)...)
		}
		return lines
	}
}

// wantChanges waits until the findings of a check name exactly these changes.
func (c *three) wantChanges(check string, want ...string) {
	c.t.Helper()
	c.settlesAt(c.findingsAs(check, func(f *adminv1.Finding) []string { return withoutTimes(f.Changes) }), want...)
}

func withoutTimes(changes []string) (texts []string) {
	for _, change := range changes {
		_, text, _ := strings.Cut(change, "Z: ")
		texts = append(texts, text)
	}
	return texts
}

// wantWhy waits for the diagnosis of a queue and its changes, as a user gets them.
func (c *three) wantWhy(user, queue string, want ...string) {
	c.t.Helper()
	c.settlesAt(func() []string {
		var summary struct {
			Why     string
			Changes []string
		}
		_, body := get(c.t, c.node(0), "/api/brokerd/queues/%2F/"+queue, user, "guest")
		orPanic(0, json.Unmarshal([]byte(body), &summary))
		return append(withoutTimes(summary.Changes), summary.Why)
	}, want...)
}

func TestPoisonInARetryLoop(t *testing.T) {
	testwait.Long(t)
	withSmallRecords(t, 2, func(c *three, t *testing.T) {
		ch := c.channel(t, 1)
		ch.declare("jobs", amqp.Table{"x-delivery-limit": 2, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "retry"})
		ch.declare("retry", amqp.Table{"x-message-ttl": 50, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs"})
		loops := c.findingsAs("looping_messages", func(f *adminv1.Finding) []string {
			return []string{fmt.Sprint(f.Severity, " ", f.Object, ": ", f.Evidence)}
		})
		orPanic(0, ch.Publish("", "jobs", false, false, amqp.Publishing{MessageId: "bad"}))
		for range 10 {
			orPanic(0, takeOne(ch, "jobs").Reject(false))
		}
		last := takeOne(ch, "jobs")
		if got := loops(); got != nil {
			t.Errorf("ten retries give %q", got)
		}
		orPanic(0, last.Reject(false))
		last = takeOne(ch, "jobs")
		c.settlesAt(loops, `SEVERITY_WARNING jobs: the message with routing key "jobs" and message_id "bad" was retried 10 times`)
		c.wantWhy("guest", "jobs", "retry_loop")
		c.awaitPage(t, "/api/brokerd/attention", `"name":"jobs","why":"retry_loop"`)
		orPanic(0, last.Ack(false))
		c.settlesAt(loops)

		var headers amqp.Table
		for range 11 {
			ch.send("", "retry", headers, "again")
			d := takeOne(ch, "jobs")
			headers = orPanic(d.Headers, d.Ack(false))
		}
		c.settlesAt(loops, `SEVERITY_INFO retry: the message with routing key "retry" was retried 10 times`)
	})
}

func (c *three) setPolicyIn(vhost, name, pattern string, priority int32, definition string) {
	c.commit(meta.PutPolicy{Policy: meta.Policy{VHost: vhost, Name: name, Pattern: pattern, Priority: priority, Definition: []byte(definition)}})
}

func TestLossesNameTheirChange(t *testing.T) {
	withSmallRecords(t, 2, func(c *three, t *testing.T) {
		ch := c.channel(t, 1)
		ch.exchange("inner", "topic", nil)
		orPanic(0, ch.ExchangeBind("inner", "#", "amq.topic", false, nil))
		for _, name := range []string{"orders", "invoices", "mail", "dead"} {
			ch.declare(name, nil)
			ch.bind(name, name+".*", "inner")
		}
		orPanic(0, ch.QueueUnbind("orders", "orders.*", "inner", nil))
		orPanic(0, ch.QueueUnbind("invoices", "invoices.*", "inner", nil)) // no message misses it
		ch.send("amq.topic", "orders.new", nil, "1")
		const unbound = "the binding from exchange 'inner' to queue 'orders' with key 'orders.*' was removed"
		c.wantChanges("unroutable_messages", unbound)
		c.wantWhy("guest", "orders", "no_consumers", unbound)

		c.commit(meta.PutVHost{VHost: meta.VHost{Name: "other"}})
		c.setPolicyIn("other", "foreign", ".*", 0, `{"max-length": 0}`)
		c.setPolicyIn("/", "weak", "^mail$", -1, `{"message-ttl": 900000}`)
		c.setPolicyIn("/", "letters", "^mail$", 0, `{"dead-letter-exchange": "amq.fanout"}`)
		c.setPolicyIn("/", "cap", "^mail$", 1, `{"max-length": 0}`)
		ch.declare("feeding", amqp.Table{"x-max-length": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
		orPanic(ch.QueueDelete("dead", false, false, false))
		ch.send("", "mail", nil, "1")
		ch.send("", "feeding", nil, "1")
		time.Sleep(5 * time.Second) // of fake time; the repair is no cause
		c.commit(meta.DeletePolicy{VHost: "/", Name: "cap"})
		c.wantChanges("lost_messages", "queue 'dead' was deleted",
			`policy 'letters' was created, and for queue 'mail' that changed dead-letter-exchange from unset to "amq.fanout"`,
			`policy 'cap' was created, and for queue 'mail' that changed max-length from unset to 0, dead-letter-exchange from "amq.fanout" to unset`)
	})
}

func TestRefusalsNameTheirChange(t *testing.T) {
	withSmallRecords(t, 1, func(c *three, t *testing.T) {
		ch := c.channel(t, 0)
		ch.declare("orders", nil)
		ch.send("", "orders", nil, "1")
		ch.exchange("events", "fanout", nil)
		c.addAnn(".*")
		keepTrying := func(try func(*amqp.Channel)) {
			for range 10 {
				if conn, err := c.DialAMQP("amqp://ann:guest@" + c.addr(0)); err == nil {
					try(orPanic(conn.Channel()))
					_ = conn.Close()
				}
			}
		}
		fetch := func(ch *amqp.Channel) { _, _, _ = ch.Get("orders", false) }

		orPanic(0, ch.ExchangeDelete("events", false, false))
		keepTrying(func(ch *amqp.Channel) {
			closed := ch.NotifyClose(make(chan *amqp.Error, 1))
			_ = ch.Publish("events", "", false, false, amqp.Publishing{})
			<-closed
		})
		c.wantChanges("failing_clients", "exchange 'events' was deleted")
		c.wantChanges("lost_messages", "exchange 'events' was deleted")

		const narrowed = "the permissions of user 'ann' in vhost '/' were changed: read"
		c.commit(meta.SetPermission{Permission: meta.Permission{User: "ann", VHost: "/", Configure: ".*", Write: ".*", Read: "^secret$"}})
		keepTrying(fetch)
		c.wantChanges("failing_clients", narrowed)
		c.wantChanges("queues_without_consumers", narrowed)
		c.wantWhy("guest", "orders", "no_consumers", narrowed)
		c.wantWhy("ann", "orders", "no_consumers") // she may list no permissions

		time.Sleep(time.Minute) // of fake time, which ends the series
		c.commit(meta.ClearPermission{User: "ann", VHost: "/"})
		keepTrying(fetch)
		c.wantChanges("failing_clients", narrowed, "the permissions of user 'ann' in vhost '/' were removed")
		if code, body := get(t, c.node(0), "/api/brokerd/queues/%2F/orders", "ann", "guest"); code == 200 {
			t.Errorf("a stranger to the vhost gets %s", body)
		}

		time.Sleep(time.Minute)
		c.commit(meta.DeleteUser{Name: "ann"})
		keepTrying(fetch)
		c.wantChanges("failing_clients", "user 'ann' was deleted")
	})
}

// delayIn declares a delaying exchange that holds two messages.
func (c *channel) delayIn(name string, autoDelete bool) {
	c.must(c.ExchangeDeclare(name, "x-delayed-message", true, autoDelete, false, false, amqp.Table{"x-delayed-type": "direct"}))
	c.send(name, "k", amqp.Table{"x-delay": 3600_000}, "1", "2")
}

func TestAuditCountsMessages(t *testing.T) {
	testwait.Long(t)
	withSmallRecords(t, 2, func(c *three, t *testing.T) {
		ch, ctx := c.channel(t, 1), t.Context()
		var want []string
		// Each queue has two ready messages and an unacknowledged one.
		fill := func(name, kind string, entries ...string) string {
			ch.declare(name, amqp.Table{"x-queue-type": kind})
			ch.send("", name, nil, "1", "2", "3")
			if kind != "stream" {
				takeOne(ch, name)
			}
			for _, e := range entries {
				want = append(want, name+" "+e)
			}
			return name
		}
		for i, n := range c.Nodes { // the leader, and another node
			admin, client := n.Admin(), c.channel(t, i)
			for _, kind := range []string{"classic", "quorum", "stream"} {
				orPanic(admin.DeleteQueue(ctx, &adminv1.DeleteQueueRequest{Vhost: "/", Name: fill(kind, kind, "DeleteQueue 3")}))
				orPanic(client.QueueDelete(fill(kind, kind, "DeleteQueue 3"), kind == "classic", false, false))
			}
			name := fill(fmt.Sprint("purged", i), "classic", "GetMessages 1", "PurgeQueue 1")
			orPanic(admin.GetMessages(ctx, &adminv1.GetMessagesRequest{Vhost: "/", Name: name, AckMode: adminv1.AckMode_ACK_MODE_ACKNOWLEDGE}))
			orPanic(admin.PurgeQueue(ctx, &adminv1.PurgeQueueRequest{Vhost: "/", Name: name}))

			ch.delayIn("later", false)
			request(t, c.node(i), "DELETE", "/api/exchanges/%2F/later", "", "guest", "guest")
			ch.delayIn("passing", true)
			ch.bind(name, "k", "passing")
			orPanic(0, client.QueueUnbind(name, "k", "passing", nil))
			want = append(want, "later DeleteExchange 2", name+" DeleteBinding 2", name+" DeleteQueue 1")
		}
		fill("last", "quorum", "DeleteQueue 3")
		ch.delayIn("later", false)
		orPanic(c.Nodes[0].Admin().DeleteVHost(ctx, &adminv1.DeleteVHostRequest{Name: "/"}))
		c.settlesAt(c.auditedCounts, append(want, "/ DeleteVHost 7")...)
	})
}

func (c *three) auditedCounts() (lines []string) {
	r, _ := c.Nodes[0].Admin().GetAudit(c.t.Context(), &adminv1.GetAuditRequest{}) // the trail may have no leader yet
	for _, e := range r.GetEntries() {
		if e.Uncounted {
			lines = append(lines, fmt.Sprint(e.Object, " ", e.Action, " at least ", e.GetMessages()))
		} else if e.Messages != nil {
			lines = append(lines, fmt.Sprint(e.Object, " ", e.Action, " ", e.GetMessages()))
		}
	}
	return lines
}

func TestAuditAdmitsWhatItCannotCount(t *testing.T) {
	testwait.Long(t)
	withSmallRecords(t, 3, func(c *three, t *testing.T) {
		for i, name := range []string{"here", "away"} {
			ch := c.channel(t, i)
			ch.declare(name, amqp.Table{"x-queue-leader-locator": "client-local"})
			ch.send("", name, nil, "1", "2")
		}
		c.settlesAt(c.auditedCounts)
		c.stop(1)
		time.Sleep(10 * time.Second) // of fake time, for the elections
		orPanic(c.Nodes[0].Admin().DeleteVHost(t.Context(), &adminv1.DeleteVHostRequest{Name: "/"}))
		c.settlesAt(c.auditedCounts, "/ DeleteVHost at least 2", "here DeleteQueue 2", "away DeleteQueue at least 0")
	})
}

func TestDelayedBacklogIsShown(t *testing.T) {
	withSmallRecords(t, 2, func(c *three, t *testing.T) {
		c.channel(t, 1).delayIn("later", false)
		for _, want := range []struct {
			path, text string
			nodes      int
		}{
			{"/api/exchanges/%2F/later", `"messages_delayed":2,`, 2},
			{"/api/exchanges?columns=name,messages_delayed", `"messages_delayed":2,`, 2},
			{"/metrics", "\nbrokerd_exchange_messages_delayed 2\n", 1},
			{"/metrics/per-object", `brokerd_exchange_messages_delayed{exchange="later",vhost="/"} 2`, 1},
		} {
			c.settlesAt(func() []string {
				found := 0
				for i := range c.Nodes {
					_, body := get(t, c.node(i), want.path, "guest", "guest")
					found += strings.Count(body, want.text)
				}
				return []string{fmt.Sprint(want.path, " on ", found)}
			}, fmt.Sprint(want.path, " on ", want.nodes))
		}
	})
}

func TestARemovedBindingShowsWithoutALoss(t *testing.T) {
	withSmallRecords(t, 1, func(c *three, t *testing.T) {
		ch, admin := c.channel(t, 0), c.Nodes[0].Admin()
		for _, name := range []string{"ship", "bill"} {
			ch.declare(name, nil)
			ch.bind(name, "order.*", "amq.topic")
		}
		orPanic(0, ch.QueueUnbind("ship", "order.*", "amq.topic", nil))
		orPanic(admin.DeleteBinding(t.Context(), &adminv1.DeleteBindingRequest{Binding: &adminv1.Binding{Vhost: "/", Source: "amq.topic",
			Destination: "bill", DestinationType: adminv1.DestinationType_DESTINATION_TYPE_QUEUE, RoutingKey: "order.*"}}))
		c.settlesAt(func() (lines []string) {
			for _, e := range orPanic(admin.GetAudit(t.Context(), &adminv1.GetAuditRequest{Object: "amq.topic"})).GetEntries() {
				lines = append(lines, e.Action+" "+e.Object)
			}
			return lines
		}, "DeclareBinding ship", "DeclareBinding bill", "DeleteBinding ship", "DeleteBinding bill")
		ch.bind("bill", "order.*", "amq.topic")
		c.wantChanges("removed_bindings", "the binding from exchange 'amq.topic' to queue 'ship' with key 'order.*' was removed")
		orPanic(ch.QueueDelete("ship", false, false, false))
		c.wantChanges("removed_bindings")
	})
}
