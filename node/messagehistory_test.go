package node_test

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/history"
	"github.com/brokerd/brokerd/cluster/routing"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func (c *three) commit(command meta.Command) {
	c.t.Helper()
	_, err := c.node(0).Broker().Cluster().Propose(c.t.Context(), command)
	testmust.Succeed(c.t, err)
}

func (c *three) keepHistory(pattern, age string) {
	c.commit(meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: age, Pattern: pattern, Definition: fmt.Appendf(nil, `{"history":%q}`, age)}})
}

func (c *three) story(by int, id string) (r *adminv1.GetMessageHistoryResponse) {
	testwait.Until(c.t, "the history of "+id, func() bool {
		r, _ = c.Nodes[by].Admin().GetMessageHistory(c.t.Context(), &adminv1.GetMessageHistoryRequest{Vhost: "/", MessageId: id})
		return r != nil
	})
	return r
}

// wantStory ignores the order, because steps on several nodes take no fake time.
func (c *three) wantStory(id string, want ...string) {
	c.t.Helper()
	var got []string
	for _, e := range c.story(1, id).GetEvents() {
		got = append(got, strings.Join(strings.Fields(fmt.Sprintln(e.Event, e.Queue, e.User, e.Detail)), " "))
	}
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		c.t.Errorf("history of %s:\n got %q\nwant %q", id, got, want)
	}
}

// work starts the consumer "worker", which must settle its deliveries.
func (c *channel) work(queue string) <-chan amqp.Delivery {
	deliveries, err := c.Consume(queue, "worker", false, false, false, false, nil)
	c.must(err)
	return deliveries
}

