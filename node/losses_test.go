package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// settlesAt waits on fake time until got returns want, in any order.
func (c *three) settlesAt(got func() []string, want ...string) {
	c.t.Helper()
	slices.Sort(want)
	for end := time.Now().Add(time.Minute); ; time.Sleep(250 * time.Millisecond) {
		if list := slices.Sorted(slices.Values(got())); slices.Equal(list, want) {
			return
		} else if time.Now().After(end) {
			c.t.Fatalf("got\n%s\nwant\n%s", strings.Join(list, "\n"), strings.Join(want, "\n"))
		}
	}
}

func (c *three) lossesAt(client adminv1.LossServiceClient) func() []string {
	return func() (lines []string) {
		for _, l := range orPanic(client.ListLosses(c.t.Context(), &adminv1.ListLossesRequest{})).GetLosses() {
			user, _, _ := strings.Cut(strings.Join(l.Clients, " "), " ")
			line := fmt.Sprintln(l.Name, l.Reason, l.Messages, l.Status, l.Cause, strings.Join(l.RoutingKeys, " "), l.NearestBinding, user)
			lines = append(lines, strings.Join(strings.Fields(line), " "))
		}
		return lines
	}
}

func (c *three) lossWarnings() (lines []string) {
	r := &adminv1.DiagnoseRequest{Checks: []string{"lost_messages", "unroutable_messages"}, MinSeverity: adminv1.Severity_SEVERITY_WARNING}
	for _, f := range orPanic(c.Nodes[0].Admin().Diagnose(c.t.Context(), r)).GetFindings() {
		lines = append(lines, strings.TrimSpace(f.Check+" "+f.Object))
	}
	return lines
}

func takeOne(ch *channel, queue string) amqp.Delivery {
	for ; ; time.Sleep(10 * time.Millisecond) {
		if d, ok, err := ch.Get(queue, false); orPanic(ok, err) {
			return d
		}
	}
}

func TestLossesAreNamedAndOutliveTheirNode(t *testing.T) {
	testwait.Long(t)
	withSmallRecords(t, 3, func(c *three, t *testing.T) {
		ch, other := c.channel(t, 1), c.channel(t, 2)
		ch.declare("failures", amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
		for name, args := range map[string]amqp.Table{
			"capped": {"x-queue-type": "quorum"}, "purged": nil, "deleted": nil, "rejecting": nil, "brief": {"x-message-ttl": 1},
			"poisoned": {"x-delivery-limit": 0}, "forgotten": nil,
			"misspelt": {"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failurs"},
			"feeding":  {"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failures"},
		} {
			ch.declare(name, args)
			ch.send("", name, nil, "1", "2", "3")
		}
		for name, definition := range map[string]string{"capped": `{"max-length": 1}`, "forgotten": `{"expires": 1}`} {
			c.commit(meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: name[:3], Pattern: name, Definition: []byte(definition)}})
		}
		for _, key := range []string{"invoice.#", "order.*.created"} {
			orPanic(0, ch.QueueBind("purged", key, "amq.topic", false, nil))
		}
		ch.send("amq.topic", "order.europe.craeted", nil, "1", "2")
		orPanic(other.QueuePurge("purged", false))
		orPanic(other.QueueDelete("deleted", false, false, false))
		orPanic(0, takeOne(other, "rejecting").Reject(false))
		orPanic(0, takeOne(other, "poisoned").Reject(true))
		orPanic(other.QueuePurge("rejecting", false))
		orPanic(other.QueuePurge("poisoned", false))
		check := func() {
			t.Helper()
			c.settlesAt(c.lossesAt(c.Nodes[0].Admin()),
				"amq.topic unroutable 2 unexpected order.europe.craeted order.*.created guest",
				"brief expired 3 unexpected message-ttl=1 (argument)",
				"capped overflow 2 unexpected max-length=1 (policy 'cap')",
				"deleted deleted 3 requested guest",
				"failures dead-letter-refused 3 unexpected max-length=0 (argument)",
				"forgotten queue-expired 3 unexpected expires=1 (policy 'for')",
				`misspelt dead-letter-unroutable 3 unexpected dead-letter-exchange="" (argument), dead-letter-routing-key="failurs" (argument) failurs failures`,
				"poisoned delivery-limit 1 unexpected delivery-limit=0 (argument)", "poisoned purged 2 requested guest",
				"purged purged 3 requested guest",
				"rejecting rejected 1 unexpected no dead-letter exchange guest", "rejecting purged 2 requested guest")
			c.wantBooks("capped", "3 1 map[overflow:2]")
		}
		check()
		orPanic(c.Nodes[0].Admin().MoveQueue(t.Context(), &adminv1.MoveQueueRequest{Vhost: "/", Name: "misspelt", Node: c.Nodes[2].Name}))
		time.Sleep(15 * time.Second) // of fake time, in which all is stored
		c.Nodes[1].Kill()
		check()
		c.wantBooks("misspelt", "3 0 map[dead-letter-unroutable:3]")
		c.start(1)
		c.wantBooks("rejecting", "3 0 map[purged:2 rejected:1]")
	})
}

