//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
)

// operatorPassword belongs to RabbitMQ's administrator, who has no permissions in any vhost.
const operatorPassword = "never-shown-7f3a"

// migration is a RabbitMQ and the cluster that replaces it.
type migration struct {
	*group
	old  *testrabbit.Server
	from string
}

// newMigration starts both brokers. settings are keys and values for brokerd.
func newMigration(t *testing.T, nodes int, o testrabbit.Options, settings ...string) *migration {
	return migrationFrom(t, nodes, testrabbit.New(t, o), settings...)
}

func migrationFrom(t *testing.T, nodes int, old *testrabbit.Server, settings ...string) *migration {
	m := &migration{old: old, group: newGroup(t, nodes)}
	for _, n := range m.nodes {
		n.set("cluster.node_timeout", "6s") // a node that merely stalls would count as a further kill
		for s := range slices.Chunk(settings, 2) {
			n.set(s[0], s[1])
		}
	}
	m.start()
	m.old.API(t, "PUT", "users/operator", map[string]string{"password": operatorPassword, "tags": "administrator"}, nil)
	m.from = "http://operator:" + operatorPassword + "@" + m.old.HTTP
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := m.try("migrate", "status")
			t.Logf("status:\n%s", out)
		}
		for _, n := range m.nodes {
			if strings.Contains(n.log(0), operatorPassword) {
				t.Errorf("the log of %s has the password", n.name)
			}
		}
	})
	return m
}

// command prepares brokerctl for a running node.
func (m *migration) command(ctx context.Context, args ...string) *exec.Cmd {
	program, err := brokerctl()
	if err != nil {
		m.t.Fatal(err)
	}
	n := m.nodes[slices.IndexFunc(m.nodes, (*member).running)]
	return exec.CommandContext(ctx, program, append([]string{"--data-dir", n.dir}, args...)...)
}

func (m *migration) try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*patience)
	defer cancel()
	out, err := m.command(ctx, args...).CombinedOutput()
	if strings.Contains(string(out), operatorPassword) {
		m.t.Errorf("brokerctl %s prints the password", args[:2])
	}
	return string(out), err
}

func (m *migration) run(args ...string) string {
	m.t.Helper()
	out, err := m.try(args...)
	if err != nil {
		m.t.Fatalf("brokerctl %s: %v\n%s", args, err, out)
	}
	return out
}

type migrationStatus struct {
	Phase, Node         string
	Moved, Returned     int
	Obstacles, Warnings []string
	Queues              []struct{ Name, State string }
}

func (s migrationStatus) state(queue string) string {
	for _, q := range s.Queues {
		if q.Name == queue {
			return q.State
		}
	}
	return ""
}

func (m *migration) status() (s migrationStatus) {
	m.t.Helper()
	if err := json.Unmarshal([]byte(m.run("migrate", "status", "-o", "json")), &s); err != nil {
		m.t.Fatal(err)
	}
	return s
}

// until polls slowly, because a check may start a process.
func (m *migration) until(what string, ok func() bool) {
	m.t.Helper()
	for begin := time.Now(); !ok(); time.Sleep(200 * time.Millisecond) {
		if time.Since(begin) > 4*patience {
			m.t.Fatalf("waited in vain: %s", what)
		}
	}
}

// numberedQueue records what happens to the numbered messages of one queue.
type numberedQueue struct {
	name string
	args amqp.Table

	mu        sync.Mutex
	next      int
	confirmed []int
	received  map[int]int
	newest    int // the highest number received
}

func (q *numberedQueue) locked(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f()
}

// movingApp is a publisher or a consumer of some queues. It reconnects after a failure.
type movingApp struct {
	t      *testing.T
	vhost  string
	queues []*numberedQueue
	work   func(*movingApp, context.Context, *amqp.Channel) error
	stop   func()
}

// runAt stops the application gracefully, and starts it at one of the addresses.
func (a *movingApp) runAt(addresses ...string) {
	a.stop()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	a.stop = func() { cancel(); running.Wait() }
	running.Go(func() {
		for ; ctx.Err() == nil; tasks.Sleep(ctx, 200*time.Millisecond) {
			conn, err := amqp.Dial("amqp://guest:guest@" + addresses[rand.N(len(addresses))] + "/" + url.PathEscape(a.vhost))
			if err != nil {
				continue
			}
			if ch, err := conn.Channel(); err == nil {
				_ = a.work(a, ctx, ch) // kills cause errors; the numbers show their effect
				_ = ch.Close()
			}
			closeQuietly(conn)
		}
	})
}

