//go:build e2e

// Package heuristics counts the work that the broker's batching heuristics save. The nodes run on
// fake time, so the counts do not depend on the speed or the load of the machine. Each test fails
// if its heuristic saves less than a tenth; off.sh prints the counts with and without it.
//
// The counts for read pacing and spare followers are the best case, because code takes no fake time.
// A node that is short of CPU forms batches by itself, and gains little or nothing. A group has no
// spare follower while the follower with the lowest node id is clearly the slower one.
//
// No test is parallel, because the counts of file writes are those of the whole process.
package heuristics

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// report logs a count for each 1,000 of n things, and fails if that exceeds most.
func report(t *testing.T, what string, count uint64, n int, most uint64) {
	t.Helper()
	got := count * 1000 / uint64(n)
	if t.Logf("%s: %d", what, got); got > most {
		t.Errorf("want at most %d", most)
	}
}

// fileWrites returns the number of write calls that work causes. Simulated sockets make none.
func fileWrites(t *testing.T, work func()) uint64 {
	t.Helper()
	count := func() uint64 {
		stats, err := os.ReadFile("/proc/self/io")
		if err != nil {
			t.Skip(err)
		}
		_, after, _ := strings.Cut(string(stats), "syscw:")
		return must(strconv.ParseUint(strings.Fields(after)[0], 10, 64))
	}
	before := count()
	work()
	return count() - before
}

// TestReadPacing publishes 100,000 messages a second without confirms. Like brokerctl perf, it
// writes every 200 µs.
func TestReadPacing(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const writes, batch = 2500, 20
		c := testcluster.Start(t, 1)
		n := c.Nodes[0]
		consumer := must(must(c.DialAMQP(n.URL())).Channel())
		must(consumer.QueueDeclare("q", true, false, false, false, nil))
		deliveries := must(consumer.Consume("q", "", true, false, false, false, nil))
		socket := must(c.Dial(t.Context(), n.AMQP()))
		must(must(amqp.Open(socket, amqp.Config{Vhost: "/", SASL: []amqp.Authentication{&amqp.PlainAuth{Username: "guest", Password: "guest"}}})).Channel())

		frames := bytes.Repeat(testfront.Publish(1, "", "q", "0123456789abcdef"), batch)
		for range writes {
			must(socket.Write(frames))
			time.Sleep(200 * time.Microsecond)
		}
		for range writes * batch {
			<-deliveries
		}
		var calls uint64
		for _, conn := range must(n.Admin().ListConnections(t.Context(), &adminv1.ListConnectionsRequest{})).GetConnections() {
			calls += conn.GetReads() + conn.GetWrites()
		}
		report(t, "socket reads and writes for 1,000 messages", calls, writes*batch, 90)
	})
}

// TestSpareFollowers has 20 publishers send 300 messages a second to quorum queues and await each
// confirm, as the load "services-rate" does. Nearly all file writes are the journal's.
func TestSpareFollowers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const publishers, each, pause = 20, 30, time.Second / 15
		c := testcluster.Start(t, 3)
		// The follower with the lower id is never a spare. Simulated latencies are random, so
		// make it the quicker one.
		spare := slices.MaxFunc(c.Nodes[1:], func(a, b *testcluster.Node) int { return strings.Compare(a.Broker().NodeID(), b.Broker().NodeID()) })
		c.Slow(c.Nodes[0], spare, time.Millisecond)
		declarer := must(must(c.DialAMQP(c.Nodes[0].URL())).Channel())
		var channels []*amqp.Channel
		for i := range publishers {
			name := strconv.Itoa(i)
			must(declarer.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": "quorum"}))
			ch := must(must(c.DialAMQP(c.Nodes[i%3].URL())).Channel())
			testmust.Succeed(t, ch.Confirm(false))
			deliveries := must(ch.Consume(name, "", false, false, false, false, nil))
			go func() {
				for d := range deliveries {
					_ = d.Ack(false) // fails only when the test ends
				}
			}()
			channels = append(channels, ch)
		}
		publish := func(messages int) {
			var all sync.WaitGroup
			for i, ch := range channels {
				all.Go(func() {
					time.Sleep(pause * time.Duration(i) / publishers)
					tick := time.Tick(pause)
					for range messages {
						m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, 1<<10)}
						if !must(ch.PublishWithDeferredConfirm("", strconv.Itoa(i), false, false, m)).Wait() {
							t.Error("a message was refused")
						}
						<-tick
					}
				})
			}
			all.Wait()
		}
		publish(5) // until the flow is steady
		report(t, "file writes of all nodes for 1,000 messages", fileWrites(t, func() { publish(each) }), publishers*each, 5400)
	})
}

// TestConcurrentImport imports classic queues. Changes that are in flight together share an entry
// of the metadata log, and its sync.
func TestConcurrentImport(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		queues := make([]string, 1000)
		for i := range queues {
			queues[i] = fmt.Sprintf(`{"vhost": "/", "name": "%d", "durable": true}`, i)
		}
		n := testcluster.StartOne(t)
		before := n.Broker().State().Index()
		must(n.Admin().ImportDefinitions(t.Context(), &adminv1.ImportDefinitionsRequest{
			Definitions: []byte(`{"queues": [` + strings.Join(queues, ",") + `]}`)}))
		report(t, "entries of the metadata log for 1,000 queues", n.Broker().State().Index()-before, len(queues), 900)
	})
}