func TestMessageHistory(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	onThree(t, "fates", func(c *three, t *testing.T) {
		home, from, to := c.channel(t, 0), c.channel(t, 1), c.channel(t, 2)
		c.keepHistory("^(work|full|small|once|amq.direct)$", "1h")
		c.keepHistory("^dead$", "2D")
		c.keepHistory("^brief$", "5s")
		home.declare("work", amqp.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
		home.declare("full", amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
		home.declare("small", amqp.Table{"x-max-length": 1, "x-dead-letter-exchange": "missing"})
		home.declare("once", amqp.Table{"x-message-deduplication": true})
		for _, name := range []string{"dead", "plain", "brief"} {
			home.declare(name, nil)
		}
		send := func(exchange, key, id, ttl string) {
			from.must(from.Publish(exchange, key, false, false, amqp.Publishing{MessageId: id, CorrelationId: "for-" + id, Expiration: ttl,
				Headers: amqp.Table{"x-deduplication-header": id}}))
			time.Sleep(100 * time.Millisecond)
		}
		next := func(queue string, noAck bool) (m amqp.Delivery) {
			testwait.Until(t, "a message in "+queue, func() (ok bool) { m, ok, _ = to.Get(queue, noAck); return ok })
			return m
		}
		did := func(_ any, err error) { t.Helper(); testmust.Succeed(t, err); time.Sleep(100 * time.Millisecond) }

		send("", "work", "a", "")
		deliveries := to.work("work")
		to.must(take(t, deliveries, 1)[0].Reject(true))
		to.must(take(t, deliveries, 1)[0].Reject(false))
		to.must(next("dead", false).Ack(false))
		to.must(to.Cancel("worker", false))
		long := []string{"published work guest", "enqueued work", "delivered work guest", "requeued work guest", "delivered work guest redelivered",
			"rejected work guest", "dead-lettered work rejected, to dead", "enqueued dead", "delivered dead guest", "acked dead guest"}
		c.wantStory("a", long...)

		send("", "work", "late", "10")
		testwait.Until(t, "the dead letter", func() bool { n, _ := to.QueuePurge("dead", false); return n == 1 })
		c.wantStory("late", "published work guest", "enqueued work", "expired work", "dead-lettered work expired, to dead", "enqueued dead", "purged dead see the audit trail")
		send("amq.direct", "nowhere", "stray", "")
		c.wantStory("stray", "unroutable guest dropped")
		send("", "full", "extra", "")
		c.wantStory("extra", "published full guest", "refused full the queue is full")
		send("", "small", "first", "")
		send("", "small", "second", "")
		did(to.QueueDelete("small", false, false, false))
		c.wantStory("first", "published small guest", "enqueued small", "dropped small the queue is full",
			"dropped small maxlen, and the dead-letter exchange leads to no queue")
		c.wantStory("second", "published small guest", "enqueued small", "dropped small the queue was deleted")
		send("", "once", "twin", "")
		send("", "once", "twin", "")
		next("once", true)
		c.wantStory("twin", "published once guest", "published once guest", "enqueued once", "duplicate once dropped by deduplication",
			"delivered once guest", "acked once guest automatically")
		send("", "plain", "unseen", "")
		c.wantStory("unseen")
		send("", "brief", "brief", "")
		c.wantStory("brief", "published brief guest", "enqueued brief")
		time.Sleep(5 * time.Second)
		c.wantStory("brief")

		admin := c.Nodes[2].Admin()
		ref := func(queue string) string {
			r, err := admin.PeekMessages(t.Context(), &adminv1.PeekMessagesRequest{Vhost: "/", Name: queue})
			did(r, err)
			return r.GetMessages()[0].GetRef()
		}
		send("", "work", "bad", "")
		did(admin.GetMessages(t.Context(), &adminv1.GetMessagesRequest{Vhost: "/", Name: "work", AckMode: adminv1.AckMode_ACK_MODE_REJECT}))
		did(admin.MoveMessage(t.Context(), &adminv1.MoveMessageRequest{Vhost: "/", Name: "dead", Ref: ref("dead"), ToQueue: "work"}))
		did(admin.DeleteMessage(t.Context(), &adminv1.DeleteMessageRequest{Vhost: "/", Name: "work", Ref: ref("work")}))
		did(admin.PauseQueue(t.Context(), &adminv1.PauseQueueRequest{Vhost: "/", Name: "work"}))
		c.wantStory("bad", "published work guest", "enqueued work", "delivered work local administrator", "rejected work local administrator",
			"dead-lettered work rejected, to dead", "enqueued dead", "removed dead local administrator moved to work",
			"published work local administrator", "enqueued work", "removed work local administrator deleted")
		trail, err := c.Nodes[0].Admin().GetAudit(t.Context(), &adminv1.GetAuditRequest{Limit: 3})
		var actions []string
		for _, e := range trail.GetEntries() {
			actions = append(actions, e.Kind, e.Action, e.Object)
		}
		if fmt.Sprint(actions) != "[purge MoveMessage dead purge DeleteMessage work change PauseQueue work]" {
			t.Errorf("the audit trail ends with %v (%v)", actions, err)
		}

		guest := c.state().User("guest")
		c.commit(meta.PutUser{User: meta.User{Name: "ann", PasswordHash: guest.PasswordHash, HashAlgorithm: guest.HashAlgorithm, Tags: []string{"management"}}})
		c.commit(meta.SetPermission{Permission: meta.Permission{User: "ann", VHost: "/", Read: "^dead$"}})
		for _, n := range c.nodes() {
			for id, want := range map[string]int{"a": 3, "stray": 0} {
				code, text := get(t, n, "/api/brokerd/history/%2F?correlation_id=for-"+id, "ann", "guest")
				if code != 200 || strings.Count(text, `"event"`) != want || strings.Contains(text, "work") {
					t.Errorf("a reader of one queue gets %d %s, want %d events", code, text, want)
				}
			}
		}

		if gaps := c.story(0, "a").GetGaps(); len(gaps) > 0 {
			t.Errorf("gaps in a healthy cluster: %v", gaps)
		}
		c.Nodes[0].Kill()
		c.wantStory("a", long...)
		down := fmt.Sprint(c.story(2, "a").GetGaps())
		c.start(0)
		testwait.Until(t, "the node to store its records", func() bool { return c.node(0).Broker().Records().History().Flush(t.Context()) == nil })
		if back := fmt.Sprint(c.story(0, "a").GetGaps()); !strings.Contains(down, "does not answer") || !strings.Contains(back, "restarted") {
			t.Errorf("gaps while a node is down: %s\nand afterwards: %s", down, back)
		}
	})
}

// BenchmarkHistorySearch finds the oldest message among ten million events, through each node of three.
func BenchmarkHistorySearch(b *testing.B) {
	c := &three{testcluster.Start(b, 3), b}
	c.keepHistory("", "1h")
	c.channel(b, 0).declare("orders", nil)
	q, r := c.state().Queue("/", "orders"), c.node(0).Broker().Records().History()
	engine, targets, who := r.Observer(q), []*routing.Queue{{Def: q}}, history.Client{User: "shop", Connection: "somewhere"}
	id := func(i uint64) string { return fmt.Sprintf("%016x-%019d", (i+1)*0x9e3779b97f4a7c15, i) }
	for i := range uint64(10_000_000 / 4) {
		p := wire.Properties{MessageID: id(i)}
		piece := queue.Piece{Records: block.AppendRecord(nil, &block.Record{Properties: p.Append(nil)}), First: i, Count: 1}
		r.Published(who, meta.VHostIdentity{Name: "/"}, "", history.Message{ID: []byte(p.MessageID), RoutingKey: []byte(q.Name)}, targets, false)
		engine.Enqueued(piece)
		if r.Delivered(who, q.ID, true, piece); i%50_000 == 0 {
			testmust.Succeed(b, r.Flush(b.Context()))
		}
	}
	var heap uint64
	for i := 0; b.Loop(); i++ {
		if story := c.story(i%3, id(0)); len(story.GetEvents()) != 4 || len(story.GetGaps()) > 0 {
			b.Fatal(story)
		}
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		heap = max(heap, m.HeapInuse)
	}
	b.ReportMetric(float64(r.Stats().Written), "events")
	b.ReportMetric(float64(heap>>20), "heap-MiB")
}
