//go:build e2e

package e2e

import (
	"context"
	"strconv"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// TestClusterRepetitionsAfterCrash kills the node that leads the sequencer of an exchange while
// messages are on their way through it, and publishes all of them again by way of the other nodes,
// as a publisher does who does not know what has arrived. What was confirmed before must not come
// twice, and nothing may be missing.
func TestClusterRepetitionsAfterCrash(t *testing.T) {
	t.Parallel()
	const n = 6000
	g := startGroup(t, 3)
	home := g.nodes[0]
	ch := home.channel()
	if err := ch.ExchangeDeclare("once", amqp.ExchangeFanout, true, false, false, false, amqp.Table{"x-message-deduplication": true}); err != nil {
		t.Fatal(err)
	}
	queues := []string{"near", "far"}
	for i, q := range queues {
		g.nodes[i].led(q, nil)
		if err := ch.QueueBind(q, "", "once", false, nil); err != nil {
			t.Fatal(err)
		}
	}
	// publish returns which messages were confirmed; half is called when half of them are.
	publish := func(m *member, half func()) (confirmed map[string]bool) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		ch := m.channel()
		if err := ch.Confirm(false); err != nil {
			t.Fatal(err)
		}
		confirmed = make(map[string]bool)
		var all []*amqp.DeferredConfirmation
		for i := range n + 1000 {
			if i < n {
				d, err := ch.PublishWithDeferredConfirmWithContext(ctx, "once", "", false, false, amqp.Publishing{
					DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-deduplication-header": i}, Body: strconv.AppendInt(nil, int64(i), 10)})
				if err != nil {
					t.Fatal(err)
				}
				all = append(all, d)
			}
			if i < 1000 {
				continue
			}
			ok, err := all[i-1000].WaitContext(ctx)
			if err != nil {
				t.Fatalf("message %d: %v", i-1000, err)
			}
			if ok {
				confirmed[strconv.Itoa(i-1000)] = true
			}
			if i-1000 == n/2 {
				half()
			}
		}
		return confirmed
	}
	confirmed := publish(g.nodes[1], home.kill)
	if len(confirmed) < n/2 || len(confirmed) == n {
		t.Errorf("%d messages of %d were confirmed though the node of the exchange died", len(confirmed), n)
	}
	home.start()
	g.awaitLinks()
	for _, m := range g.nodes {
		if again := publish(m, func() {}); len(again) != n {
			t.Fatalf("%s: %d messages of %d were confirmed", m.name, len(again), n)
		}
	}
	for _, q := range queues {
		times := make(map[string]int)
		doubtful := 0
		for _, body := range g.nodes[2].takeAll(q) {
			if times[body]++; times[body] < 2 {
				continue
			}
			if confirmed[body] || times[body] > 2 {
				t.Errorf("queue %s has message %s %d times", q, body, times[body])
			}
			doubtful++
		}
		if len(times) != n {
			t.Errorf("queue %s has %d messages, want %d", q, len(times), n)
		}
		t.Logf("queue %s: %d confirmed before the crash, %d of the others came twice", q, len(confirmed), doubtful)
	}
}
