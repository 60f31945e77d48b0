package node_test

import (
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func (c *three) described(t *testing.T, node int, name string) *adminv1.Queue {
	return orPanic(c.Nodes[node].Admin().GetQueue(t.Context(), &adminv1.GetQueueRequest{Vhost: "/", Name: name})).GetQueue()
}

func aboutSeconds[N uint64 | float64](t *testing.T, what string, ms N, want float64) {
	t.Helper()
	if math.Abs(float64(ms)/1000-want) > 0.4 {
		t.Errorf("%s is %v ms, want %v s", what, ms, want)
	}
}

// ages grow from one answer to the next.
var ages = regexp.MustCompile(`"oldest_\w+":\d+`)

func TestFiguresAreTheSameEverywhere(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		ch := c.channel(t, 0)
		ch.declare("log", amqp.Table{"x-queue-type": "stream"})
		ch.send("", "log", nil, slices.Repeat([]string{"x"}, 30)...)
		ch.declare("unused", nil)
		ch.declare("refusing", amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
		ch.declare("letters", amqp.Table{"x-queue-type": "quorum", "x-message-ttl": 1, "x-overflow": "reject-publish",
			"x-dead-letter-strategy": "at-least-once", "x-dead-letter-exchange": "amq.direct"})
		ch.send("", "letters", nil, "x")
		for node := range 2 {
			name := fmt.Sprint("q", node)
			ch.declare(name, nil)
			ch.send("", name, nil, "1", "2", "3")
			time.Sleep(6 * time.Second)
			first := takeJob(t, c.channel(t, node).worker(name, nil), "1")
			time.Sleep(2 * time.Second)
			ch.must(first.Ack(false))
			time.Sleep(6 * time.Second)
			q := c.described(t, 2, name)
			aboutSeconds(t, "the oldest message", q.GetWaits().GetOldestMs(), 14)
			aboutSeconds(t, "the waiting time", q.GetTrend().GetWaitMs(), 7)
			k := orPanic(c.Nodes[2].Admin().ListConsumers(t.Context(), &adminv1.ListConsumersRequest{Queue: name})).GetConsumers()[0]
			aboutSeconds(t, "the time to ack", k.GetAckTimeMs(), 2)
			aboutSeconds(t, "the oldest delivery", k.GetOldestUnacknowledgedMs(), 6)
		}
		c.awaitPage(t, "/metrics/per-object", `consumer_tag="worker",queue="q1",vhost="/"} 2`)
		c.awaitPage(t, "/api/brokerd/attention", `"name":"letters","why":"dead_letters_wait"`)
		for node := range 3 {
			takeJob(t, c.channel(t, node).worker("log", amqp.Table{"x-stream-offset": "first"}), "x")
		}
		ch.must(ch.Publish("", "refusing", false, false, amqp.Publishing{}))
		time.Sleep(time.Second)
		if w := c.described(t, 1, "refusing").GetWaits(); !w.GetRefusing() {
			t.Errorf("a full queue has %v", w)
		}
		log := c.described(t, 1, "log")
		if readers := log.GetStream().GetReaders(); len(readers) != 3 || log.GetMessages().GetDelivered() != 3 ||
			slices.ContainsFunc(readers, func(r *adminv1.StreamReader) bool { return r.GetLag() != 29 }) {
			t.Errorf("want 3 deliveries, and a lag of 29 on each node: %v", log)
		}
		for _, path := range []string{"queues", "queues/%2F/q1", "exchanges", "vhosts", "consumers", "channels", "brokerd/streams", "brokerd/attention",
			"brokerd/doctor", "brokerd/timeline?age=120", "overview?columns=object_totals,queue_totals,message_stats,churn_rates"} {
			var got [3]string
			for try := 0; try == 0 || got[0] != got[1] || got[0] != got[2]; try++ { // a sample may fall between two answers
				if try == 3 {
					t.Errorf("%s differs:\n%s", path, strings.Join(got[:], "\n"))
					break
				}
				for node := range got {
					_, got[node] = get(t, c.node(node), "/api/"+path, "guest", "guest")
					got[node] = ages.ReplaceAllString(got[node], "")
				}
			}
		}
	})
}

func TestPastSurvivesFailoverAndRestart(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		ch, began := c.channel(t, 0), time.Now()
		ch.declare("q", amqp.Table{"x-queue-type": "quorum", "x-message-ttl": 86_400_000, "x-dead-letter-exchange": ""})
		ch.send("", "q", nil, slices.Repeat([]string{"x"}, 50)...)
		time.Sleep(125 * time.Second)
		c.Nodes[0].Kill()
		killed := time.Now()
		time.Sleep(30 * time.Second)
		for _, path := range []string{"queues/%2F/q", "vhosts/%2F"} {
			var o struct {
				Details struct {
					Samples []struct{ Sample, Timestamp int64 }
				} `json:"messages_ready_details"`
			}
			_, body := get(t, c.node(1), "/api/"+path+"?lengths_age=600&lengths_incr=5", "guest", "guest")
			ch.must(json.Unmarshal([]byte(body), &o))
			if s := o.Details.Samples; len(s) < 2 || s[0].Sample != 50 || s[len(s)-1].Timestamp < killed.UnixMilli() {
				t.Errorf("%s: want samples only since %d, got %v", path, killed.UnixMilli(), s)
			}
		}
		c.stop(1)
		c.stop(2)
		time.Sleep(3 * time.Hour)
		ch.must(c.StartAll())
		time.Sleep(20 * time.Second)
		aboutSeconds(t, "the oldest message, which is on disk,", c.described(t, 0, "q").GetWaits().GetOldestMs(), time.Since(began).Seconds())
		c.awaitPage(t, "/api/brokerd/attention", `"why":"no_consumers"`) // nothing has expired, so it is no retry queue
		for _, in := range []*adminv1.GetTimelineRequest{{Vhost: "/", Queue: "q"}, {Vhost: "/"}, {}} {
			in.StepSeconds = 60
			r := orPanic(c.Nodes[2].Admin().GetTimeline(t.Context(), in))
			published := 0.0
			for _, p := range r.GetPoints() {
				published += p.GetPublished() * float64(p.GetKnownSeconds())
				since := p.GetTime().AsTime().Sub(began.Truncate(time.Minute))
				gap := since < -time.Minute || since > 4*time.Minute && since < 3*time.Hour
				if gap && p.GetKnownSeconds() > 0 || since == time.Minute && (p.GetMessagesReady() != 50 || p.GetPartial()) {
					t.Errorf("%v, after %v: %v", in, since, p)
				}
			}
			if math.Round(published) != 50 || r.GetProblem() != "" {
				t.Errorf("%v: %v messages were published, want 50; %s", in, published, r.GetProblem())
			}
		}
	})
}
