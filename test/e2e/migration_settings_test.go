//go:build e2e

package e2e

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testrabbit"
)

// TestMigrationKeepsOrHolds checks what happens to messages whose queues would have other settings here.
func TestMigrationKeepsOrHolds(t *testing.T) {
	eachRabbit(t, testrabbit.Options{Version: testrabbit.V4}, func(m *migration) {
		t, old, plain := m.t, m.there(), amqp.Publishing{}
		m.old.API(t, "PUT", "policies/%2F/skipped", `{"pattern":"^report","definition":{"delivery-limit":5,"message-ttl":0}}`, nil)
		m.old.API(t, "PUT", "policies/%2F/bills",
			`{"pattern":"^bills","definition":{"queue-mode":"lazy","dead-letter-exchange":"","dead-letter-routing-key":"failed"}}`, nil)
		m.old.API(t, "PUT", "policies/%2F/lower", `{"pattern":"^bills","priority":-1,"definition":{"max-length":1}}`, nil)
		m.run("policies", "set", "own", "^own", `{"message-ttl":3600000,"max-age":"1h"}`)
		old.declare("failed", nil)
		old.declare("late", nil)
		for name, args := range map[string]amqp.Table{"jobs": nil, "bills": nil, "reports": nil, "own": nil, "own-log": {"x-queue-type": "stream"}} {
			old.declare(name, args)
			old.send(name, 0, 5, plain)
		}
		for _, verb := range []string{"plan", "start"} {
			m.wantParts(m.run("migrate", verb, "--from", m.from, "--quorum", "all"), "the messages stay at RabbitMQ",
				"queue 'own' in vhost '/': message-ttl is 3600000 here and not set at RabbitMQ; discards up to 5 of 5 messages",
				"queue 'own-log' in vhost '/': max-age is '1h' here")
		}
		moved := m.here()
		waiting := moved.subscribe("own", nil)

		old.declare("report-new", nil)
		old.send("report-new", 0, 5, plain)
		moved.declare("own-native", nil)
		m.until("the queue is copied", func() bool { return m.rabbitLists("bindings", "own-native.#") })
		old.send("own-native", 0, 5, plain)
		m.expect(moved.subscribe("own-native", nil), 0, 5)

		// A policy may also change while a transfer waits for messages.
		late := moved.subscribe("late", nil)
		m.until("the transfer waits", func() bool { return m.status().state("late") == "pulling" })
		m.run("policies", "set", "late", "^late", `{"delivery-limit":3}`)
		m.until("the queue is held", func() bool { return m.status().state("late") == "stuck" })
		old.send("late", 0, 5, plain)
		old.close()

		if out, err := m.try("migrate", "finish", "--wait", "1ms"); err == nil {
			t.Fatalf("the finish has succeeded:\n%s", out)
		}
		m.until("only the held queues are left", func() bool {
			list := m.status().Obstacles
			return len(list) == 3 && strings.Count(strings.Join(list, ""), "--accept-differences") == 3
		})
		m.awaitObstacles("'own' in vhost '/' has 5 messages at RabbitMQ")
		if s := m.status(); s.Moved != 25 || s.state("own-native") == "stuck" {
			t.Errorf("want the 25 messages of the other queues moved: %+v", s)
		}
		m.run("migrate", "finish", "--accept-differences", "--wait", "2m")
		m.expect(waiting, 0, 5)
		m.expect(late, 0, 5)
		m.expect(moved.subscribe("own-log", amqp.Table{"x-stream-offset": "first"}), 0, 5)

		reject := func(queue string, times int, requeue bool) {
			for range times {
				d, ok, err := moved.Get(queue, false)
				if err != nil || !ok {
					t.Fatalf("%s has no message: %v", queue, err)
				}
				moved.ok(d.Reject(requeue))
			}
		}
		reject("jobs", 150, true)
		reject("bills", 5, false)
		for _, queue := range []string{"jobs", "failed", "reports", "report-new"} {
			m.until(queue+" has all its messages", func() bool { return depth(t, moved.Channel, queue) == 5 })
		}
	})
}
