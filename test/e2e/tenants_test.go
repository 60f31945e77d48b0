//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// tenant is a user, its password and its vhost, which all have one name.
type tenant struct {
	*broker
	name, web string
}

// request calls the HTTP API, and returns the answer.
func (n tenant) request(method, path, body string) string {
	n.t.Helper()
	r, err := http.NewRequest(method, "http://"+n.web+"/api/"+path, strings.NewReader(body))
	testmust.Succeed(n.t, err)
	r.SetBasicAuth(n.name, n.name)
	r.Header.Set("Content-Type", "application/json")
	r.Close = true
	answer, err := http.DefaultClient.Do(r)
	testmust.Succeed(n.t, err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil || answer.StatusCode >= 300 {
		n.t.Fatalf("%s %s: %s, %s, %v", method, path, answer.Status, text, err)
	}
	return string(text)
}

func (n tenant) create(name string) tenant {
	n.request("PUT", "vhosts/"+name, "{}")
	n.request("PUT", "users/"+name, `{"password": "`+name+`", "tags": "policymaker"}`)
	for _, user := range []string{name, n.name} {
		n.request("PUT", "permissions/"+name+"/"+user, `{"configure": ".*", "write": ".*", "read": ".*"}`)
	}
	n.request("PUT", "policies/"+name+"/history", `{"pattern": "^recorded", "definition": {"history": "30D"}}`)
	return tenant{n.broker, name, n.web}
}

// slowLine is a socket that can be slowed down to 40 KiB a second.
type slowLine struct {
	net.Conn
	ctx  context.Context
	slow atomic.Bool
}

func (l *slowLine) step(b []byte) []byte {
	if !l.slow.Load() || l.ctx.Err() != nil {
		return b
	}
	time.Sleep(100 * time.Millisecond)
	return b[:min(len(b), 4*kib)]
}

func (l *slowLine) Read(b []byte) (int, error) { return l.Conn.Read(l.step(b)) }

func (l *slowLine) Write(b []byte) (done int, err error) {
	for n := 0; done < len(b) && err == nil; done += n {
		n, err = l.Conn.Write(l.step(b[done:]))
	}
	return done, err
}

func (n tenant) tryConnect() (*amqp.Connection, *slowLine, error) {
	nc, err := net.DialTimeout("tcp", n.addr, patience)
	if err != nil {
		return nil, nil, err
	}
	n.t.Cleanup(func() { _ = nc.Close() })
	line := &slowLine{Conn: nc, ctx: n.t.Context()}
	conn, err := amqp.Open(line, amqp.Config{Vhost: n.name, Heartbeat: time.Minute, SASL: []amqp.Authentication{&amqp.PlainAuth{Username: n.name, Password: n.name}}})
	return conn, line, err
}

func (n tenant) connect() *amqp.Connection {
	conn, _, err := n.tryConnect()
	testmust.Succeed(n.t, err)
	return conn
}

// crowd runs work on connections of its own, until it returns or the test ends.
func (n tenant) crowd(clients int, slow bool, work func(i int, ch *amqp.Channel)) {
	var all sync.WaitGroup
	n.t.Cleanup(all.Wait)
	for i := range clients {
		conn, line, err := n.tryConnect()
		testmust.Succeed(n.t, err)
		ch := openChannel(n.t, conn)
		line.slow.Store(slow)
		all.Go(func() { work(i, ch) })
	}
}

// metric returns the value of a series, or 0.
func (n tenant) metric(series string) float64 {
	defer http.DefaultClient.CloseIdleConnections()
	answer, err := http.Get("http://" + n.web + "/metrics")
	testmust.Succeed(n.t, err)
	defer answer.Body.Close()
	page, err := io.ReadAll(answer.Body)
	testmust.Succeed(n.t, err)
	var value float64
	_, rest, _ := strings.Cut(string(page), "\n"+series+" ")
	_, _ = fmt.Sscan(rest, &value) // a missing one stays 0
	return value
}

// awaitMetric waits until a series shows the pressure of a greed.
func (n tenant) awaitMetric(series string, least float64) {
	n.t.Helper()
	poll := time.Tick(100 * time.Millisecond)
	testwait.Until(n.t, fmt.Sprint(series, " at ", least), func() bool { <-poll; return n.metric(series) >= least })
}

// send publishes count messages to each queue, and returns the number of nacks.
func (n tenant) send(queues []string, count int, message func(i int) amqp.Publishing) int {
	c := newConfirmer(n.t, n.connect(), 2000)
	await := func(open int) {
		for c.sent-c.answered > open {
			if !c.answer(patience) {
				n.t.Fatalf("no confirm after %d messages", c.answered)
			}
		}
	}
	for _, q := range queues {
		for i := range count {
			await(c.window - 1)
			testmust.Succeed(n.t, c.ch.Publish("", q, false, false, message(i)))
			c.sent++
		}
	}
	await(0)
	return c.nacked
}

func (n tenant) queues(count int, args amqp.Table) []string {
	return declareMany(n.t, n.connect(), "q", count, args)
}

// untilRefused has clients take something on one new connection after the other, until the node has
// refused one of them for lack of memory.
func (n tenant) untilRefused(clients, connections int, take func(*amqp.Connection) error) {
	var all sync.WaitGroup
	var refused atomic.Bool
	const why = "has used up its share"
	for range clients {
		all.Go(func() {
			for range connections {
				conn, _, err := n.tryConnect()
				if err == nil {
					err = take(conn)
				}
				if err != nil {
					refused.CompareAndSwap(false, strings.Contains(err.Error(), why))
					return
				}
			}
		})
	}
	all.Wait()
	// The client library drops the reason for some closed connections.
	testwait.Until(n.t, "a refusal", func() bool { return refused.Load() || strings.Contains(n.log(0), why) })
}

const greedyLimit, greedyBody, greedyReaders = 256 * mib, 15 * mib, 24

// reading says whether clients use basic.get, automatic acknowledgement, and a stream.
type reading struct{ get, auto, stream bool }

func (n tenant) readSlowly(queues []string, how reading) {
	n.crowd(greedyReaders, true, func(i int, ch *amqp.Channel) {
		var args amqp.Table
		if how.stream {
			args = amqp.Table{"x-stream-offset": i}
		}
		if q := queues[i%len(queues)]; how.get {
			_, _, _ = ch.Get(q, how.auto)
		} else if ch.Qos(1, 0, false) == nil {
			_, _ = ch.Consume(q, "", how.auto, false, false, false, args)
		}
	})
}

func slowReaders(kind string, queues int, how reading) func(tenant) {
	return func(n tenant) {
		names := n.queues(queues, amqp.Table{"x-queue-type": kind})
		fillEvenly(n.t, n.connect(), names, greedyReaders/queues, greedyBody)
		n.readSlowly(names, how)
		n.awaitMetric("brokerd_output_memory_bytes", greedyLimit/5)
		n.awaitMetric("brokerd_output_waiting", greedyReaders/2)
	}
}

// slowFanOut has slow readers share one body, which leaves room for their vhost's other messages.
func slowFanOut(n tenant) {
	queues, ch := n.queues(greedyReaders+1, nil), openChannel(n.t, n.connect())
	for _, q := range queues[1:] {
		testmust.Succeed(n.t, ch.QueueBind(q, "", "amq.fanout", false, nil))
	}
	n.readSlowly(queues[1:], reading{auto: true})
	n.awaitMetric("brokerd_consumers", greedyReaders+1)
	testmust.Succeed(n.t, ch.Publish("amq.fanout", "", false, false, amqp.Publishing{Body: make([]byte, greedyBody/2)}))
	for _, q := range queues[1:] {
		testwait.Until(n.t, "the delivery from "+q, func() bool { return depth(n.t, ch, q) == 0 })
	}
	got := collect(n.t, ch, queues[0], "", true, nil)
	fillEvenly(n.t, n.connect(), queues[:1], 1, greedyBody)
	testwait.Until(n.t, "a large delivery beside them", func() bool { return got.count() == 1 })
}

func manyBindings(suffix string, args amqp.Table) func(tenant) {
	return func(n tenant) {
		var next atomic.Int64
		q := n.queues(1, nil)[0]
		n.untilRefused(64, 1, func(conn *amqp.Connection) error {
			ch, err := conn.Channel()
			for i := 0; i < 3000 && err == nil; i++ {
				err = ch.QueueBind(q, fmt.Sprint(next.Add(1), suffix), "amq.topic", false, args)
			}
			return err
		})
	}
}

func traced(i int) amqp.Publishing {
	return amqp.Publishing{Headers: amqp.Table{"traceparent": fmt.Sprintf("00-%032x-%016x-01", i+1, 1)}}
}

// greed has a way to ask for more of each resource than the node has.
var greed = map[string]func(tenant){
	"small backlogs": func(n tenant) { fillEvenly(n.t, n.connect(), n.queues(800, nil), 45, 10_000) },
	"transient backlogs": func(n tenant) {
		body := make([]byte, 10_000)
		n.send(n.queues(800, nil), 45, func(int) amqp.Publishing { return amqp.Publishing{Body: body} })
	},
	"slow consumers":           slowReaders("classic", 1, reading{}),
	"slow consumers of many":   slowReaders("quorum", 24, reading{}),
	"slow readers of a stream": slowReaders("stream", 1, reading{stream: true}),
	"slow gets":                slowReaders("classic", 1, reading{get: true}),
	"slow automatic gets":      slowReaders("classic", 24, reading{get: true, auto: true}),
	"slow automatic consumers": slowReaders("classic", 1, reading{auto: true}),
	"slow readers of one body": slowFanOut,
	"slow uploads": func(n tenant) {
		q, body := n.queues(1, nil)[0], make([]byte, greedyBody)
		n.crowd(24, true, func(_ int, ch *amqp.Channel) { _ = ch.Publish("", q, false, false, amqp.Publishing{Body: body}) })
		n.awaitMetric("brokerd_input_waiting", 12)
	},
	"transactions": func(n tenant) {
		q, body := n.queues(1, nil)[0], make([]byte, 100*kib)
		n.crowd(40, false, func(_ int, ch *amqp.Channel) {
			for i, err := 0, ch.Tx(); i < 100 && err == nil; i++ {
				err = ch.Publish("", q, false, false, amqp.Publishing{Body: body})
			}
		})
		n.awaitMetric("brokerd_input_waiting", 10)
	},
	"held messages": func(n tenant) {
		q, body := n.queues(1, amqp.Table{"x-max-length": 1, "x-overflow": "block-publish"})[0], make([]byte, mib)
		n.crowd(40, false, func(_ int, ch *amqp.Channel) {
			for ch.Publish("", q, false, false, amqp.Publishing{Body: body}) == nil {
			}
		})
		n.awaitMetric("brokerd_held_bytes", greedyLimit/16)
	},
	"deduplication keys": func(n tenant) {
		queues := n.queues(40, amqp.Table{"x-queue-type": "quorum", "x-max-length": 1,
			"x-message-deduplication": true, "x-deduplication-header": "message_id", "x-cache-ttl": 3_600_000})
		n.crowd(1, false, func(_ int, ch *amqp.Channel) {
			for i := 0; i < 100_000*len(queues) && ch.Publish("", queues[i/100_000], false, false, amqp.Publishing{MessageId: strconv.Itoa(i)}) == nil; i++ {
			}
		})
		testwait.Within(n.t, 10*patience, "a wait for keys", func() bool { return strings.Contains(n.log(0), "memory for deduplication keys") })
	},
	"blocked groups": func(n tenant) {
		queues := n.queues(12, amqp.Table{"x-group-by": "correlation-id"})
		n.crowd(len(queues), false, func(i int, ch *amqp.Channel) {
			if deliveries, err := ch.Consume(queues[i], "", false, false, false, false, nil); err == nil {
				for range deliveries {
				}
			}
		})
		n.awaitMetric("brokerd_consumers", float64(len(queues)+1))
		n.send(queues, 110_000, func(i int) amqp.Publishing { return amqp.Publishing{CorrelationId: strconv.Itoa(i / 2)} })
	},
	"connections": func(n tenant) {
		n.untilRefused(1, 19_000, func(*amqp.Connection) error { return nil })
	},
	"channels": func(n tenant) {
		n.untilRefused(8, 60, func(conn *amqp.Connection) (err error) {
			for i := 0; i < 1000 && err == nil; i++ {
				_, err = conn.Channel()
			}
			return err
		})
	},
	"consumers": func(n tenant) {
		q := n.queues(1, nil)[0]
		n.untilRefused(1, 900, func(conn *amqp.Connection) error {
			ch, err := conn.Channel()
			for i := 1; i <= 1000 && err == nil; i++ {
				_, err = ch.Consume(q, "", false, false, false, i < 1000, nil)
			}
			return err
		})
	},
	"queues": func(n tenant) {
		n.untilRefused(64, 1, func(conn *amqp.Connection) error {
			ch, err := conn.Channel()
			for i := 0; i < 6000 && err == nil; i++ {
				_, err = ch.QueueDeclare("", true, false, false, false, nil)
			}
			return err
		})
	},
	"bindings":               manyBindings("", amqp.Table{"text": strings.Repeat("x", 2000)}),
	"bindings of many words": manyBindings(strings.Repeat(".w", 120), nil),
	"spans": func(n tenant) {
		queues := n.queues(1, nil)
		n.send(queues, 30_000, traced)
		collect(n.t, openChannel(n.t, n.connect()), queues[0], "", false, nil)
		n.awaitMetric(`brokerd_records_dropped_total{recorder="spans"}`, 20_000)
	},
	"history": func(n tenant) {
		n.send(declareMany(n.t, n.connect(), "recorded", 1, nil), 150_000, func(i int) amqp.Publishing {
			return amqp.Publishing{MessageId: fmt.Sprintf("%0100d", i)}
		})
	},
	"audit trail": func(n tenant) {
		for i := range 2000 {
			n.request("PUT", "policies/greedy/"+strings.Repeat("p", 200), fmt.Sprintf(`{"pattern": "%01000d", "definition": {"max-length": 1}}`, i))
		}
	},
}

// TestGreedyTenants checks that a modest tenant is served, and keeps its records, beside each greed.
func TestGreedyTenants(t *testing.T) {
	if *race {
		t.Skip("the race detector takes memory and time")
	}
	const limit, promptly = greedyLimit, 2 * time.Second
	t.Run("on another node", greedOnAnotherNode)
	for title, take := range greed {
		t.Run(title, func(t *testing.T) {
			operator := tenant{newBroker(t, "--memory-limit", fmt.Sprint(limit)), "guest", testnet.FreeAddress(t)}
			operator.set("http.listen", operator.web)
			operator.set("history.max_bytes", "4MiB")
			operator.set("audit.max_bytes", "2MiB")
			var spanned atomic.Bool
			collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				spans, _ := io.ReadAll(r.Body)
				spanned.CompareAndSwap(false, bytes.Contains(spans, []byte("deliver traced0")))
			}))
			defer collector.Close()
			operator.proc.Env = append(operator.proc.Env, "OTEL_EXPORTER_OTLP_ENDPOINT="+collector.URL, "OTEL_BSP_SCHEDULE_DELAY=50")
			operator.start()
			operator.awaitReady()
			defer watchMemory(operator.broker, limit)(title)
			modest := operator.create("modest")
			queues := declareMany(t, modest.connect(), "recorded", 1, amqp.Table{"x-group-by": "correlation-id",
				"x-message-deduplication": true, "x-deduplication-header": "message_id", "x-cache-size": 100})
			got := collect(t, openChannel(t, modest.connect()), queues[0], "", true, nil)
			roundTrip := func(id string) time.Duration {
				begin, had := time.Now(), got.count()
				if modest.send(queues, 1, func(int) amqp.Publishing {
					return amqp.Publishing{MessageId: id, CorrelationId: id, DeliveryMode: amqp.Persistent, Body: make([]byte, 3*mib)}
				}) > 0 {
					t.Fatal("the modest tenant is nacked")
				}
				testwait.Until(t, "the modest tenant's delivery", func() bool { return got.count() > had })
				return time.Since(begin)
			}
			recorded := func() bool {
				return strings.Contains(modest.request("GET", "brokerd/history/modest?message_id=first", ""), queues[0]) &&
					strings.Contains(operator.request("GET", "brokerd/audit?vhost=modest", ""), "SetPermission")
			}
			roundTrip("first")
			testwait.Until(t, "the records", recorded)
			modest.send(declareMany(t, modest.connect(), "traced", 1, nil), 1, traced)
			unsettled, _, err := openChannel(t, modest.connect()).Get("traced0", false)
			testmust.Succeed(t, err)

			take(operator.create("greedy"))

			// The middle of three counts, so that one stall of the machine does not.
			a, b, c := roundTrip("a"), roundTrip("b"), roundTrip("c")
			if t.Log("confirmed and delivered after", a, b, c); a+b+c-min(a, b, c)-max(a, b, c) > promptly {
				t.Errorf("the modest tenant waits for more than %v", promptly)
			}
			testwait.Until(t, "the records after the greed", recorded)
			testmust.Succeed(t, unsettled.Ack(false))
			testwait.Until(t, "the span that was open during the greed", spanned.Load)
		})
	}
}

