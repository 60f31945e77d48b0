//go:build e2e

package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// fanOutLoad is one part of the mixed load. Each node has a publisher for it, which awaits each confirm.
type fanOutLoad struct {
	name, kind string
	queues     int // none makes its messages unroutable
	size       int
	pause      time.Duration
}

var mixedLoad = []fanOutLoad{
	{"orders", "quorum", 3, kib, 20 * time.Millisecond},
	{"documents", "quorum", 12, 60_000, 100 * time.Millisecond},
	{"events", "classic", 6, 8 * kib, 50 * time.Millisecond},
	{"images", "classic", 5, 512 * kib, time.Second},
	{"journal", "stream", 1, 4 * kib, 50 * time.Millisecond},
	{"strays", "", 0, 16 * kib, 100 * time.Millisecond},
}

// TestMixedLoadAtEachLimit runs one load with consumers that keep up in containers of each size. No
// node may raise an alarm.
func TestMixedLoadAtEachLimit(t *testing.T) {
	if !*long || *race {
		t.Skip("it takes minutes: use -long, without the race detector")
	}
	for _, nodes := range []int{3, 5} {
		for _, total := range []int64{128, 512, 2048} {
			t.Run(fmt.Sprint(nodes, " nodes of ", total, "MiB"), func(t *testing.T) { runMixedLoad(t, nodes, total) })
		}
	}
}

// runMixedLoad gives each node a machine with total MiB.
func runMixedLoad(t *testing.T, nodes int, total int64) {
	const duration = 30 * time.Second
	g := newGroup(t, nodes)
	var web []string
	for _, m := range g.nodes {
		web = append(web, testnet.FreeAddress(t))
		m.set("http.listen", web[m.index])
		m.set("memory.total", fmt.Sprint(total, "MiB"))
		m.set("memory.limit", "60%")
		m.set("log.level", "info")
	}
	g.start()
	if out, err := g.nodes[0].ctl("undo", "default", "--unroutable", "1h"); err != nil {
		t.Fatal(err, out)
	}
	var owed atomic.Int64 // deliveries
	for _, load := range mixedLoad {
		load.subscribe(g, &owed)
	}

	peaks := make([]int64, nodes)
	stop := sample(t, 50*time.Millisecond, func() {
		for i, m := range g.nodes {
			peaks[i] = max(peaks[i], m.memory().anon/mib)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), duration)
	defer cancel()
	var publishers errgroup.Group
	var sent atomic.Int64
	for _, load := range mixedLoad {
		for _, m := range g.nodes {
			ch := m.channel()
			testmust.Succeed(t, ch.Confirm(false))
			publishers.Go(func() error { return load.publish(ctx, ch, &sent, &owed) })
		}
	}
	if err := publishers.Wait(); err != nil {
		t.Error(err)
	}
	testwait.Until(t, "the queues are empty", func() bool { return owed.Load() <= 0 })
	stop()

	for i, m := range g.nodes {
		t.Logf("%s: at most %d MiB, %v garbage collections", m.name, peaks[i], metricAt(t, web[i], "go_gc_duration_seconds_count"))
		if n := strings.Count(m.log(0), "resource alarm:"); n > 0 || peaks[i] > total {
			t.Errorf("%s has raised %d alarms, and taken %d of %d MiB", m.name, n, peaks[i], total)
		}
	}
	t.Logf("%d messages", sent.Load())
}

// subscribe spreads the queues over the nodes, and consumes each at the node after its leader.
func (l fanOutLoad) subscribe(g *group, owed *atomic.Int64) {
	t := g.t
	testmust.Succeed(t, g.nodes[0].channel().ExchangeDeclare(l.name, "fanout", true, false, false, false, nil))
	for i := range l.queues {
		name := fmt.Sprint(l.name, i)
		g.nodes[i%len(g.nodes)].led(name, amqp.Table{"x-queue-type": l.kind})
		ch := g.nodes[(i+1)%len(g.nodes)].channel()
		testmust.Succeed(t, ch.QueueBind(name, "", l.name, false, nil))
		testmust.Succeed(t, ch.Qos(5, 0, false))
		deliveries, err := ch.Consume(name, "", false, false, false, false, nil)
		testmust.Succeed(t, err)
		go func() {
			for d := range deliveries {
				_ = d.Ack(false) // fails only when the test is over
				owed.Add(-1)
			}
		}()
	}
}

// publish goes on until ctx ends. It waits while the consumers lag, so that the queues stay empty on a
// busy machine too.
func (l fanOutLoad) publish(ctx context.Context, ch *amqp.Channel, sent, owed *atomic.Int64) error {
	const maxOwed = 300
	body := make([]byte, l.size)
	for ; ctx.Err() == nil; time.Sleep(l.pause) {
		if owed.Load() > maxOwed {
			continue
		}
		rand.Read(body)
		confirm, err := ch.PublishWithDeferredConfirm(l.name, "", false, false, amqp.Publishing{Body: body, DeliveryMode: amqp.Persistent})
		if err != nil {
			return err
		}
		select {
		case <-confirm.Done():
		case <-time.After(patience):
		}
		if !confirm.Acked() {
			return errors.New("no confirm for " + l.name)
		}
		sent.Add(1)
		owed.Add(int64(l.queues))
	}
	return nil
}
