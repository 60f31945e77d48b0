//go:build e2e

package e2e

import (
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

var quorumQueue = amqp.Table{"x-queue-type": "quorum"}

// steadyPublisher publishes the numbers 0, 1, ... as persistent messages, some at a time, and
// counts what the broker says.
type steadyPublisher struct {
	confirmed, nacked atomic.Int64
	pause             atomic.Int64 // the longest time without an answer, in nanoseconds
	closed            chan *amqp.Error
	stop, done        chan struct{}
}

func publishSteadily(t *testing.T, b *broker, queue string) *steadyPublisher {
	t.Helper()
	conn := b.dial()
	ch := openChannel(t, conn)
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	p := &steadyPublisher{closed: conn.NotifyClose(make(chan *amqp.Error, 1)), stop: make(chan struct{}), done: make(chan struct{})}
	go func() {
		defer close(p.done)
		window := make(chan *amqp.DeferredConfirmation, 50)
		answered := make(chan struct{})
		go func() {
			defer close(answered)
			last := time.Now()
			for c := range window {
				if c.Wait() {
					p.confirmed.Add(1)
				} else {
					p.nacked.Add(1)
				}
				now := time.Now()
				p.pause.Store(max(p.pause.Load(), int64(now.Sub(last))))
				last = now
			}
		}()
		defer func() { <-answered }()
		defer close(window)
		for n := 0; ; n++ {
			select {
			case <-p.stop:
				return
			default:
			}
			c, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: strconv.AppendInt(nil, int64(n), 10)})
			if err != nil {
				return // closed says why
			}
			window <- c
			time.Sleep(time.Millisecond)
		}
	}()
	return p
}

func (p *steadyPublisher) end() {
	close(p.stop)
	<-p.done
}

// leaderOfGroups returns the node that leads the replicated queues, when they have one group, and
// the others.
func (g *group) leaderOfGroups() (leader *member, others []*member) {
	g.t.Helper()
	testwait.Until(g.t, "a leader of the replicated queues", func() bool {
		leader, others = nil, nil
		for _, m := range g.nodes {
			if strings.Contains(m.proc.Log(0), "this node leads a group of replicated queues") {
				leader = m
			} else {
				others = append(others, m)
			}
		}
		return leader != nil
	})
	return leader, others
}

// TestQuorumLeaderDies kills the node that leads a quorum queue while clients of the others use it:
// they see nothing but a pause.
func TestQuorumLeaderDies(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 3)
	g.nodes[0].led("q", quorumQueue)
	dying, others := g.leaderOfGroups()
	publisher := publishSteadily(t, others[0].broker, "q")
	ch := others[1].channel()
	if err := ch.Qos(20, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.Consume("q", "c", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	cancelled := ch.NotifyCancel(make(chan string, 1))
	var got atomic.Int64
	seen := map[string]int{}
	highest, fresh := -1, true
	done := make(chan struct{})
	go func() {
		defer close(done)
		for d := range deliveries {
			body := string(d.Body)
			n, _ := strconv.Atoi(body)
			if seen[body]++; seen[body] > 1 && !d.Redelivered {
				fresh = false
			}
			if !d.Redelivered {
				if n <= highest {
					t.Errorf("%d came after %d, without redelivered", n, highest)
				}
				highest = n
			}
			if err := d.Ack(false); err != nil {
				t.Errorf("acknowledging %s: %v", body, err)
				return
			}
			got.Add(1)
		}
	}()
	testwait.Until(t, "messages to flow", func() bool { return got.Load() > 100 && publisher.confirmed.Load() > 100 })

	dying.kill()
	before, atKill := got.Load(), publisher.confirmed.Load()
	testwait.Within(t, detection, "messages to flow again", func() bool { return got.Load() > before+200 && publisher.confirmed.Load() > atKill+200 })
	publisher.end()
	testwait.Until(t, "all that was confirmed to come", func() bool {
		info, err := ch.QueueDeclarePassive("q", true, false, false, false, nil)
		return err == nil && info.Messages == 0
	})
	t.Logf("longest pause of the publisher: %s", time.Duration(publisher.pause.Load()).Round(time.Millisecond))
	select {
	case err := <-publisher.closed:
		t.Errorf("the publisher's connection was closed: %v", err)
	case tag := <-cancelled:
		t.Errorf("consumer %s was cancelled", tag)
	default:
	}
	if n := publisher.nacked.Load(); n > 0 {
		t.Errorf("%d messages were nacked", n)
	}
	if err := ch.Cancel("c", false); err != nil {
		t.Error(err)
	}
	<-done // all that came is acknowledged
	if err := ch.Close(); err != nil {
		t.Error(err)
	}
	for n := range publisher.confirmed.Load() {
		if seen[strconv.FormatInt(n, 10)] == 0 {
			t.Fatalf("message %d of %d was confirmed and never came", n, publisher.confirmed.Load())
		}
	}
	if !fresh {
		t.Error("a message came twice without redelivered")
	}

	dying.start()
	g.awaitLinks()
	if nacked := dying.publishAll("q", 20); nacked != 0 {
		t.Errorf("%d messages were nacked by way of the node that came back", nacked)
	}
	if left := others[0].takeAll("q"); len(left) != 20 {
		t.Errorf("%d messages left, want 20", len(left))
	}
}

// TestQuorumLeaderHangs stops the leader of a quorum queue. The next one does not wait for it.
func TestQuorumLeaderHangs(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 3)
	g.nodes[0].led("q", quorumQueue)
	hung, others := g.leaderOfGroups()
	consumer := collect(t, others[0].channel(), "q", "c", true, nil) // its session waits for the link to the old leader
	publisher := publishSteadily(t, others[0].broker, "q")
	testwait.Until(t, "messages to flow", func() bool { return consumer.count() > 100 })
	hung.pause()
	defer hung.resume()
	confirmed, got := publisher.confirmed.Load(), consumer.count()
	testwait.Until(t, "messages to flow again", func() bool { return publisher.confirmed.Load() > confirmed+200 && consumer.count() > got+200 })
	publisher.end()
	t.Logf("longest pause of the publisher: %s", time.Duration(publisher.pause.Load()).Round(time.Millisecond))
	if n := publisher.nacked.Load(); n > 0 || consumer.wasCancelled() {
		t.Errorf("%d messages were nacked, the consumer was cancelled: %t", n, consumer.wasCancelled())
	}
	testwait.Until(t, "the verdict of the failure detector", func() bool { return strings.Contains(others[0].proc.Log(0), "node is silent") })
}

