package management

import (
	"encoding/json"
	"fmt"
	"io"
	nethttp "net/http"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// large is the size of a body of which 34 fill an answer.
const large = 1_000_000

// backlog is a cluster on fake time whose second node has the queue "errors". Requests go to the first.
type backlog struct {
	*testing.T
	cluster *testcluster.Cluster
	channel *amqp.Channel
}

// startBacklog publishes n messages, whose bodies are their numbers, padded to size.
func startBacklog(t *testing.T, n, size int) backlog {
	c := testcluster.Start(t, 2)
	conn, err := c.DialAMQP(c.Nodes[1].URL())
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	must(t, err)
	_, err = ch.QueueDeclare("errors", true, false, false, false, nil)
	must(t, err)
	for i := range n {
		must(t, ch.Publish("", "errors", false, false, amqp.Publishing{Body: fmt.Appendf(nil, "%0*d", size, i)}))
	}
	b := backlog{t, c, ch}
	b.holds(n)
	return b
}

func (b backlog) holds(n int) {
	b.Helper()
	time.Sleep(time.Second) // until the cluster is idle
	q, err := b.channel.QueueDeclarePassive("errors", true, false, false, false, nil)
	if err != nil || q.Messages != n {
		b.Fatalf("%d messages are ready, want %d: %v", q.Messages, n, err)
	}
}

func (b backlog) request(method, path, body string) (*nethttp.Response, error) {
	r, err := nethttp.NewRequestWithContext(b.Context(), method, "http://"+b.cluster.Nodes[0].HTTP()+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.SetBasicAuth("guest", "guest")
	r.Close = true
	return b.cluster.HTTPClient().Do(r)
}

func (b backlog) get(count int, mode string) *nethttp.Response {
	r, err := b.request("POST", "/api/queues/%2F/errors/get", fmt.Sprintf(`{"count": %d, "ackmode": %q, "encoding": "auto"}`, count, mode))
	must(b, err)
	b.Cleanup(func() { r.Body.Close() })
	return r
}

func TestGetReturnsTheWholeBacklog(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ n, size int }{{11_000, 8}, {40, large}} {
		testcluster.Run(t, func(t *testing.T) {
			b := startBacklog(t, c.n, c.size)
			for _, mode := range []string{"ack_requeue_true", "ack_requeue_false"} {
				b.holds(c.n)
				var got []struct {
					Payload string
					Left    int `json:"message_count"`
				}
				must(t, json.NewDecoder(b.get(20_000, mode).Body).Decode(&got))
				if len(got) != c.n {
					t.Fatalf("%s: got %d of %d messages", mode, len(got), c.n)
				}
				for i, m := range got {
					if m.Payload != fmt.Sprintf("%0*d", c.size, i) || m.Left != c.n-1-i {
						t.Fatalf("%s: message %d is %.20s, with %d left", mode, i, m.Payload, m.Left)
					}
				}
			}
			b.holds(0)
			trail, err := b.request("GET", "/api/brokerd/audit?object=errors", "")
			must(t, err)
			defer trail.Body.Close()
			if text, _ := io.ReadAll(trail.Body); !strings.Contains(string(text), fmt.Sprintf(`"messages":%d,`, c.n)) {
				t.Errorf("the audit trail lacks the count: %s", text)
			}
		})
	}
}

func TestInterruptedGetLosesNothing(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		const n = 40
		b := startBacklog(t, n, large)
		must(t, b.get(n, "ack_requeue_false").Body.Close())
		b.holds(n)

		r := b.get(n, "ack_requeue_false")
		_, err := b.channel.QueueDelete("errors", false, false, false)
		must(t, err)
		if _, err := io.Copy(io.Discard, r.Body); err == nil {
			t.Error("the queue is deleted halfway, and the answer looks complete")
		}
	})
}

func TestCutAnswersSaySo(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		b := startBacklog(t, 40, large)
		var trailer metadata.MD
		_, err := b.cluster.Nodes[0].Admin().GetMessages(t.Context(),
			&adminv1.GetMessagesRequest{Vhost: "/", Name: "errors", Count: 40, BodyBytes: large}, grpc.Trailer(&trailer))
		if got := fmt.Sprint(trailer[adminv1.WarningTrailer]); err != nil || !strings.Contains(got, "has 6 more") {
			t.Errorf("a full answer of gRPC: %v, with the warnings %s", err, got)
		}
		r, err := b.request("GET", "/api/overview?lengths_age=2000&lengths_incr=1", "")
		must(t, err)
		defer r.Body.Close()
		if got := r.Header.Get("Warning"); !strings.Contains(got, "samples are left out") {
			t.Errorf("too many samples: the warning is %q", got)
		}
	})
}

// An autoscaler polls more queues at once than its share allows.
func TestBurstOfPollsIsAnswered(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		b := startBacklog(t, 0, 0)
		b.cluster.Slow(b.cluster.Nodes[0], b.cluster.Nodes[1], 5*time.Millisecond)
		var polls sync.WaitGroup
		for range 400 {
			polls.Go(func() {
				r, err := b.request("GET", "/api/queues/%2F/errors", "")
				if err != nil {
					t.Error(err)
					return
				}
				defer r.Body.Close()
				if r.StatusCode != nethttp.StatusOK {
					t.Error(r.Status)
				}
			})
		}
		polls.Wait()
	})
}
