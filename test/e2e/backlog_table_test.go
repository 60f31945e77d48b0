//go:build e2e

package e2e

import (
	"encoding/binary"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var (
	backlogLimit  = flag.Int("backlog-limit", 256, "memory limit of TestBacklogTable in MiB; the full size is 512")
	backlogTimes  = flag.Int("backlog-times", 3, "its backlog in memory limits; the full size is 10, and quorum queues take four times that on disk")
	backlogQueues = flag.Int("backlog-queues", 2000, "its largest number of queues; the full size is 10000")
	backlogLength = flag.Int("backlog-body", 10_000, "the bytes of its messages")
)

// watchMemory samples b until the result is called, which fails the test if b has had more than limit
// bytes resident or is under an alarm that does not end.
func watchMemory(b *broker, limit int64) (check func(phase string)) {
	var peak int64
	from := b.logSize()
	stop := sample(b.t, 20*time.Millisecond, func() { peak = max(peak, b.memory().anon) })
	return func(phase string) {
		b.t.Helper()
		stop()
		b.t.Logf("%s: at most %d of %d MiB, %d alarms, %v of processor time", phase, peak/mib, limit/mib, strings.Count(b.log(from), "resource alarm:"), b.cpu())
		if peak > limit && !*race {
			b.t.Errorf("%s: %d MiB resident, want at most %d", phase, peak/mib, limit/mib)
		}
		testwait.Until(b.t, "the end of the alarm", func() bool {
			log := b.log(from)
			return strings.LastIndex(log, "resource alarm:") <= strings.LastIndex(log, "resource alarm over")
		})
	}
}

// declareMany declares n durable queues, several at a time.
func declareMany(t *testing.T, conn *amqp.Connection, prefix string, n int, args amqp.Table) (names []string) {
	for i := range n {
		names = append(names, prefix+strconv.Itoa(i))
	}
	const channels = 32
	var all sync.WaitGroup
	for first := range min(n, channels) {
		ch := openChannel(t, conn)
		all.Go(func() {
			defer ch.Close()
			for i := first; i < n; i += channels {
				if _, err := ch.QueueDeclare(names[i], true, false, false, false, args); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	return names
}

// fillEvenly gives each queue numbered messages, one queue after the other for each number.
func fillEvenly(t *testing.T, conn *amqp.Connection, queues []string, each, length int) {
	c, body := newConfirmer(t, conn, 4*mib/length+1), make([]byte, length)
	for n := range each {
		binary.BigEndian.PutUint32(body, uint32(n))
		for _, q := range queues {
			c.publish(q, body)
		}
	}
	c.flush()
}

// drainEvenly consumes what fillEvenly has published, from all queues at once. It returns when it has
// subscribed. A change of leader may repeat messages.
func drainEvenly(t *testing.T, all *sync.WaitGroup, conn *amqp.Connection, queues []string, each, length int) {
	ch := openChannel(t, conn)
	testmust.Succeed(t, ch.Qos(max(4, 500/(len(queues)+1)), 0, false))
	began, waiting := time.Now(), new(atomic.Int64)
	waiting.Store(int64(len(queues)))
	for _, q := range queues {
		deliveries, err := ch.Consume(q, "", false, false, false, true, nil)
		testmust.Succeed(t, err)
		all.Go(func() {
			for next := 0; next < each; {
				var d amqp.Delivery
				select {
				case d = <-deliveries:
				case <-time.After(10 * patience):
				}
				if next == 0 && waiting.Add(-1) == 0 {
					t.Logf("%d queues took %v until each had delivered", len(queues), time.Since(began).Round(time.Second))
				}
				if len(d.Body) != length || int(binary.BigEndian.Uint32(d.Body)) > next || d.Ack(false) != nil {
					t.Errorf("%s: %d bytes that begin with %.4x, want message %d", q, len(d.Body), d.Body, next)
					return
				}
				next = max(next, int(binary.BigEndian.Uint32(d.Body))+1)
			}
		})
	}
}

// TestBacklogTable has three nodes accept, recover and deliver several times their memory.
func TestBacklogTable(t *testing.T) {
	limit := int64(*backlogLimit) * mib
	for _, count := range []int{*backlogQueues, 100, 1} {
		for _, kind := range []string{"classic", "quorum"} {
			t.Run(fmt.Sprint(kind, "-", count), func(t *testing.T) {
				g := newGroup(t, 3)
				for _, m := range g.nodes {
					m.set("memory.limit", fmt.Sprint(limit))
					m.set("log.level", "info")
					m.set("cluster.node_timeout", patience.String())
					m.set("cluster.queue_wait", patience.String())
				}
				phase := func(name string, work func()) {
					for _, m := range g.nodes {
						m.launch()
						defer watchMemory(m.broker, limit)(name + " " + m.name)
					}
					g.awaitLinks()
					work()
				}
				var queues [3][]string
				each := int(limit)**backlogTimes/count / *backlogLength + 1
				phase("filling", func() {
					var all []string
					for i, m := range g.nodes {
						queues[i] = declareMany(t, m.dial(), m.name+"-", (count+2-i)/3, amqp.Table{"x-queue-type": kind})
						all = append(all, queues[i]...)
					}
					fillEvenly(t, g.nodes[0].dial(), all, each, *backlogLength)
				})
				for _, m := range g.nodes {
					m.kill()
				}
				phase("draining", func() {
					var all sync.WaitGroup
					defer all.Wait()
					for i, m := range g.nodes {
						drainEvenly(t, &all, m.dial(), queues[i], each, *backlogLength)
					}
				})
			})
		}
	}
}