func (c *three) wantBooks(queue, want string) {
	c.t.Helper()
	c.settlesAt(func() []string {
		b, _ := c.Nodes[0].Admin().GetBooks(c.t.Context(), &adminv1.GetBooksRequest{Vhost: "/", Name: queue}) // it may have no leader yet
		return []string{fmt.Sprint(b.GetEntered(), b.GetPresent(), b.GetLeft())}
	}, want)
}

func TestLossesWarnOnceUpgradedUnlessIntended(t *testing.T) {
	upgraded(t, meta.Release04, 1, func(c *three, t *testing.T) {
		ch := c.channel(t, 0)
		ch.declare("prices", amqp.Table{"x-max-length": 0})
		ch.send("", "prices", nil, "1")
		c.settlesAt(c.lossesAt(c.Nodes[0].Admin()), "prices overflow 1 unexpected max-length=0 (argument)")
		c.settlesAt(c.lossWarnings)
		orPanic(0, c.Nodes[0].FinishUpgrade(false))
		ch.send("", "prices", nil, "2")
		ch.send("", "pirces", nil, "3")
		c.settlesAt(c.lossWarnings, "lost_messages prices", "unroutable_messages")
		intend := func(value string) error {
			_, err := c.node(0).Broker().Admin().PutParameter(t.Context(), meta.Parameter{VHost: "/", Component: "intended-loss", Name: "mark", Value: []byte(value)})
			return err
		}
		c.failsWith(intend(`{"queue": "prices", "reason": "overflown"}`), "one of the reasons")
		orPanic(0, intend(`{"queue": "pri*", "reason": "overflow"}`))
		c.settlesAt(c.lossWarnings, "unroutable_messages")
		orPanic(0, intend(`{"exchange": "amq.default"}`))
		c.settlesAt(c.lossWarnings, "lost_messages prices")
		c.stop(0)
		c.start(0)
		c.settlesAt(c.lossesAt(c.Nodes[0].Admin()), "prices overflow 2 unexpected max-length=0 (argument)", "amq.default unroutable 1 intended pirces prices guest")
		c.wantBooks("prices", "2 0 map[overflow:2]")
	})
}

