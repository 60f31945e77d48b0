package node_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestNoClockRunsAgainstUnreadAcknowledgements has a worker that publishes a result for each job, and
// acknowledges in time on the same connection, during an alarm. All sleeps are on fake time.
func TestNoClockRunsAgainstUnreadAcknowledgements(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"x-ack-lease", "x-consumer-timeout"} {
		onThree(t, limit, func(c *three, t *testing.T) {
			const jobs = 3
			ch, worker := c.channel(t, 0), c.channel(t, 0)
			ch.declare("jobs", amqp.Table{"x-queue-type": "quorum", limit: 3000})
			ch.send("", "jobs", nil, "1", "2", "3")
			c.Nodes[2].UseMemory(1 << 50)
			testwait.Until(t, "the alarm is raised", func() bool { return strings.Contains(c.Nodes[0].Log(), "publishers are blocked") })
			var runs atomic.Int32
			worker.handleEach("jobs", "worker", 250, func(d amqp.Delivery) {
				runs.Add(1)
				_ = worker.Publish("", "results", false, false, amqp.Publishing{Body: make([]byte, 2<<20)})
				time.Sleep(50 * time.Millisecond)
				_ = d.Ack(false)
			})
			time.Sleep(45 * time.Second)
			c.Nodes[2].UseMemory(0)
			time.Sleep(10 * time.Second)
			if runs.Load() != jobs || worker.IsClosed() {
				t.Fatalf("%d jobs ran %d times; the channel is closed: %v", jobs, runs.Load(), worker.IsClosed())
			}
			worker.must(worker.Close())
			ch.holdsExactly(t, "jobs")
		})
	}
}

// TestNoClockRunsWhileResultsAreHeld has a worker whose results are more than the node reads ahead.
// All sleeps are on fake time.
func TestNoClockRunsWhileResultsAreHeld(t *testing.T) {
	t.Parallel()
	// Each cause returns its end.
	causes := map[string]func(c *three, ch *channel) func(){
		"a full queue": func(_ *three, ch *channel) func() {
			ch.declare("results", blocking("classic", 1))
			ch.send("", "results", nil, "first")
			return func() { ch.handleEach("results", "reader", 10, ackEvery(1)) }
		},
		"a quota": func(c *three, ch *channel) func() {
			ch.declare("results", nil)
			admin := c.node(0).Broker().Admin()
			ch.must(admin.SetUserLimits(c.t.Context(), "guest", cluster.Limits{"max-publish-rate": 0}))
			return func() { ch.must(admin.SetUserLimits(c.t.Context(), "guest", cluster.Limits{"max-publish-rate": 1000})) }
		},
	}
	for cause, begin := range causes {
		for _, limit := range []string{"x-ack-lease", "x-consumer-timeout"} {
			onThree(t, cause+" and "+limit, func(c *three, t *testing.T) {
				ch, worker := c.channel(t, 0), c.channel(t, 0)
				ch.declare("jobs", amqp.Table{"x-queue-type": "quorum", limit: 3000})
				ch.send("", "jobs", nil, "1")
				end := begin(c, ch)
				time.Sleep(time.Second)
				var runs atomic.Int32
				worker.handleEach("jobs", "worker", 10, func(d amqp.Delivery) {
					runs.Add(1)
					for range 10 {
						_ = worker.Publish("", "results", false, false, amqp.Publishing{Body: make([]byte, 2<<20)})
					}
					_ = d.Ack(false)
				})
				time.Sleep(45 * time.Second)
				if held, _ := c.node(0).Server().Held(); len(held) != 1 || !held[0].Stuck {
					t.Errorf("the worker is still read, or has lost its job: %+v", held)
				}
				end()
				time.Sleep(10 * time.Second)
				if runs.Load() != 1 || worker.IsClosed() {
					t.Fatalf("the job ran %d times; the channel is closed: %v", runs.Load(), worker.IsClosed())
				}
				worker.must(worker.Close())
				ch.holdsExactly(t, "jobs")
			})
		}
	}
}

// TestLeaseWaitsForARequestOfItsChannel acknowledges behind a request that takes longer than the lease.
// All sleeps are on fake time.
func TestLeaseWaitsForARequestOfItsChannel(t *testing.T) {
	t.Parallel()
	onThree(t, "purge", func(c *three, t *testing.T) {
		c.channel(t, 1).declare("far", amqp.Table{"x-queue-leader-locator": "client-local"})
		conn := c.dial(t, 0)
		busy, idle := newChannel(t, conn), newChannel(t, conn)
		for _, name := range []string{"busy", "idle"} {
			busy.declare(name, amqp.Table{"x-queue-leader-locator": "client-local", "x-ack-lease": 60})
			busy.send("", name, nil, "job")
		}
		c.Slow(c.Nodes[0], c.Nodes[1], 100*time.Millisecond)
		job := takeJob(t, busy.worker("busy", nil), "job")
		takeJob(t, idle.worker("idle", nil), "job")
		go func() { _, _ = busy.QueuePurge("far", false) }()
		time.Sleep(10 * time.Millisecond)
		busy.must(job.Ack(false))

		time.Sleep(110 * time.Millisecond)
		other := c.channel(t, 0)
		other.holdsExactly(t, "idle", "job")
		time.Sleep(time.Second)
		other.holdsExactly(t, "busy")
	})
}
