//go:build e2e

package e2e

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cmd/brokerctl/perf"
	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var soak = flag.Duration("soak", 0, "how long TestSoak goes on; without it the test is left out")

// figure is something that a node needs, and that must not grow from round to round.
type figure struct {
	name  string
	slack float64 // what it may grow by without a reason
	unit  float64 // what it is shown in
}

var soakFigures = []figure{
	{"goroutines", 5, 1},
	{"file descriptors", 5, 1},
	{"heap MiB", 2 * mib, mib},
	{"memory MiB", 32 * mib, mib},
	{"disk MiB", 16 * mib, mib},
	{"quorum log MiB", 8 * mib, mib},
}

const (
	warmUp = 5  // rounds that do not count: pools, caches and files grow to the size that the load needs
	judged = 12 // rounds after these, at least: of fewer, chance decides
)

// grown compares the last third of the rounds with the first one. What grows steadily has nearly
// all of its late figures above nearly all of its early ones: so the lower quartile of these must
// be above the upper one of those, by more than the slack. It returns both.
//
// The middle third must lie between them. A single step is no leak: a reused buffer, such as the
// journal's, keeps the size of its largest batch, and batches grow when the machine is busy. Nor
// is it a leak if a late round is back among the early ones.
func (f figure) grown(rounds []float64) (before, after float64, yes bool) {
	rounds = rounds[min(warmUp, len(rounds)):]
	third := len(rounds) / 3
	if third < judged/3 {
		return 0, 0, false
	}
	early, late := slices.Sorted(slices.Values(rounds[:third])), slices.Sorted(slices.Values(rounds[len(rounds)-third:]))
	before, after = early[third-1-third/4], late[third/4]
	middle := slices.Sorted(slices.Values(rounds[third : 2*third]))[third/4]
	steady := min(middle-early[third/4], after-middle) > f.slack/2
	return before, after, after-before > f.slack && steady && late[0] > before
}

// TestSoakFindsGrowth has small leaks in the rounds of five minutes, in figures that go up and
// down, and the same figures without.
func TestSoakFindsGrowth(t *testing.T) {
	for _, c := range []struct {
		figure      int
		noise, leak float64 // per round
	}{{0, 2, 1}, {1, 1, 1}, {2, mib / 2, mib / 2}, {3, 30 * mib, 5 * mib}, {4, 30 * mib, 5 * mib}, {5, 4 * mib, 2 * mib}} {
		f := soakFigures[c.figure]
		var sound, leaking []float64
		for i := range 25 {
			v := 200*f.unit + c.noise*float64(i*5%7)/6
			sound, leaking = append(sound, v), append(leaking, v+c.leak*float64(i))
		}
		if before, after, yes := f.grown(sound); yes {
			t.Errorf("%s: from %v to %v is no growth", f.name, before/f.unit, after/f.unit)
		}
		for at := range sound {
			stepped := slices.Clone(sound)
			for i := at; i < len(stepped); i++ {
				stepped[i] += 2 * f.slack
			}
			if _, _, yes := f.grown(stepped); yes && c.noise <= f.slack/2 {
				t.Errorf("%s: a step in round %d is no leak", f.name, at)
			}
		}
		if before, after, yes := f.grown(leaking); !yes {
			t.Errorf("%s: a leak was not found, from %v to %v", f.name, before/f.unit, after/f.unit)
		}
		if _, _, yes := f.grown(append(leaking, sound[0])); yes {
			t.Errorf("%s: what is given back is no leak", f.name)
		}
	}
}

