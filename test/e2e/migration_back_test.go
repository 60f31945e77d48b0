//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
)

// TestMigrationRoundTrip moves applications under traffic from a RabbitMQ to a cluster, adds objects
// there, and moves everything on to an empty RabbitMQ. The working node is killed once on each way.
func TestMigrationRoundTrip(t *testing.T) {
	t.Parallel()
	const prefetch = 32
	empty := testrabbit.New(t, testrabbit.Options{Version: testrabbit.V4})
	m := newMigration(t, 3, testrabbit.Options{Version: testrabbit.V4})
	cluster := []string{m.nodes[0].addr, m.nodes[1].addr, m.nodes[2].addr}
	publishers, consumers := m.applications(3, 10)
	// move leaves the last queues without a consumer, so that they have a backlog. Of the other
	// applications, every second one moves its publisher first.
	move := func(addresses ...string) {
		var split []*numberedQueue
		last := len(consumers) - 1
		for i := range last {
			[]*movingApp{publishers[i], consumers[i]}[i%2].runAt(addresses...)
			split = append(split, consumers[i].queues...)
		}
		m.awaitFlow(split)
		m.killWorker(split)
		for _, a := range slices.Concat(publishers, consumers[:last]) {
			a.runAt(addresses...)
		}
	}
	for _, a := range slices.Concat(publishers, consumers[:2]) {
		a.runAt(m.old.AMQP)
	}
	old := m.there()
	old.declare("log", amqp.Table{"x-queue-type": "stream"})
	old.send("log", 0, 100, amqp.Publishing{})
	old.close()
	m.run("migrate", "start", "--from", m.from, "--prefetch", strconv.Itoa(prefetch), "--quorum", "all")
	move(cluster...)
	m.run("migrate", "finish", "--wait", "2m")
	m.old.Kill()

	publisher, consumer := m.addNewObjects()
	publisher.runAt(cluster...)
	consumer.runAt(cluster...)
	publishers, consumers = slices.Insert(publishers, 0, publisher), slices.Insert(consumers, 0, consumer)

	m.old = empty
	back := []string{"migrate", "back", "--to", "http://guest:guest@" + m.old.HTTP, "--prefetch", strconv.Itoa(prefetch)}
	plan := m.run(append(back, "--dry-run")...)
	t.Logf("the plan:\n%s", plan)
	m.wantParts(plan, "the key history is left out: policy 'limit' in vhost 'new'", "the limit max-publish-rate is left out",
		"x-overflow block-publish becomes reject-publish, and applications must no longer declare it: queue 'blocking'",
		"the type quorum becomes classic", "set it again at RabbitMQ: user 'strong'")
	if m.rabbitLists("vhosts", "shop") {
		t.Error("the dry run has changed RabbitMQ")
	}
	out, _ := m.try(append(back, "--wait", "1ms")...) // the applications are still here
	m.wantParts(out, "has NOT ended")
	move(m.old.AMQP)
	m.until("the way back has ended", func() bool { return m.status().Phase == "aborted" })
	t.Log(m.run("migrate", "status"))

	for _, a := range publishers {
		a.stop()
		c := m.connect(m.old.URI(a.vhost))
		a.declare(c)
		c.close()
	}
	consumers[len(consumers)-1].runAt(m.old.AMQP)
	m.awaitConfirmed(consumers)
	there := m.connect("amqp://app:secret@" + m.old.AMQP)
	there.declare("log", amqp.Table{"x-queue-type": "stream"})
	m.collect(there.subscribe("log", fromFirst), make(map[string]bool), 150)
	m.collect(there.subscribe("blocking", nil), make(map[string]bool), 50)
	if !m.rabbitLists("policies/new/limit", "max-length:100000") {
		t.Error("RabbitMQ lacks the new policy")
	}
}

