package management

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// bury puts the words into a queue as dead letters of origin, which they reached by amq.direct. The
// length of a word, less one, is its priority.
func bury(t testing.TB, ch *amqp.Channel, queue, origin, words string) {
	t.Helper()
	headers := amqp.Table{"x-death": []any{amqp.Table{"queue": origin, "reason": "rejected", "exchange": "amq.direct", "routing-keys": []any{origin}}}}
	var last *amqp.DeferredConfirmation
	for w := range strings.FieldsSeq(words) {
		var err error
		last, err = ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{DeliveryMode: 2, Priority: uint8(len(w) - 1), Headers: headers, Body: []byte(w)})
		testmust.Succeed(t, err)
	}
	if !last.Wait() {
		t.Fatalf("%s refused a message", queue)
	}
}

func redrive(t testing.TB, a *testcluster.Admin, r *adminv1.RedriveMessagesRequest, want string) {
	t.Helper()
	r.Vhost = "/"
	steps, err := a.RedriveMessages(t.Context(), r)
	testmust.Succeed(t, err)
	last := &adminv1.RedriveMessagesResponse{}
	err = paging.Each(steps.Recv, func(p *adminv1.RedriveMessagesResponse) error { last = p; return nil })
	got := fmt.Sprintf("sent %d, left %d: %s", last.Sent, last.Skipped, last.Reason)
	if err != nil {
		got = "failed, " + got
	}
	if !strings.HasPrefix(got, want) {
		t.Fatalf("redrive of %v: %s (%v), want %s", r, got, err, want)
	}
}

func TestRedriveLeavesWhatDoesNotFit(t *testing.T) {
	atDesk(t, func(t *testing.T, d *desk) {
		for i, args := range []amqp.Table{
			{"x-max-length": 3},
			{"x-max-length-bytes": 3, "x-queue-type": "quorum"},
			{"x-max-length": 3, "x-overflow": "reject-publish-dlx"},
			{"x-max-length": 3, "x-overflow": "block-publish"},
		} {
			q, dead, other := fmt.Sprint("q", i), fmt.Sprint("dead", i), fmt.Sprint("other", i)
			d.declare(q, args)
			d.declare(dead, nil)
			d.declare(other, nil)
			must(t, d.ch.QueueBind(q, q, "amq.direct", false, nil))
			must(t, d.ch.QueueBind(other, q, "amq.direct", false, nil))
			d.send("", q, "L")
			bury(t, d.ch, dead, q, "a b c d")
			full, failed := ": queue '"+q+"' would exceed its max-length", ""
			if args["x-overflow"] == "block-publish" {
				failed = "failed, "
			}
			redrive(t, d.Admin, &adminv1.RedriveMessagesRequest{Name: dead, DryRun: true}, "sent 2, left 2"+full)
			redrive(t, d.Admin, &adminv1.RedriveMessagesRequest{Name: dead, Count: 1}, "sent 1, left 0")
			redrive(t, d.Admin, &adminv1.RedriveMessagesRequest{Name: dead, OriginalExchange: true}, failed+"sent 1, left 2"+full)
			bury(t, d.ch, dead, other, "e")
			redrive(t, d.Admin, &adminv1.RedriveMessagesRequest{Name: dead}, failed+"sent 1, left 2"+full)
			d.holds(q, "L a b")
			d.holds(other, "b e")
			d.holds(dead, "c d")
		}
		// A consumer makes room.
		d.ok(d.ch.Consume("q0", "", true, false, false, false, nil))
		bury(t, d.ch, "dead0", "q0", "e f g h i j")
		redrive(t, d.Admin, &adminv1.RedriveMessagesRequest{Name: "dead0"}, "sent 8, left 0")
	})
}

func TestRedriveFromAnyQueue(t *testing.T) {
	atDesk(t, func(t *testing.T, d *desk) {
		for _, kind := range []string{"classic", "quorum"} {
			for key, value := range (amqp.Table{"x-single-active-consumer": true, "x-group-by": "routing-key", "x-delivery-limit": 0, "paused": true}) {
				dead, q := kind+key, kind+key+".origin"
				d.declare(dead, amqp.Table{"x-queue-type": kind, key: value})
				d.declare(q, nil)
				bury(t, d.ch, dead, q, "h a B a C")
				must(t, d.ch.Qos(1, 0, false))
				held, err := d.ch.Consume(dead, "", false, false, false, false, nil)
				must(t, err)
				if <-held; key == "paused" {
					d.ok(d.PauseQueue(t.Context(), &adminv1.PauseQueueRequest{Vhost: "/", Name: dead}))
				}
				redrive(t, d.Admin, &adminv1.RedriveMessagesRequest{Name: dead, Filter: &adminv1.MessageFilter{BodyContains: "a"}}, "sent 2, left 2")
				if d.holds(q, "a a"); d.holds(dead, "B C")[0].GetRedelivered() {
					t.Errorf("%s flags a message that stayed", dead)
				}
			}
		}
		// Messages that fail again at once do not take the turn of lower priorities.
		d.declare("ranked", amqp.Table{"x-max-priority": 2})
		d.declare("failing", amqp.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "ranked"})
		d.declare("sound", nil)
		bury(t, d.ch, "ranked", "sound", "a bb c")
		bury(t, d.ch, "ranked", "failing", strings.Repeat("xxx ", 20))
		redrive(t, d.Admin, &adminv1.RedriveMessagesRequest{Name: "ranked", Rate: 50}, "sent 23, left 0")
		d.holds("sound", "bb a c")
	})
}