// publishRound never sends a number twice, so that no duplicate is the publisher's.
func (a *movingApp) publishRound(ch *amqp.Channel, each int) error {
	var waits []func()
	defer func() {
		for _, wait := range waits {
			wait()
		}
	}()
	for _, q := range slices.Repeat(a.queues, each) {
		var n int
		q.locked(func() { q.next++; n = q.next })
		confirm, err := ch.PublishWithDeferredConfirm("work", "to."+q.name, false, false,
			amqp.Publishing{DeliveryMode: amqp.Persistent, UserId: "guest", Body: fmt.Append(nil, n)})
		if err != nil {
			return err
		}
		waits = append(waits, func() {
			if confirm.Wait() {
				q.locked(func() { q.confirmed = append(q.confirmed, n) })
			}
		})
	}
	return nil
}

func (a *movingApp) publish(ctx context.Context, ch *amqp.Channel) error {
	err := ch.Confirm(false)
	for err == nil && tasks.Sleep(ctx, size(100, time.Duration(500))*time.Millisecond) { // sets the rate
		err = a.publishRound(ch, 2)
	}
	return err
}

func (a *movingApp) consume(ctx context.Context, ch *amqp.Channel) error {
	if err := ch.Qos(10, 0, false); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var consumers sync.WaitGroup
	defer consumers.Wait()
	defer cancel()
	for _, q := range a.queues {
		deliveries, err := ch.Consume(q.name, q.name, false, false, false, false, nil)
		if err != nil {
			return err
		}
		defer ch.Cancel(q.name, false)
		consumers.Go(func() {
			defer cancel()
			for d := range deliveries {
				n, _ := strconv.Atoi(string(d.Body))
				if d.RoutingKey != "to."+q.name || d.UserId != "guest" || d.Exchange != "work" && d.Headers["x-migration-exchange"] != "work" {
					a.t.Errorf("message %d of %s has exchange %q, key %q and user %q", n, q.name, d.Exchange, d.RoutingKey, d.UserId)
				}
				q.locked(func() { q.received[n]++; q.newest = max(q.newest, n) })
				_ = d.Ack(false) // an error also closes deliveries
			}
		})
	}
	<-ctx.Done()
	return nil
}

// awaitFlow waits until each queue has delivered a message that is published from now on.
func (m *migration) awaitFlow(queues []*numberedQueue) {
	m.t.Helper()
	marks := make([]int, len(queues))
	for i, q := range queues {
		q.locked(func() { marks[i] = q.next })
	}
	for i, q := range queues {
		m.until("a new message of "+q.name, func() (ok bool) { q.locked(func() { ok = q.newest > marks[i] }); return ok })
	}
}

// applications declares queues with a backlog in three vhosts, and returns their applications.
func (m *migration) applications(count, queues int) (publishers, consumers []*movingApp) {
	for i := range count {
		var list []*numberedQueue
		for j := i; j < queues; j += count {
			args := []amqp.Table{{"x-queue-type": "quorum"}, {"x-max-priority": 2}, {"x-single-active-consumer": true}, nil, nil}[j%5]
			list = append(list, &numberedQueue{name: fmt.Sprint("q", j), args: args})
		}
		vhost := []string{"/", "shop", "b ü/%"}[i%3]
		publisher, consumer := m.application(vhost, m.old.AddVHost(m.t, vhost), list)
		publishers, consumers = append(publishers, publisher), append(consumers, consumer)
	}
	return publishers, consumers
}

// application declares queues with a backlog at uri, and returns their publisher and consumer.
func (m *migration) application(vhost, uri string, queues []*numberedQueue) (_, _ *movingApp) {
	for _, q := range queues {
		q.received = make(map[int]int)
	}
	a, c := movingApp{t: m.t, vhost: vhost, queues: queues, stop: func() {}}, m.connect(uri)
	a.declare(c)
	c.ok(a.publishRound(c.Channel, 100))
	c.close()
	publisher, consumer := a, a
	publisher.work, consumer.work = (*movingApp).publish, (*movingApp).consume
	m.t.Cleanup(func() { publisher.stop(); consumer.stop() })
	return &publisher, &consumer
}

func (a *movingApp) declare(c *migrationClient) {
	c.ok(c.ExchangeDeclare("work", "topic", true, false, false, false, nil))
	for _, q := range a.queues {
		c.declare(q.name, q.args)
		c.ok(c.QueueBind(q.name, "to."+q.name, "work", false, nil))
	}
}

// TestMigration moves applications one by one, under traffic, from a real RabbitMQ to a cluster.
// With -long it has 200 queues, and runs against both releases with and without kills.
func TestMigration(t *testing.T) {
	t.Parallel()
	for _, version := range []testrabbit.Version{testrabbit.V3, testrabbit.V4} {
		for _, kills := range size([]bool{version == testrabbit.V4}, []bool{false, true}) {
			t.Run(fmt.Sprintf("%s,kills=%t", version, kills), func(t *testing.T) {
				if !*long {
					t.Parallel()
				}
				newMigration(t, 3, testrabbit.Options{Version: version}).moveApplications(kills)
			})
		}
	}
}