// TestSoak repeats a mixed load on a cluster. In each round one node is stopped or killed and comes
// back, and the others stay up. Nothing is left of a round at its end, so these must need no more
// than after the rounds before.
func TestSoak(t *testing.T) {
	if *soak == 0 {
		t.Skip("-soak says how long")
	}
	g := newGroup(t, 3)
	for _, m := range g.nodes {
		m.set("http.listen", testnet.FreeAddress(t))
		m.set("log.level", "error")           // a node keeps its last lines in memory
		m.set("audit.retention", "0")         // the trail rightly grows with each round
		m.set("queue.resident_bytes", "1MiB") // so that backlogs go by way of the disk
		// What has a limit reaches it in the first rounds.
		m.proc.Env = append(m.proc.Env, machine.ShortLogsVariable+"=true")
	}
	g.start()
	// One record makes the nodes open their group of records now, and not amid the rounds.
	for _, r := range [][3]string{
		{"PUT", "/api/policies/%2F/history", `{"pattern": "^amq.match$", "definition": {"history": "1h"}}`},
		{"POST", "/api/exchanges/%2F/amq.match/publish", `{"routing_key": "", "properties": {"message_id": "1"}, "payload": "", "payload_encoding": "string"}`},
	} {
		if _, err := g.nodes[0].http(r[0], r[1], r[2]); err != nil {
			t.Fatal(err)
		}
	}
	lasting, restarted := g.nodes[:2], g.nodes[2]
	series := make(map[string][]float64)
	for begin, round := time.Now(), 0; round < warmUp+judged || time.Since(begin) < *soak; round++ {
		var load sync.WaitGroup
		for _, part := range []func(*testing.T, []*member, int){soakStreams, soakBacklog, soakClients, soakDefinitions} {
			load.Go(func() { part(t, lasting, round) })
		}
		if round%2 == 0 {
			restarted.stop()
		} else {
			restarted.kill()
		}
		restarted.start()
		load.Wait()
		g.awaitLinks()
		if t.Failed() {
			return
		}
		t.Logf("round %d, %s", round, time.Since(begin).Round(time.Second))
		for _, m := range g.nodes {
			line := m.name + ":"
			for i, value := range m.atRest() {
				f := soakFigures[i]
				key := m.name + " " + f.name
				series[key] = append(series[key], value)
				line += fmt.Sprintf(" %.4g %s,", value/f.unit, f.name)
			}
			t.Log(strings.TrimSuffix(line, ","))
		}
	}
	for _, m := range g.nodes {
		for _, f := range soakFigures {
			if before, after, yes := f.grown(series[m.name+" "+f.name]); yes {
				t.Errorf("%s: %s have grown from %.0f to %.0f", m.name, f.name, before/f.unit, after/f.unit)
			}
		}
	}
}

// soakStreams publishes and consumes at full speed, and checks that all arrives.
func soakStreams(t *testing.T, nodes []*member, round int) {
	for _, o := range []struct {
		name    string
		durable bool
		confirm int
		args    wire.Table
	}{
		{"transient", false, 0, nil},
		{"classic", true, 200, nil},
		{"quorum", true, 200, wire.Table{{Name: "x-queue-type", Value: wire.String("quorum")}}},
	} {
		p := perf.DefaultOptions()
		p.URIs = []string{nodes[0].url(), nodes[1].url()}
		p.Producers, p.Consumers, p.Queues, p.Count, p.Size = 2, 2, 4, 5000, 500
		p.QueuePattern = fmt.Sprintf("%s-%d-%%d", o.name, round)
		p.Durable, p.Persistent, p.Confirm, p.QueueArguments, p.Verify = o.durable, o.durable, o.confirm, o.args, true
		soakRun(t, o.name, p)
	}
}

// soakBacklog fills a queue with more than stays in memory, and empties it.
func soakBacklog(t *testing.T, nodes []*member, round int) {
	p := perf.DefaultOptions()
	p.URIs = []string{nodes[round%2].url()}
	p.QueuePattern, p.Durable, p.Persistent, p.Confirm = fmt.Sprint("backlog-", round), true, true, 100
	p.Size, p.Count, p.Consumers, p.Keep = 50_000, 400, 0, true
	soakRun(t, "fill a queue", p)
	p.Producers, p.Count, p.Confirm, p.Consumers, p.Drain, p.Keep = 0, 0, 0, 1, true, false
	soakRun(t, "empty a queue", p)
	m := nodes[round%2]
	c := again{b: m.broker}
	defer c.close()
	c.must(t, func(ch *amqp.Channel) error {
		_, err := ch.QueueDelete(fmt.Sprint("backlog-", round), false, false, false)
		return err
	})
}

func soakRun(t *testing.T, name string, o perf.Options) {
	report, err := perf.Run(t.Context(), o)
	if err != nil {
		t.Errorf("%s: %v", name, err)
	} else if v := report.Verification; v != nil && !v.OK {
		t.Errorf("%s: %+v", name, *v)
	}
}

// soakClients come and go, some without a word, with queues, bindings and consumers of their own,
// and messages that die.
func soakClients(t *testing.T, nodes []*member, round int) {
	for i := range 100 {
		conn, err := nodes[i%2].tryDial()
		if err != nil {
			t.Error(err)
			return
		}
		err = soakClient(conn, fmt.Sprintf("client-%d-%d", round, i))
		if err != nil {
			t.Errorf("client %d: %v", i, err)
		}
		if i%3 == 0 {
			_ = conn.CloseDeadline(time.Now()) // the socket ends before an answer
		} else {
			closeQuietly(conn)
		}
	}
}