// addNewObjects uses features that RabbitMQ lacks, and returns the applications of a new vhost.
func (m *migration) addNewObjects() (publisher, consumer *movingApp) {
	password := filepath.Join(m.t.TempDir(), "password")
	testmust.Succeed(m.t, os.WriteFile(password, []byte("secret"), 0o600))
	const all = " --configure .* --write .* --read .*"
	m.script("vhosts add new", "vhosts set new --default-queue-type quorum", "permissions set guest --vhost new"+all,
		"users create strong --new-password-file "+password,
		"users create app --hash-algorithm rabbit_password_hashing_sha256 --new-password-file "+password, "permissions set app"+all,
		`policies set limit ^n {"max-length":100000,"history":"1h"} --vhost new`,
		"limits set vhost new max-publish-rate=100000", "undo default 1h --vhost new")
	c := m.here()
	defer c.close()
	c.send("log", 100, 150, amqp.Publishing{})
	c.declare("blocking", amqp.Table{"x-overflow": "block-publish", "x-max-length": 100})
	c.send("blocking", 0, 50, amqp.Publishing{DeliveryMode: amqp.Persistent})
	return m.application("new", m.nodes[0].url()+"new", []*numberedQueue{{name: "n0"}, {name: "n1", args: quorumType},
		{name: "n2", args: amqp.Table{"x-dispatch": "least-busy"}}})
}

func (m *migration) script(lines ...string) {
	m.t.Helper()
	for _, line := range lines {
		m.run(strings.Fields(line)...)
	}
}

// awaitConfirmed waits until the consumers have each confirmed message.
func (m *migration) awaitConfirmed(consumers []*movingApp) {
	var confirmed, duplicates int
	for _, a := range consumers {
		for _, q := range a.queues {
			m.until("all confirmed messages of "+q.name, func() (all bool) {
				q.locked(func() { all = !slices.ContainsFunc(q.confirmed, func(n int) bool { return q.received[n] == 0 }) })
				return all
			})
			q.locked(func() {
				confirmed += len(q.confirmed)
				for _, times := range q.received {
					duplicates += times - 1
				}
			})
		}
	}
	m.t.Logf("all %d confirmed messages have arrived, with %d duplicates", confirmed, duplicates)
}

// TestMigrationAbort aborts beside a stream's publisher and moved shovels, and again after a finish.
func TestMigrationAbort(t *testing.T) {
	eachRabbit(t, testrabbit.Options{Version: testrabbit.V4, Plugins: []string{"rabbitmq_shovel"}}, func(m *migration) {
		t, old, moved, plain := m.t, m.there(), m.here(), amqp.Publishing{}
		for _, name := range []string{"in", "out", "tapped", "orders", "other"} {
			old.declare(name, nil)
		}
		old.declare("clicks", amqp.Table{"x-queue-type": "stream"})
		old.declare("log", amqp.Table{"x-queue-type": "stream"})
		old.send("log", 0, 5, plain)
		shovels := map[string]string{"plain": `"src-queue":"in","dest-queue":"out"`,
			"tap": `"src-exchange":"amq.topic","src-exchange-key":"in.#","dest-queue":"tapped"`}
		for name, ends := range shovels {
			m.old.API(t, "PUT", "parameters/shovel/%2F/"+name, `{"value":{"src-uri":"amqp://","dest-uri":"amqp://",`+ends+`}}`, nil)
		}
		moved.declare("own", nil)
		moved.send("own", 0, 3, plain)
		m.run("migrate", "start", "--from", m.from)
		for name := range shovels {
			m.old.API(t, "DELETE", "parameters/shovel/%2F/"+name, nil, nil)
			m.run("shovels", "enable", name)
		}
		m.until("the shovel's queue is copied", func() bool { return m.rabbitLists("exchanges/%2F/amq.topic/bindings/source", "shovel: tap") })
		clicks := m.there()
		go func() { // it ends with its connection
			for clicks.Publish("", "clicks", false, false, plain) == nil && tasks.Sleep(t.Context(), 100*time.Millisecond) {
			}
		}()
		moved.send("orders", 0, 1, plain)
		moved.send("log", 5, 10, plain)
		moved.close()
		m.wantParts(m.run("migrate", "abort", "--wait", "2m"), "queue 'own' in vhost '/' with 3 messages", "shovel 'tap' in vhost '/' moves to RabbitMQ")
		m.awaitCleanUp()
		old.send("in", 0, 5, plain)
		m.expect(old.subscribe("out", nil), 0, 5)
		m.expect(old.subscribe("tapped", nil), 0, 5)
		d := m.expect(old.subscribe("orders", nil), 0, 1)
		old.ok(old.Publish(d.Exchange, "other.key", false, false, amqp.Publishing{Body: d.Body}))
		m.expect(old.subscribe("other", nil), 0, 1)

		for name := range shovels {
			m.old.API(t, "DELETE", "parameters/shovel/%2F/"+name, nil, nil)
		}
		clicks.close()
		old.close()
		m.checkAbortAfterFinish()
	})
}

