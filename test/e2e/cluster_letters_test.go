//go:build e2e

package e2e

import (
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// TestClusterDeadLetters has messages expire whose dead-letter queue is on a node that is down.
// They are counted while they wait, and are all there, in order, when it is back.
func TestClusterDeadLetters(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 3)
	source, target := g.nodes[0], g.nodes[2]
	target.led("dead", nil)
	source.led("short", amqp.Table{"x-message-ttl": 5, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	target.kill()
	const count = 5000
	if nacked := source.publishAll("short", count); nacked > 0 {
		t.Fatalf("%d messages were refused", nacked)
	}
	await := func(want string) {
		t.Helper()
		out := ""
		for begin := time.Now(); time.Since(begin) < patience; time.Sleep(50 * time.Millisecond) {
			out, _ = source.ctl("queues", "list", "--prefix", "short", "--columns", "messages,messages_dlx", "--no-headers")
			for line := range strings.Lines(out) { // others say that a node does not answer
				if strings.Join(strings.Fields(line), " ") == want {
					return
				}
			}
		}
		t.Fatalf("messages and dead letters of the source: %s; want %s", out, want)
	}
	await("5000 5000")
	target.start()
	await("0 0")
	got := target.takeAll("dead")
	for i, body := range got {
		if body != strconv.Itoa(i) {
			t.Fatalf("message %s came in place %d", body, i)
		}
	}
	if len(got) != count {
		t.Errorf("%d messages, want %d", len(got), count)
	}
}