// TestConvertUnderLoad makes a classic queue a quorum queue while clients of all nodes use it, and
// that a classic one again, and back, and kills the node that led it.
func TestConvertUnderLoad(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 3)
	g.nodes[0].led("q", nil)
	if nacked := g.nodes[0].publishAll("q", 300); nacked != 0 {
		t.Fatalf("%d messages were nacked", nacked)
	}
	publisher := publishSteadily(t, g.nodes[1].broker, "q")
	ch := g.nodes[2].channel()
	if err := ch.Qos(20, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.Consume("q", "c", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	cancelled := ch.NotifyCancel(make(chan string, 1))
	var got atomic.Int64
	var distinct sync.Map
	done := make(chan struct{})
	go func() {
		defer close(done)
		for d := range deliveries {
			distinct.Store(string(d.Body), true)
			if err := d.Ack(false); err != nil {
				t.Errorf("acknowledging %s: %v", d.Body, err)
				return
			}
			got.Add(1)
		}
	}()
	testwait.Until(t, "messages to flow", func() bool { return got.Load() > 400 })
	if out, err := g.nodes[0].ctl("queues", "convert", "q"); err != nil {
		t.Fatalf("converting: %v\n%s", err, out)
	}
	var before int64
	flows := func(kind string) {
		t.Helper()
		confirmed := publisher.confirmed.Load()
		before = got.Load()
		testwait.Until(t, "messages to flow through the "+kind+" queue", func() bool {
			return got.Load() > before+200 && publisher.confirmed.Load() > confirmed+200
		})
		for _, args := range []amqp.Table{nil, quorumQueue} {
			if _, err := g.nodes[1].channel().QueueDeclare("q", true, false, false, false, args); err != nil {
				t.Errorf("declaring the %s queue with the arguments %v: %v", kind, args, err)
			}
		}
	}
	flows("quorum")
	for _, kind := range []string{"classic", "quorum"} {
		if out, err := g.nodes[2].ctl("queues", "convert", "q", "--type", kind); err != nil {
			t.Fatalf("converting to %s: %v\n%s", kind, err, out)
		}
		flows(kind)
	}
	dying, _ := g.leaderOfGroups()
	if dying == g.nodes[0] {
		dying.kill()
		before = got.Load()
		testwait.Within(t, detection, "messages to flow without the node that led it", func() bool { return got.Load() > before+200 })
	}
	publisher.end()
	testwait.Until(t, "all that was confirmed to come", func() bool {
		info, err := ch.QueueDeclarePassive("q", true, false, false, false, nil)
		return err == nil && info.Messages == 0
	})
	select {
	case tag := <-cancelled:
		t.Errorf("consumer %s was cancelled", tag)
	default:
	}
	if n := publisher.nacked.Load(); n > 0 {
		t.Errorf("%d messages were nacked", n)
	}
	if err := ch.Cancel("c", false); err != nil {
		t.Error(err)
	}
	<-done // all that came is acknowledged
	if err := ch.Close(); err != nil {
		t.Error(err)
	}
	for n := range publisher.confirmed.Load() {
		if _, ok := distinct.Load(strconv.FormatInt(n, 10)); !ok {
			t.Fatalf("message %d of %d was confirmed and never came", n, publisher.confirmed.Load())
		}
	}
}