func (m *migration) awaitCleanUp() {
	m.until("the migration's user is deleted", func() bool { return !m.rabbitLists("users", "brokerd.migration") })
}

func (m *migration) checkAbortAfterFinish() {
	m.script("migrate start --from "+m.from, "migrate finish --wait 2m", `policies set newer ^newer {"max-length":77}`)
	m.awaitCleanUp()
	moved := m.here()
	moved.declare("newer", nil)
	moved.send("newer", 0, 5, amqp.Publishing{})
	moved.close()
	m.old.API(m.t, "DELETE", "queues/%2F/log", nil, nil)
	m.old.API(m.t, "PUT", "policies/%2F/stale", `{"pattern":"^newer","priority":1,"definition":{"message-ttl":0}}`, nil)
	refusal, _ := m.try("migrate", "back", "--to", m.from)
	m.wantParts(refusal, "RabbitMQ may discard messages of queue 'newer'")
	m.old.API(m.t, "DELETE", "policies/%2F/stale", nil, nil)

	m.script("migrate start --from "+m.from, "migrate abort --wait 2m")
	old := m.there()
	m.expect(old.subscribe("newer", nil), 0, 5)
	m.collect(old.subscribe("log", fromFirst), make(map[string]bool), 10)
	if !m.rabbitLists("policies", "max-length:77") {
		m.t.Error("RabbitMQ lacks the newer policy")
	}
}

// sampleValues has a valid value for each policy key and argument, and each value that brokerd adds.
var sampleValues = []any{2, 16, -1, true, "1h", "5/s", "all", "lazy", "quorum", "at-least-once", "routing-key", "least-busy",
	"block-publish", "reject-publish-dlx", "balanced", "least-leaders", "min-masters"}

// samples returns the valid sample values, or just one if any text is valid.
func samples(valid func(encoded []byte) bool) (list []any) {
	for _, v := range sampleValues {
		if encoded, _ := json.Marshal(v); valid(encoded) {
			list = append(list, v)
		}
	}
	if valid([]byte(`"anything"`)) {
		return list[:1]
	}
	if slices.Contains(list, any(2)) {
		return slices.DeleteFunc(list, func(v any) bool { return v == 16 })
	}
	return list
}

// TestMigrationTranslatesEveryKey holds the translation against RabbitMQ. The plan must name exactly the
// policies and declarations that RabbitMQ refuses, and RabbitMQ must take all that is translated.
func TestMigrationTranslatesEveryKey(t *testing.T) {
	eachRabbit(t, testrabbit.Options{Version: testrabbit.V4}, func(m *migration) {
		t, refused := m.t, make(map[string]bool)
		m.old.AddVHost(t, "probe")
		file := map[string][]any{}
		for _, key := range policy.Keys() {
			for _, list := range []string{"policies", "operator-policies"} {
				for _, v := range samples(func(v []byte) bool { return policy.Accepts(key, v, list != "policies") }) {
					name := fmt.Sprint(list, ".", key, "=", v)
					body := map[string]any{"pattern": "^none$", "apply-to": "queues", "priority": 0, "definition": map[string]any{key: v}}
					refused[name] = m.old.Call("PUT", list+"/probe/"+url.PathEscape(name), body, nil) != nil
					section := list
					if list != "policies" {
						section, body = "parameters", map[string]any{"component": "operator_policy", "value": body}
					}
					body["vhost"], body["name"] = "/", name
					file[section] = append(file[section], body)
				}
			}
		}
		for name, args := range sampleQueues(t) {
			body := map[string]any{"durable": true, "arguments": args}
			refused[name] = m.old.Call("PUT", "queues/probe/"+url.PathEscape(name), body, nil) != nil
			body["vhost"], body["name"] = "/", name
			file["queues"] = append(file["queues"], body)
		}
		encoded, err := json.Marshal(file)
		testmust.Succeed(t, err)
		path := filepath.Join(t.TempDir(), "definitions.json")
		testmust.Succeed(t, os.WriteFile(path, encoded, 0o600))
		m.run("definitions", "import", path)

		m.until("RabbitMQ lists its plugins", func() bool { return m.rabbitLists("nodes", "enabled_plugins") })
		var changes string
		for line := range strings.Lines(m.run("migrate", "back", "--to", m.from, "--dry-run", "--accept-differences")) {
			if strings.Contains(line, policy.LeftOut) || strings.Contains(line, " becomes ") {
				changes += line
			}
		}
		for name, want := range refused {
			// RabbitMQ 3 takes a negative limit, but not for "none".
			if got := strings.Contains(changes, "'"+name+"'"); got != want && name != "quorum.x-delivery-limit=-1" {
				t.Errorf("%s: RabbitMQ refuses it: %t; the plan changes it: %t", name, want, got)
			}
		}
		if out := m.run("migrate", "back", "--to", m.from, "--accept-differences", "--wait", "2m"); strings.Contains(out, "cannot be declared") {
			t.Error(out)
		}
		t.Logf("%d policies and queues", len(refused))
	})
}

