//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os/exec"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testrabbit"
)

var durableMessage = amqp.Publishing{DeliveryMode: amqp.Persistent}

// fail runs a command that must exit with a code, or with any but 0 for -1, and say some things.
func (m *migration) fail(code int, line string, parts ...string) {
	m.t.Helper()
	out, err := m.try(strings.Fields(line)...)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || (code >= 0 && exit.ExitCode() != code) {
		m.t.Fatalf("%s has ended with %v, want %d:\n%s", strings.Fields(line)[:2], err, code, out)
	}
	m.wantParts(out, parts...)
}

func (m *migration) awaitPhase(phase string) {
	m.t.Helper()
	m.until("the migration is "+phase, func() bool { return m.status().Phase == phase })
}

// wantDepth takes and closes a client.
func (m *migration) wantDepth(c *migrationClient, queue string, want int) {
	m.t.Helper()
	defer c.close()
	if got := depth(m.t, c.Channel, queue); got != want {
		m.t.Errorf("%s has %d messages, want %d", queue, got, want)
	}
}

func (m *migration) sendThere(queue string, from, to int) {
	m.there().withClose(func(c *migrationClient) { c.send(queue, from, to, durableMessage) })
}

// TestMigrationChecksItsResult goes to a cluster and back, with commands that cannot keep their
// promise at first.
func TestMigrationChecksItsResult(t *testing.T) {
	t.Parallel()
	m := newMigration(t, 3, testrabbit.Options{Version: testrabbit.V4})
	m.checkStartSparesMessages()
	m.checkRepeatedFinish()
	m.checkWayBack()
}

func (m *migration) checkStartSparesMessages() {
	m.here().withClose(func(c *migrationClient) {
		c.declare("invoices", quorumType)
		c.send("invoices", 0, 300, durableMessage)
	})
	m.old.API(m.t, "PUT", "policies/%2F/cap", `{"pattern":".*","apply-to":"queues","definition":{"max-length":100}}`, nil)
	const refusal = "would discard messages that are here: queue 'invoices'"
	m.wantParts(m.run("migrate", "plan", "--from", m.from), refusal)
	m.fail(-1, "migrate start --from "+m.from, refusal)
	m.wantDepth(m.here(), "invoices", 300)
	if m.rabbitLists("users", "brokerd.migration") {
		m.t.Error("the refused start has added its user")
	}
	m.old.API(m.t, "DELETE", "policies/%2F/cap", nil, nil)
}

func (m *migration) checkRepeatedFinish() {
	publisher := m.there()
	publisher.declare("orders", nil)
	publisher.send("orders", 0, 10, durableMessage)
	m.script("migrate start --from " + m.from)
	m.fail(75, "migrate finish --wait 1ms")
	publisher.close()
	m.awaitPhase("finished")
	m.sendThere("orders", 10, 210)

	m.script("limits set vhost / max-queues=2")
	m.there().withClose(func(c *migrationClient) { c.declare("late", nil) })
	m.fail(1, "migrate finish --wait 2m", "queue 'late' in vhost '/' cannot be declared at brokerd")
	m.wantDepth(m.here(), "orders", 210)
	m.script("limits set vhost / max-queues=100", "migrate finish --wait 2m")
	m.wantParts(m.run("bindings", "list"), "late.#")
	if m.rabbitLists("users", "brokerd.migration") || m.rabbitLists("queues", "invoices") {
		m.t.Error("the finish has left its user at RabbitMQ, or has copied a queue that takes no part")
	}

	m.sendThere("orders", 210, 215)
	m.fail(1, "migrate finish", "could not be checked", "--from")
	m.script("migrate finish --wait 2m --from " + m.from)
	m.wantDepth(m.here(), "orders", 215)
}