func soakClient(conn *amqp.Connection, name string) error {
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	dead, err := ch.QueueDeclare("", false, false, true, false, nil)
	if err != nil {
		return err
	}
	if err := ch.QueueBind(dead.Name, name+".#", "amq.topic", false, nil); err != nil {
		return err
	}
	short, err := ch.QueueDeclare(name, false, true, true, false, amqp.Table{
		"x-message-ttl": 1, "x-dead-letter-exchange": "amq.topic", "x-dead-letter-routing-key": name + ".dead"})
	if err != nil {
		return err
	}
	if err := soakExchange(conn, ch, name); err != nil {
		return err
	}
	deliveries, err := ch.Consume(dead.Name, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for range 10 {
		if err := ch.Publish("", short.Name, false, false, amqp.Publishing{Body: []byte(name)}); err != nil {
			return err
		}
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	for n := range 10 {
		select {
		case d, ok := <-deliveries:
			if !ok {
				return fmt.Errorf("the channel was closed after %d dead letters", n)
			}
			if n%2 == 0 { // the others go back to a queue that is deleted
				_ = d.Ack(false)
			}
		case <-timer.C:
			return fmt.Errorf("%d of 10 dead letters after %s", n, patience)
		}
	}
	return nil
}

// soakExchange makes a durable exchange with a binding, and deletes it, and has a channel closed by
// an error.
func soakExchange(conn *amqp.Connection, ch *amqp.Channel, name string) error {
	if err := ch.ExchangeDeclare(name, "topic", true, false, false, false, nil); err != nil {
		return err
	}
	if err := ch.ExchangeBind(name, name+".#", "amq.topic", false, nil); err != nil {
		return err
	}
	if err := ch.ExchangeDelete(name, false, false); err != nil {
		return err
	}
	refused, err := conn.Channel()
	if err != nil {
		return err
	}
	if _, err := refused.QueueDeclarePassive(name+".missing", false, false, false, false, nil); err == nil {
		return fmt.Errorf("a queue was found that nobody has declared")
	}
	return nil
}

// soakDefinitions makes virtual hosts and policies, and deletes them.
func soakDefinitions(t *testing.T, nodes []*member, round int) {
	for i := range 10 {
		vhost := fmt.Sprintf("/api/vhosts/soak-%d-%d", round, i)
		policy := fmt.Sprintf("/api/policies/soak-%d-%d/limit", round, i)
		for _, r := range []struct{ method, path, body string }{
			{"PUT", vhost, "{}"},
			{"PUT", policy, `{"pattern": ".*", "definition": {"max-length": 10}}`},
			{"DELETE", vhost, ""},
		} {
			if _, err := nodes[i%2].http(r.method, r.path, r.body); err != nil {
				t.Error(err)
			}
		}
	}
}

// http asks the node as guest, and returns the answer.
func (m *member) http(method, path, body string) (string, error) {
	address := ""
	for _, v := range m.proc.Env {
		if a, ok := strings.CutPrefix(v, "BROKERD_HTTP_LISTEN="); ok {
			address = a
		}
	}
	r, err := http.NewRequest(method, "http://"+address+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	r.SetBasicAuth("guest", "guest")
	r.Close = true
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	content, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode >= 300 {
		err = fmt.Errorf("%s %s: %s: %.200s", method, path, answer.Status, content)
	}
	return string(content), err
}

// metrics returns the metrics without labels.
func (m *member) metrics() map[string]float64 {
	m.t.Helper()
	text, err := m.http("GET", "/metrics", "")
	if err != nil {
		m.t.Fatal(err)
	}
	values := make(map[string]float64)
	for lines := bufio.NewScanner(strings.NewReader(text)); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), " ")
		if v, err := strconv.ParseFloat(value, 64); err == nil {
			values[name] = v
		}
	}
	return values
}

// atRest waits until no client is left, and returns the soakFigures: the least of some readings, as
// a node tidies up for a moment.
func (m *member) atRest() []float64 {
	m.t.Helper()
	testwait.Until(m.t, "all clients have gone", func() bool { return m.metrics()["brokerd_connections"] == 0 })
	var least []float64
	for range 5 {
		if _, err := m.http("GET", "/debug/pprof/heap?gc=1", ""); err != nil {
			m.t.Fatal(err)
		}
		v := m.metrics()
		now := []float64{v["go_goroutines"], v["process_open_fds"], v["go_memory_classes_heap_objects_bytes"], float64(m.memory().anon),
			float64(m.diskUsage() - m.diskUsage("replicas")), float64(m.diskUsage("replicas"))}
		if least == nil {
			least = now
		}
		for i := range least {
			least[i] = min(least[i], now[i])
		}
		time.Sleep(100 * time.Millisecond) // between two readings
	}
	return least
}
