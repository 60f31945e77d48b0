package main

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestPublicScripts runs what health checks, entry points and start hooks for RabbitMQ run.
func TestPublicScripts(t *testing.T) {
	n := newNode(t, "localhost")
	t.Setenv("BROKERCTL_DATA_DIR", n.dir)
	expect := func(code int, want string, args ...string) {
		t.Helper()
		var out bytes.Buffer
		got := run(t.Context(), append([]string{"rabbitmqctl"}, args...), strings.NewReader(""), &out, &out)
		if got != code || !regexp.MustCompile(want).Match(out.Bytes()) {
			t.Errorf("%q: exit code %d\n%.3000s\nwant %d and %s", args, got, &out, code, want)
		}
	}
	const (
		labelled = "\n{ true, up } = { rabbit:is_booted(node()), up },\n{ [], calm } = { rabbit:alarms(), calm },\n" +
			"[] /= rabbit_networking:active_listeners(),\nhealthy.\n"
		paired     = "{true, []} = {rabbit:is_booted(node()), rabbit:alarms()}, length(rabbit_networking:active_listeners()) > 0."
		getTimeout = "application:get_env(rabbit, consumer_timeout)."
	)
	expect(0, "^healthy\n$", "eval", labelled)
	expect(0, "^true\n$", "eval", paired)
	expect(0, "^true\n$", "eval", "rabbit_nodes:is_running(node(), rabbit).")
	expect(0, "^false\n$", "eval", "rabbit_mnesia:is_clustered().")
	expect(0, "^rabbit@localhost\n$", "eval", "node().")
	expect(0, `^\[rabbit@localhost\]\n$`, "eval", "rabbit_nodes:all_running().")
	expect(0, "\nRunning Nodes\n\nrabbit@localhost\n\nVersions\n", "cluster_status")
	expect(0, `\nNetwork Partitions\n\n\(none\)\n\nListeners\n\nNode: rabbit@localhost, interface: `, "cluster_status")
	expect(0, `(?s)\nNode name: rabbit@localhost\n.*\nAlarms\n\n\(none\)\n.*\nFree disk space: [\d.]+ mb\n`, "status", "--unit", "mb")

	expect(0, "", "set_vm_memory_high_watermark", "0")
	expect(client.ExitUnavailable, `badmatch,\{\[\{resource_limit,memory,rabbit@localhost\}\],calm\}`, "eval", labelled)
	expect(client.ExitUnavailable, "badmatch", "eval", paired)
	expect(0, "\nAlarms\n\nMemory alarm on node rabbit@localhost\n", "cluster_status")
	expect(0, "", "set_vm_memory_high_watermark", "0.6")

	conn, err := amqp.Dial("amqp://guest:guest@" + n.amqp)
	testmust.Succeed(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testmust.Succeed(t, err)
	_, err = ch.QueueDeclare("jobs", true, false, false, false, nil)
	testmust.Succeed(t, err)
	for i := range 600 { // more than one answer of a peek takes
		testmust.Succeed(t, ch.Publish("", "jobs", false, false, amqp.Publishing{MessageId: fmt.Sprint("job-", i+1), Body: make([]byte, 64<<10)}))
	}
	testwait.Until(t, "all jobs", func() bool {
		q, _ := ch.QueueDeclarePassive("jobs", true, false, false, false, nil)
		return q.Messages == 600
	})
	expect(0, `job-590\b`, "peek", "jobs", "590", "--formatter", "json")

	expect(ctl.ExitUsage, "no Erlang", "eval", "application:set_env(rabbit, consumer_timeout, 5000), halt().")
	expect(0, `^\{ok,1800000\}\n$`, "eval", getTimeout)
	expect(0, "^ok\n$", "eval", "application:set_env(rabbit, consumer_timeout, 86400000).")
	expect(0, `^\{ok,86400000\}\n$`, "eval", getTimeout)
	_, _, err = ch.Get("jobs", false)
	testmust.Succeed(t, err)
	expect(0, "^ok\n$", "eval", "application:set_env(rabbit, consumer_timeout, 1000).")
	testwait.Until(t, "the consumer timeout", ch.IsClosed)
}