func TestRedriveDuringAnUpgrade(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.UpgradedFrom(t, meta.Release03))
		d := &desk{Cluster: c, Admin: c.Nodes[0].Admin(), t: t}
		d.home, d.ch = d.channel(0), d.channel(0)
		d.declare("dead", nil)
		for _, q := range []string{"q", "other"} {
			d.declare(q, amqp.Table{"x-max-length": 3})
			must(t, d.ch.QueueBind(q, "q", "amq.direct", false, nil))
		}
		bury(t, d.ch, "dead", "q", "a b c d e")
		redrive(t, d.Admin, &adminv1.RedriveMessagesRequest{Name: "dead", Count: 1}, "sent 1, left 0")
		b := c.Nodes[0].Broker()
		d.ok(b.Cluster().Meta().Propose(t.Context(), meta.PutNode{Node: meta.Node{Name: "older", CommandVersion: uint32(meta.Release04)}}))
		redrive(t, d.Admin, &adminv1.RedriveMessagesRequest{Name: "dead", SourceQueue: true}, "sent 2, left 2")
		if b.State().Knows(meta.FeatureReplacements) {
			t.Error("the older node is no longer registered")
		}
		d.holds("q", "a b c")
		d.holds("other", "a")
		d.holds("dead", "d e")
	})
}

// The source changes its leader between the reservation and the removal.
func TestRedriveOutlastsItsLeader(t *testing.T) {
	atDesk(t, func(t *testing.T, d *desk) {
		d.declare("dead", amqp.Table{"x-queue-type": "quorum"})
		d.ok(d.channel(1).QueueDeclare("q", true, false, false, false, nil))
		bury(t, d.ch, "dead", "q", "a b c")
		d.Nodes[1].SlowDisk(200 * time.Millisecond)
		time.AfterFunc(100*time.Millisecond, func() {
			d.Nodes[0].Kill()
			d.Nodes[1].MendDisk()
		})
		redrive(t, d.Admin, &adminv1.RedriveMessagesRequest{Name: "dead"}, "sent 3, left 0")
		d.holds("q", "a b c")
		d.holds("dead", "")
	})
}

// The leader has stored the requeues of a and b, of which the consumer's node knows only in part,
// and never hears of the others.
func TestRequeuesOutlastTheirLeader(t *testing.T) {
	atDesk(t, func(t *testing.T, d *desk) {
		d.declare("q", amqp.Table{"x-queue-type": "quorum", "x-delayed-retry-type": "failed", "x-delayed-retry-min": 3_600_000})
		d.send("", "q", "a b c d e")
		a, b := d.get("q"), d.get("q")
		must(t, d.get("q").Nack(false, true))
		c := d.get("q")
		deliveries, err := d.ch.Consume("q", "", false, false, false, false, nil)
		must(t, err)
		first := <-deliveries
		must(t, (<-deliveries).Nack(false, true))
		again := <-deliveries
		time.Sleep(time.Second)
		must(t, a.Reject(true))
		time.Sleep(time.Millisecond)
		must(t, b.Reject(true))
		d.delays("q", false, "a' b'")
		d.Isolate(d.Nodes[0])
		for _, m := range []amqp.Delivery{c, first, again} {
			must(t, m.Reject(true))
		}
		time.Sleep(15 * time.Second)
		d.delays("q", false, "a' b' c'' d' e''")
	})
}

// BenchmarkRedrive sends b.N dead letters from one quorum queue to another, on three nodes and real
// time: first by a shovel, and then by a redrive through a node that leads neither queue. The
// shovel's time begins with its first message.
func BenchmarkRedrive(b *testing.B) {
	c := testcluster.Start(b, 3)
	conn, err := c.DialAMQP(c.Nodes[0].URL())
	testmust.Succeed(b, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testmust.Succeed(b, err)
	testmust.Succeed(b, ch.Confirm(false))
	await := func(queue string, n int) time.Time {
		for until := time.Now().Add(5 * time.Minute); ; time.Sleep(2 * time.Millisecond) {
			q, err := ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
			if err != nil || time.Now().After(until) {
				b.Fatalf("%s has %d of %d messages: %v", queue, q.Messages, n, err)
			} else if q.Messages >= n {
				return time.Now()
			}
		}
	}
	for _, q := range []string{"a", "b"} {
		await(q, 0)
		await(q+".dead", 0)
		bury(b, ch, q+".dead", q, strings.Repeat("m ", b.N))
	}
	operator := c.Nodes[2].Admin()
	_, err = operator.PutParameter(b.Context(), &adminv1.PutParameterRequest{Parameter: &adminv1.Parameter{Vhost: "/", Component: "shovel", Name: "back",
		Value: `{"src-uri":"amqp://","src-queue":"a.dead","dest-uri":"amqp://","dest-queue":"a"}`}})
	testmust.Succeed(b, err)
	began := await("a", 1)
	shovel := await("a", b.N).Sub(began)
	b.ResetTimer()
	redrive(b, operator, &adminv1.RedriveMessagesRequest{Name: "b.dead"}, fmt.Sprintf("sent %d, left 0", b.N))
	b.StopTimer()
	b.ReportMetric(float64(b.N)/shovel.Seconds(), "shovel-msg/s")
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "redrive-msg/s")
}