// sampleQueues returns the arguments of a queue for each argument, value and type that brokerd takes.
func sampleQueues(t *testing.T) map[string]map[string]any {
	queues := make(map[string]map[string]any)
	for _, a := range policy.QueueArguments {
		values := samples(func(v []byte) bool {
			args, err := definitions.ParseArguments(fmt.Appendf(nil, `{%q:%s}`, a.Name, v))
			testmust.Succeed(t, err)
			return a.Check(args) == "" && a.Name != "x-queue-type" && a.Name != "x-expires" // the queue must last
		})
		for _, kind := range []string{"classic", "quorum", "stream"} {
			for _, v := range values {
				if a.AcceptedBy(kind) {
					queues[fmt.Sprint(kind, ".", a.Name, "=", v)] = map[string]any{"x-queue-type": kind, a.Name: v}
				}
			}
		}
	}
	return queues
}

// TestMigrationByExport imports translated definitions that RabbitMQ refuses in their plain form.
func TestMigrationByExport(t *testing.T) {
	t.Parallel()
	m := newMigration(t, 1, testrabbit.Options{Version: testrabbit.V4, Plugins: []string{"rabbitmq_shovel"}})
	m.script(`policies set retry ^orders {"delayed-retry-type":"all","delayed-retry-min":1000,"max-length":9}`,
		`policies set history ^orders {"history":"1h"} --operator`, "limits set vhost / max-publish-rate=10000 max-queues=99",
		"limits set user guest max-publish-rate=10000", "undo default 1D --vhost /", "losses intend --queue prices --reason overflow",
		"queues declare urgent --type classic --argument x-max-priority=9", "queues convert urgent --type quorum",
		`parameters set shovel s {"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://","dest-queue":"b","dest-unroutable":"drop"}`)
	importExport := func(flags ...string) error {
		path := filepath.Join(t.TempDir(), "definitions.json")
		said := m.run(append([]string{"definitions", "export", path}, flags...)...)
		t.Log(said)
		m.wantParts(said, "policy 'retry'", "operator policy 'history'", "vhost-limits", "user 'guest'", "undo-defaults",
			"intended-loss", "queue 'urgent'", "dest-unroutable")
		file, err := os.ReadFile(path)
		testmust.Succeed(t, err)
		return m.old.Call("POST", "definitions", strings.ReplaceAll(string(file), `"guest"`, `"visitor"`), nil) // the test needs its login
	}
	if importExport() == nil {
		t.Error("RabbitMQ takes the plain export")
	}
	testmust.Succeed(t, importExport("--for", "rabbitmq"))
	m.there().declare("urgent", amqp.Table{"x-max-priority": 9})
	if !m.rabbitLists("policies", "max-length:9") || !m.rabbitLists("vhost-limits", "max-queues:99") {
		t.Error("RabbitMQ lacks the keys that it has in common with brokerd")
	}
}