func (m *migration) moveApplications(kills bool) {
	const prefetch = 32
	publishers, consumers := m.applications(size(4, 8), size(12, 200))
	var cluster []string
	for _, n := range m.nodes {
		cluster = append(cluster, n.addr)
	}
	// Of every four applications, one moves its publisher first and one its consumer. The third
	// gets a consumer only here, and the fourth only after the finish.
	var first, second []*movingApp
	for i := 0; i < len(publishers); i += 4 {
		consumers[i].runAt(m.old.AMQP)
		consumers[i+1].runAt(m.old.AMQP)
		first = append(first, publishers[i], consumers[i+1], consumers[i+2])
		second = append(second, consumers[i], publishers[i+1], publishers[i+2])
	}
	for _, a := range publishers {
		a.runAt(m.old.AMQP)
	}
	start := []string{"migrate", "start", "--from", m.from, "--prefetch", strconv.Itoa(prefetch)}
	if kills {
		start = append(start, "--quorum", "all") // so that all queues work without the killed node
		m.killCommand(start, func() bool { return strings.Contains(m.run("vhosts", "list"), "shop") })
	}
	m.run(start...)
	var split []*numberedQueue
	for _, a := range first {
		a.runAt(cluster...)
		m.awaitFlow(a.queues)
		split = append(split, a.queues...)
	}
	allowed := 0
	if kills {
		allowed = 2 * prefetch // a killed command repeats nothing
		m.killWorker(split)
		// RabbitMQ stores acknowledgements with later publishes. Killed right after the burst that
		// follows a failover, it would repeat that burst to any consumer.
		m.awaitFlow(split)
		m.old.Kill()
		m.old.Start(m.t)
		m.awaitFlow(split)
	}
	for _, a := range second {
		a.runAt(cluster...)
		m.awaitFlow(a.queues)
	}
	if kills {
		m.killCommand([]string{"migrate", "finish"}, func() bool { return m.status().Phase == "finishing" })
	}
	for i := 3; i < len(publishers); i += 4 {
		publishers[i].runAt(cluster...)
	}
	m.run("migrate", "finish", "--wait", "2m")
	m.old.Kill() // what is not here by now is lost
	for i, a := range publishers {
		if a.stop(); i%4 == 3 {
			consumers[i].runAt(cluster...)
		}
	}
	m.checkNumbers(consumers, allowed)
}

// killWorker kills the node that does the work, and starts it again once the queues flow without it.
func (m *migration) killWorker(split []*numberedQueue) {
	var worker string
	m.until("a node does the work", func() bool { worker = m.status().Node; return worker != "" })
	victim := m.nodes[slices.IndexFunc(m.nodes, func(n *member) bool { return n.name == worker })]
	victim.kill()
	m.awaitFlow(split)
	victim.start()
}

// killCommand runs brokerctl, and kills it as soon as it has had an effect.
func (m *migration) killCommand(args []string, effect func() bool) {
	ctx, kill := context.WithCancel(context.Background())
	defer kill()
	cmd := m.command(ctx, args...)
	if err := cmd.Start(); err != nil {
		m.t.Fatal(err)
	}
	m.until("the command has an effect", effect)
	kill()
	m.t.Logf("brokerctl %s: %v", args[:2], cmd.Wait())
}

func (m *migration) checkNumbers(consumers []*movingApp, allowed int) {
	m.until("all queues are empty", func() bool {
		return strings.Trim(m.run("queues", "list", "--all-vhosts", "--columns", "messages", "--no-headers"), "0 \n") == ""
	})
	var confirmed, duplicates, worst int
	for _, a := range consumers {
		a.stop()
		for _, q := range a.queues {
			repeats := 0
			for _, times := range q.received {
				repeats += times - 1
			}
			confirmed, duplicates, worst = confirmed+len(q.confirmed), duplicates+repeats, max(worst, repeats)
			if lost := slices.DeleteFunc(q.confirmed, func(n int) bool { return q.received[n] > 0 }); len(lost) > 0 || repeats > allowed {
				m.t.Errorf("%s: lost %v; %d duplicates, want at most %d", q.name, lost, repeats, allowed)
			}
		}
	}
	s := m.status()
	m.t.Logf("%d confirmed, %d moved, %d returned, %d duplicates, at most %d in a queue", confirmed, s.Moved, s.Returned, duplicates, worst)
	if s.Phase != "finished" || s.Moved == 0 || s.Returned == 0 {
		m.t.Errorf("status %+v, want a finished migration with messages in both directions", s)
	}
}