func (m *migration) checkWayBack() {
	// The limit makes RabbitMQ give up messages, whose dead-letter queue it does not have yet.
	m.sendThere("late", 0, 20)
	m.script(`policies set short ^late {"max-length":5,"dead-letter-exchange":"","dead-letter-routing-key":"dead"}`,
		`policies set slow ^mail {"max-delivery-rate":"30/m"}`, "queues declare dead")
	for i, n := range m.nodes { // so that the rate also applies on other nodes than that of the job
		m.connect(n.url()).withClose(func(c *migrationClient) {
			c.declare(fmt.Sprint("mail", i), nil)
			c.send(fmt.Sprint("mail", i), 0, 1000, durableMessage)
		})
	}
	idle := m.here()
	m.fail(75, "migrate back --accept-differences --wait 1ms --to "+m.from)
	m.script(`policies set later ^later {"max-length":77}`)
	idle.close()
	m.awaitPhase("aborted")
	m.wantParts(m.run("migrate", "status"), "policy 'later' in vhost '/' is missing at RabbitMQ")
	for queue, want := range map[string]int{"late": 5, "dead": 15, "mail0": 1000, "mail1": 1000, "mail2": 1000, "invoices": 300} {
		m.wantDepth(m.there(), queue, want)
	}

	// The exchanges of the first run lead to amq.topic by now, which would put this into both queues.
	m.there().withClose(func(c *migrationClient) { c.ok(c.QueueBind("dead", "orders.#", "amq.topic", false, nil)) })
	m.here().withClose(func(c *migrationClient) { c.send("orders", 215, 216, durableMessage) })
	m.script("migrate back --wait 2m")
	m.wantDepth(m.there(), "orders", 216)
	m.wantDepth(m.there(), "dead", 15)
	if !m.rabbitLists("policies", "max-length:77") || m.rabbitLists("users", "brokerd.migration") {
		m.t.Error("the repetition has not carried the policy, or has left its user")
	}
	m.fail(1, "migrate back", "could not be checked", "--to")
}

// asRabbitMQ43 returns the URL of a relay that answers as 4.3.5 does without statistics.
func (m *migration) asRabbitMQ43() string {
	relay := httptest.NewServer(&httputil.ReverseProxy{
		Transport: &http.Transport{DisableKeepAlives: true},
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", m.old.HTTP
			r.Out.Header.Del("Accept-Encoding")
		},
		ModifyResponse: func(r *http.Response) error {
			defer r.Body.Close()
			body, err := io.ReadAll(r.Body)
			body = bytes.ReplaceAll(body, []byte(`"`+testrabbit.V4+`"`), []byte(`"4.3.5"`))
			if r.Request.URL.Path == "/api/connections" {
				body = []byte("[]")
			}
			r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), -1
			r.Header.Del("Content-Length")
			return err
		},
	})
	m.t.Cleanup(relay.Close)
	return "http://operator:" + operatorPassword + "@" + relay.Listener.Addr().String()
}

// TestMigrationWithRabbitMQ43 lets RabbitMQ 4.2 deny what 4.3 denies, and list connections as that does.
func TestMigrationWithRabbitMQ43(t *testing.T) {
	t.Parallel()
	m := newMigration(t, 1, testrabbit.Options{Version: testrabbit.V4, Config: []string{"management_agent.disable_metrics_collector = true",
		"deprecated_features.permit.transient_nonexcl_queues = false", "deprecated_features.permit.queue_master_locator = false"}})
	address := m.asRabbitMQ43() + " --amqp amqp://" + m.old.AMQP
	publisher := m.there()
	publisher.declare("orders", nil)
	m.script("migrate start --from " + address)
	m.fail(75, "migrate finish --wait 1ms")
	m.awaitObstacles("of user 'guest' in vhost '/' is connected to RabbitMQ, and may be a publisher")
	publisher.send("orders", 0, 10, durableMessage)
	publisher.close()
	m.script("migrate finish --wait 2m")
	m.wantDepth(m.here(), "orders", 10)

	m.here().withClose(func(c *migrationClient) {
		_, err := c.QueueDeclare("jobs", false, false, false, false, nil)
		c.ok(err)
		c.ok(c.QueueBind("jobs", "jobs.#", "amq.topic", false, nil))
		c.send("jobs", 0, 20, durableMessage)
		c.declare("located", amqp.Table{"x-queue-master-locator": "min-masters"})
		c.send("located", 0, 20, durableMessage)
	})
	m.script(`policies set spread ^other {"queue-master-locator":"min-masters","max-length":1000}`)
	back := "migrate back --wait 2m --to " + address
	m.wantParts(m.run(strings.Fields(back+" --dry-run")...), "becomes durable, and applications must declare it so: queue 'jobs'",
		"must no longer declare it: queue 'located'", "queue-master-locator is left out: policy 'spread'")
	m.script(back)
	m.wantDepth(m.there(), "jobs", 20)
	m.wantDepth(m.there(), "located", 20)
}
