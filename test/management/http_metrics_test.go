package management

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// declareDurable declares a queue of a type. more continues the JSON object of its arguments.
func (r *httpRig) declareDurable(name, kind, more string) {
	r.t.Helper()
	body := fmt.Sprintf(`{"durable": true, "arguments": {"x-queue-type": %q%s}}`, kind, more)
	r.expect(step{"PUT", "/api/queues/%2F/" + name, body, 201, ""})
}

// sendFiveBytes publishes n transient messages with bodies of five bytes.
func (r *httpRig) sendFiveBytes(ch *amqp.Channel, exchange, key string, n int) {
	r.t.Helper()
	for range n {
		if err := ch.PublishWithContext(r.t.Context(), exchange, key, false, false, amqp.Publishing{Body: []byte("12345")}); err != nil {
			r.t.Fatal(err)
		}
	}
}

func TestMetricsSumQueueContents(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	ch := r.channel()
	for kind, n := range map[string]int{"classic": 3, "quorum": 4} {
		r.declareDurable(kind, kind, "")
		r.sendFiveBytes(ch, "", kind, n)
	}
	r.shows("/metrics", "queue_messages_bytes 35\n", "queue_messages_ram 7\n", "queue_messages_persistent_bytes 20\n")
	if _, _, err := ch.Get("classic", false); err != nil {
		t.Fatal(err)
	}
	r.shows("/metrics", "queue_messages_ready_bytes 30\n", "queue_messages_unacked_bytes 5\n", "queue_messages_paged_out 0\n")
	r.expect(step{"DELETE", "/api/queues/%2F/classic/contents", "", 204, ""}, step{"DELETE", "/api/queues/%2F/quorum", "", 204, ""})
	r.shows("/metrics", "queue_messages_bytes 5\n")
}

func TestMetricsOfDiscardedMessages(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	ch := r.channel()
	expect := func(name, strategy, kind string, n int) {
		t.Helper()
		r.shows("/metrics", fmt.Sprintf("lettered_%s_total{dead_letter_strategy=%q,queue_type=\"rabbit_%s_queue\"} %d\n", name, strategy, kind, n))
	}
	for i, c := range []struct {
		kind, arguments, reason string
		total                   int
	}{
		{"classic", `, "x-max-length": 1`, "maxlen", 4},
		{"classic", `, "x-max-length": 2, "x-overflow": "reject-publish-dlx"`, "maxlen", 7},
		{"quorum", `, "x-max-length": 3`, "maxlen", 2},
		{"quorum", `, "x-message-ttl": 1`, "expired", 5},
		{"classic", `, "x-message-ttl": 1, "x-dead-letter-exchange": "missing"`, "expired", 5},
	} {
		r.declareDurable(fmt.Sprint(i), c.kind, c.arguments)
		r.sendFiveBytes(ch, "", fmt.Sprint(i), 5)
		expect(c.reason, "disabled", c.kind, c.total)
		expect(c.reason, "at_most_once", c.kind, 0)
	}

	// One of two targets has room for only two of three dead letters.
	for name, room := range map[string]string{"small": "2", "large": "9"} {
		r.declareDurable(name, "classic", `, "x-overflow": "reject-publish", "x-max-length": `+room)
		r.expect(step{"POST", "/api/bindings/%2F/e/amq.fanout/q/" + name, "{}", 201, ""})
	}
	r.declareDurable("q", "quorum", `, "x-message-ttl": 1, "x-overflow": "reject-publish",
		"x-dead-letter-strategy": "at-least-once", "x-dead-letter-exchange": "amq.fanout"`)
	r.sendFiveBytes(ch, "", "q", 3)
	expect("expired", "at_least_once", "quorum", 3)
	expect("confirmed", "at_least_once", "quorum", 2)
	r.expect(step{"DELETE", "/api/queues/%2F/small/contents", "", 204, ""})
	expect("confirmed", "at_least_once", "quorum", 3)
	expect("expired", "disabled", "quorum", 5)
}