func TestHealthyApplicationsGiveNoWarningOfLosses(t *testing.T) {
	withSmallRecords(t, 1, func(c *three, t *testing.T) {
		ch := c.channel(t, 0)
		ch.declare("work", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "retry"})
		ch.declare("retry", amqp.Table{"x-message-ttl": 100, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"})
		ch.send("", "work", nil, "1", "2", "3")
		batch := func() amqp.Delivery { takeOne(ch, "work"); takeOne(ch, "work"); return takeOne(ch, "work") }
		orPanic(0, batch().Nack(true, false))
		orPanic(0, batch().Ack(true))
		c.wantBooks("work", "6 0 map[consumed:3 dead-lettered:3]")

		for _, name := range []string{"", "replies"} {
			requester := c.dial(t, 0)
			name = orPanic(orPanic(requester.Channel()).QueueDeclare(name, false, true, true, false, nil)).Name
			ch.send("", name, nil, "unread")
			orPanic(0, requester.Close())
			c.settlesAt(func() []string { return []string{fmt.Sprint(c.node(0).Broker().State().Queue("/", name))} }, "<nil>")
			ch.send("", name, nil, "late")
		}
		ch.send("", "amq.rabbitmq.reply-to.gone", nil, "late")
		c.settlesAt(c.lossesAt(c.Nodes[0].Admin()), "(temporary) deleted 1 routine", "replies deleted 1 routine the queue was exclusive",
			"amq.default unroutable 3 routine replies whose requester has left guest")
		c.settlesAt(c.lossWarnings)
		c.node(0).Broker().Records().Losses().StoreAll()
		for total, n := range c.node(0).Broker().Stats().Lost {
			if total.Unexpected {
				t.Errorf("the metrics have %d of %v", n, total)
			}
		}
	})
}

func TestTenantsSeeOnlyTheirLosses(t *testing.T) {
	withSmallRecords(t, 1, func(c *three, t *testing.T) {
		c.addAnn("^amq.direct$")
		c.commit(meta.PutVHost{VHost: meta.VHost{Name: "other"}})
		c.commit(meta.SetPermission{Permission: meta.Permission{User: "guest", VHost: "other", Write: ".*"}})
		conn := orPanic(c.DialAMQP(c.Nodes[0].URL() + "other"))
		defer conn.Close()
		orPanic(0, orPanic(conn.Channel()).Publish("amq.direct", "foreign", false, false, amqp.Publishing{}))
		c.channel(t, 0).send("amq.direct", "hers", nil, "1")
		c.channel(t, 0).send("amq.match", "secret", nil, "1")
		all := []string{"amq.direct unroutable 1 unexpected hers guest", "amq.match unroutable 1 unexpected secret guest"}
		c.settlesAt(c.lossesAt(c.Nodes[0].Admin()), append(all, "amq.direct unroutable 1 unexpected foreign guest")...)
		ann := orPanic(c.node(0).Broker().AuthenticateExternal("ann", true))
		c.settlesAt(c.lossesAt(adminv1.NewLossServiceClient(c.node(0).Admin().As(ann, "test"))), "amq.direct unroutable 1 unexpected hers", "amq.match unroutable 1 unexpected")
		c.commit(meta.DeleteVHost{Name: "other"})
		c.commit(meta.PutVHost{VHost: meta.VHost{Name: "other"}})
		c.settlesAt(c.lossesAt(c.Nodes[0].Admin()), all...)
	})
}

func TestEachDeletionNamesItsCauseAndClient(t *testing.T) {
	withSmallRecords(t, 1, func(c *three, t *testing.T) {
		ch, admin, session := c.channel(t, 0), c.Nodes[0].Admin(), meta.SessionQueue("dev", 1)
		for name, args := range map[string]amqp.Table{session: nil, "log": {"x-queue-type": "stream"}} {
			ch.declare(name, args)
			ch.send("", name, nil, "1")
		}
		orPanic(admin.DeleteMQTTSession(t.Context(), &adminv1.DeleteMQTTSessionRequest{Vhost: "/", ClientId: "dev"}))
		c.settlesAt(c.lossesAt(admin), session+" deleted 1 routine the MQTT session of 'dev' was discarded, for example by a clean start local")
		here := &adminv1.ListLossesRequest{Vhost: "/"}
		if note := orPanic(admin.ListLosses(t.Context(), here)).Losses[0].RestoreNote; !strings.Contains(note, "MQTT sessions") {
			t.Errorf("there is no restore because %q", note)
		}

		c.addAnn(".*")
		orPanic(admin.DeleteVHost(t.Context(), &adminv1.DeleteVHostRequest{Name: "/"}))
		c.settlesAt(c.lossesAt(admin), "log deleted 1 requested the stream was deleted with its virtual host '/' local")
		_, err := admin.ListLosses(t.Context(), here)
		c.failsWith(err, "if it was deleted")
		ann := orPanic(c.node(0).Broker().AuthenticateExternal("ann", true))
		_, err = adminv1.NewLossServiceClient(c.node(0).Admin().As(ann, "test")).ListLosses(t.Context(), here)
		c.failsWith(err, "refused for user")
	})
}

// statuses lists the losses without their causes.
func (c *three) statuses() (lines []string) {
	for _, line := range c.lossesAt(c.Nodes[0].Admin())() {
		lines = append(lines, strings.Join(strings.Fields(line)[:4], " "))
	}
	return lines
}

func TestAccidentsOfDurableQueuesAreUnexpected(t *testing.T) {
	testwait.Long(t)
	withSmallRecords(t, 2, func(c *three, t *testing.T) {
		ch, plain := c.channel(t, 1), orPanic(c.dial(t, 0).Channel())
		for _, kind := range []string{"classic", "quorum"} {
			ch.declare(kind, amqp.Table{"x-queue-type": kind, "x-max-length": 1, "x-overflow": "reject-publish"})
			for range 4 {
				orPanic(0, plain.Publish("", kind, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent}))
			}
		}
		ch.declare("feed", amqp.Table{"x-expires": 1000})
		orPanic(ch.QueueDeclare("replies", false, false, false, false, amqp.Table{"x-expires": 1000}))
		ch.declare("mail", nil)
		for _, name := range []string{"feed", "replies", "mail"} {
			orPanic(0, plain.Publish("", name, false, false, amqp.Publishing{}))
		}
		want := []string{"classic refused 3 unexpected", "quorum refused 3 unexpected", "feed queue-expired 1 unexpected", "replies queue-expired 1 routine"}
		c.settlesAt(c.statuses, want...)
		time.Sleep(5 * time.Second) // of fake time, in which the books are stored
		c.Nodes[1].Kill()
		c.start(1)
		c.settlesAt(c.lossWarnings, "lost_messages classic", "lost_messages quorum", "lost_messages feed", "lost_messages mail")
	})
}

