package api_test

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// declareDurable declares a queue of a type. more continues the JSON object of its arguments.
func (r *rig) declareDurable(name, kind, more string) {
	r.t.Helper()
	body := fmt.Sprintf(`{"durable": true, "arguments": {"x-queue-type": %q%s}}`, kind, more)
	r.expect(step{"PUT", "/api/queues/%2F/" + name, body, 201, ""})
}

// sendFiveBytes publishes n transient messages with bodies of five bytes.
func (r *rig) sendFiveBytes(ch *amqp.Channel, exchange, key string, n int) {
	r.t.Helper()
	for range n {
		if err := ch.PublishWithContext(r.t.Context(), exchange, key, false, false, amqp.Publishing{Body: []byte("12345")}); err != nil {
			r.t.Fatal(err)
		}
	}
}

func TestMetricsSumQueueContents(t *testing.T) {
	t.Parallel()
	r := start(t)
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