func TestMetricsOfCommitLatency(t *testing.T) {
	t.Parallel()
	began := time.Now()
	r := startHTTP(t)
	r.declareDurable("q", "quorum", "")
	r.sendFiveBytes(r.channel(), "", "q", 1)
	for series, path := range map[string]string{
		`raft_max_commit_latency_seconds{ra_system="quorum_queues"}`:                   "/metrics",
		`raft_commit_latency_seconds{module="rabbit_khepri",ra_system="coordination"}`: "/metrics",
		`raft_commit_latency_seconds{queue="q",vhost="/"}`:                             "/metrics/per-object",
	} {
		testwait.Until(t, series+" is positive and less than the age of the node", func() bool {
			var seconds float64
			_, rest, _ := strings.Cut(r.ask("-", "GET", path, "").body, series)
			_, err := fmt.Sscan(rest, &seconds)
			return err == nil && seconds > 0 && seconds < time.Since(began).Seconds()
		})
	}
}

// TestMetricsByExchange interleaves three exchanges on one channel of a node that leads no queue.
func TestMetricsByExchange(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	nodes := pair(t)
	nodes[0].declareDurable("q", "classic", `, "x-queue-leader-locator": "client-local"`)
	nodes[0].declareDurable("full", "classic", `, "x-queue-leader-locator": "client-local", "x-max-length": 7, "x-overflow": "reject-publish"`)
	r := nodes[1]
	r.expect(step{"PUT", "/api/exchanges/%2F/x", `{"type": "fanout"}`, 201, ""},
		step{"POST", "/api/bindings/%2F/e/x/q/q", "{}", 201, ""},
		step{"POST", "/api/bindings/%2F/e/x/q/full", "{}", 201, ""})
	ch := r.channel()
	r.sendFiveBytes(ch, "", "q", 5)
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	for range 100 {
		r.sendFiveBytes(ch, "", "q", 3)
		r.sendFiveBytes(ch, "x", "", 2)
		r.sendFiveBytes(ch, "amq.direct", "nowhere", 1)
	}
	const path = "/metrics/detailed?family=exchange_metrics&family=queue_exchange_metrics"
	r.shows(path,
		`confirmed_total{exchange="amq.direct",vhost="/"} 100`+"\n",
		`confirmed_total{exchange="",vhost="/"} 300`+"\n",
		`confirmed_total{exchange="x",vhost="/"} 7`+"\n",
		`published_total{exchange="",queue="q",vhost="/"} 305`+"\n",
		`published_total{exchange="x",queue="q",vhost="/"} 200`+"\n",
		`published_total{exchange="x",queue="full",vhost="/"} 200`+"\n")
	r.expect(step{"DELETE", "/api/exchanges/%2F/x", "", 204, ""})
	testwait.Until(t, "the series of x are gone", func() bool { return !strings.Contains(r.ask("-", "GET", path, "").body, `"x"`) })
}

func TestPublishersOfAQuorumQueue(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	nodes := pair(t)
	r := nodes[0]
	r.declareDurable("idle", "quorum", "")
	r.declareDurable("q", "quorum", "")
	expect := func(n int) {
		t.Helper()
		for _, r := range nodes {
			r.shows("/api/queues/%2F/q", fmt.Sprintf(`"publishers":%d,`, n))
			r.shows("/api/queues?columns=publishers", fmt.Sprintf(`[{"publishers":0},{"publishers":%d}]`, n))
		}
	}
	channels := []*amqp.Channel{r.channel(), nodes[1].channel(), nodes[1].channel()}
	for i, ch := range channels {
		expect(i)
		r.sendFiveBytes(ch, "", "q", 10)
	}
	for i, ch := range channels {
		expect(len(channels) - i)
		if err := ch.Close(); err != nil {
			t.Fatal(err)
		}
	}
	expect(0)
}