// TestLargeTenantUsesFreeMemory takes a vhost beyond its share, by the import at the start.
func TestLargeTenantUsesFreeMemory(t *testing.T) {
	if *race {
		t.Skip("the race detector takes memory and time")
	}
	t.Parallel()
	bindings := make([]string, 4000) // the words of their keys count for more than half of the limit
	for i := range bindings {
		bindings[i] = fmt.Sprintf(`{"vhost": "/", "source": "amq.direct", "destination": "amq.fanout", "destination_type": "exchange", "routing_key": "%d%s"}`,
			i, strings.Repeat(".w", 100))
	}
	file := filepath.Join(t.TempDir(), "definitions.json")
	testmust.Succeed(t, os.WriteFile(file, []byte(`{"bindings": [`+strings.Join(bindings, ",")+`]}`), 0o600))
	b := newBroker(t, "--memory-limit", "128MiB")
	b.set("definitions.load", file)
	b.start()
	if all := fmt.Sprintf("created=%d ", len(bindings)); !strings.Contains(b.log(0), all) {
		t.Errorf("the import has left out bindings: its log lacks %q", all)
	}
	declareMany(t, b.dial(), "reply", 1, nil)
}

// greedOnAnotherNode has slow readers whose messages cannot go back to the leader.
func greedOnAnotherNode(t *testing.T) {
	for kind, how := range map[string]reading{"classic": {auto: true}, "stream": {stream: true}} {
		t.Run(kind, func(t *testing.T) {
			g := newGroup(t, 2)
			var at []tenant
			for i, m := range g.nodes {
				at = append(at, tenant{m.broker, "guest", testnet.FreeAddress(t)})
				m.set("http.listen", at[i].web)
				m.set("memory.limit", fmt.Sprint(greedyLimit))
				m.set("cluster.node_timeout", patience.String())
			}
			g.start()
			for _, n := range at {
				n.awaitReady()
				defer watchMemory(n.broker, greedyLimit)(kind)
			}
			far := func(n tenant) tenant { return tenant{at[1].broker, n.name, at[1].web} }
			greedy, modest := at[0].create("greedy"), at[0].create("modest")
			args := amqp.Table{"x-queue-type": kind}
			if kind == "stream" {
				args["x-initial-cluster-size"] = 1
			}
			queues := greedy.queues(1, args)
			fillEvenly(t, greedy.connect(), queues, greedyReaders, greedyBody)
			far(greedy).readSlowly(queues, how)
			at[1].awaitMetric("brokerd_output_memory_bytes", greedyBody/2)
			at[0].awaitMetric("brokerd_output_waiting", greedyReaders/2)

			queues = modest.queues(1, nil)
			got := collect(t, openChannel(t, far(modest).connect()), queues[0], "", true, nil)
			fillEvenly(t, far(modest).connect(), queues, 3, 3*mib)
			testwait.Until(t, "the modest tenant's deliveries", func() bool { return got.count() == 3 })
		})
	}
}

func (n tenant) awaitReady() {
	defer http.DefaultClient.CloseIdleConnections()
	testwait.Until(n.t, "the node is ready", func() bool {
		answer, err := http.Get("http://" + n.web + "/health/ready")
		return err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
	})
}