func TestALastValueQueueWarnsOnlyOfItsBacklog(t *testing.T) {
	withSmallRecords(t, 1, func(c *three, t *testing.T) {
		ch := c.channel(t, 0)
		ch.declare("price", amqp.Table{"x-max-length": 1})
		ch.declare("work", nil)
		ch.send("", "price", nil, "1", "2", "3")
		ch.send("", "work", nil, "1", "2", "3", "4")
		c.setPolicyIn("/", "last", "^work$", 0, `{"max-length": 1}`)
		c.settlesAt(c.lossWarnings, "lost_messages work")
		ch.send("", "work", nil, "5")
		c.settlesAt(c.statuses, "price overflow 2 routine", "work overflow 3 unexpected", "work overflow 1 routine")
	})
}

func TestEventsWarnOnlyIfSomebodyMissesThem(t *testing.T) {
	withSmallRecords(t, 1, func(c *three, t *testing.T) {
		ch := c.channel(t, 0)
		ch.declare("orders", nil)
		ch.bind("orders", "order.created", "amq.topic")
		ch.bind("orders", "refund.#", "amq.topic")
		ch.exchange("celeryev", "topic", nil)
		monitor := orPanic(ch.QueueDeclare("monitor", false, true, false, false, nil)).Name
		ch.bind(monitor, "#", "celeryev")
		ch.bind(monitor, "reply-1", "amq.direct")
		orPanic(ch.QueueDelete(monitor, false, false, false))
		var want []string
		for exchange, key := range map[string]string{"celeryev": "worker.heartbeat", "amq.fanout": "", "amq.direct": "reply-1"} {
			ch.send(exchange, key, nil, "1")
			want = append(want, exchange+" unroutable 1 routine")
		}
		ch.send("amq.topic", "order.viewed", nil, "1")
		c.settlesAt(c.statuses, append(slices.Clone(want), "amq.topic unroutable 1 routine")...)
		c.settlesAt(c.lossWarnings)

		tx := orPanic(c.dial(t, 0).Channel()) // so that the typing error is in the middle of a batch
		orPanic(0, tx.Tx())
		for _, key := range []string{"user.1", "user.2", "user.3", "user.4", "order.craeted", "user.5"} {
			orPanic(0, tx.Publish("amq.topic", key, false, false, amqp.Publishing{}))
		}
		orPanic(0, tx.TxCommit())
		c.settlesAt(c.lossWarnings, "unroutable_messages")

		orPanic(0, ch.QueueUnbind("orders", "refund.#", "amq.topic", nil))
		ch.send("amq.topic", "refund.paid", nil, "1")
		c.stop(0)
		c.start(0)
		c.channel(t, 0).send("amq.topic", "refund.paid", nil, "2")
		c.settlesAt(c.statuses, append(want, "amq.topic unroutable 6 routine", "amq.topic unroutable 3 unexpected")...)
	})
}

// Only the streams have the entries of a node that is down.
func TestPollsOfLossesSeeOlderAndNewerEntries(t *testing.T) {
	testwait.Long(t)
	withSmallRecords(t, 3, func(c *three, t *testing.T) {
		ch := c.channel(t, 1)
		ch.send("amq.direct", "k", nil, "1")
		time.Sleep(3 * time.Minute) // of fake time
		recent := &adminv1.ListLossesRequest{Since: timestamppb.Now()}
		count := func() int { return len(orPanic(c.Nodes[0].Admin().ListLosses(t.Context(), recent)).GetLosses()) }
		before := count()
		ch.send("amq.match", "k", nil, "2")
		c.stop(1)
		c.settlesAt(func() []string { return []string{fmt.Sprint(before, count())} }, "0 1")
		c.settlesAt(c.statuses, "amq.direct unroutable 1 unexpected", "amq.match unroutable 1 unexpected")
	})
}

func TestDoctorFindsWhatAKilledNodeHasNotListed(t *testing.T) {
	testwait.Long(t)
	withSmallRecords(t, 3, func(c *three, t *testing.T) {
		noError(t, c.keepUnroutable())
		ch := c.channel(t, 2)
		ch.declare("pay", amqp.Table{"x-queue-type": "quorum"})
		ch.send("", "pay", nil, "long ago", "1", "2")
		ch.must(takeOne(ch, "pay").Reject(false))
		time.Sleep(11 * time.Minute) // of fake time
		takeOne(ch, "pay")
		ch.must(takeOne(ch, "pay").Nack(true, false))
		time.Sleep(200 * time.Millisecond) // of fake time: the bin has them, the ledger not yet
		c.Nodes[2].Kill()
		c.wantFinding("lost_messages", "^2 in .*known only from what undo keeps.*bring back 2 messages: brokerctl undo restore")
		c.wantFinding("nodes", "its log.*brokerd config check")

		steps := orPanic(c.Nodes[0].Admin().RestoreKept(t.Context(), &restoreRequest{Vhost: "/", Name: "pay", Reasons: []string{"rejected"}}))
		noError(t, paging.Each(steps.Recv, func(*adminv1.RestoreKeptResponse) error { return nil }))
		c.settlesAt(c.lossWarnings)
	})
}
