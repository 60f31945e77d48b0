package main

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// columns are the names of the figures in a line. meter.end explains those up to net_kb.
// body_kb is what a broker that stores each message must write for it. subscribe_s is the time
// to connect all consumers. fault is empty if each message arrived once and none is left.
var columns = []string{
	"rate", "cpu_us", "confirm_p50_ms", "confirm_p99_ms", "delivery_p99_ms", "peak_mb",
	"load_pct", "jit_pct", "idle_pct", "disk_kb", "syncs", "net_kb",
	"body_kb", "subscribe_s", "sent", "fault",
}

func printLine(figures string, stored bool, subscribing time.Duration, fault string) {
	var body float64
	if stored {
		body = float64(job.size) / 1000
	}
	fmt.Printf("%s\t%.3f\t%.2f\t%d\t%s\n", figures, body, subscribing.Seconds(), all.sent.Load(), fault)
}

// flow publishes and consumes at once.
func flow(d driver, m *meter) {
	subscribing := subscribe(d)
	publishers := connect(d)

	// Some brokers assign consumers or load queues only for the first message.
	phase.Store("sending the first messages")
	for n := range max(job.queues, job.publishers) {
		publishers[n%job.publishers].send(1)
	}
	all.await(0)

	phase.Store("publishing")
	stop := publish(publishers)
	time.Sleep(job.warmup)
	m.begin()
	time.Sleep(job.duration)
	figures := m.end(&all.received)
	stop()
	printLine(figures, job.durable, subscribing, verify(d))
}

// fillAndDrain has no consumer at first, so that the broker must store every message.
func fillAndDrain(d driver, m *meter) {
	publishers := connect(d)
	phase.Store("filling")
	m.begin()
	stop := publish(publishers)
	end := time.Now().Add(job.duration)
	for time.Now().Before(end) && all.sent.Load() < int64(job.most) {
		time.Sleep(2 * time.Millisecond)
	}
	stop()
	filled := m.end(&all.confirmed)

	// The wait for a group of consumers to form does not count.
	all.onDelivery = sync.OnceFunc(m.begin)
	subscribing := subscribe(d)
	phase.Store("draining")
	all.await(0)
	drained := m.end(&all.received)
	fault := verify(d)
	printLine(filled, job.durable, 0, "")
	printLine(drained, false, subscribing, fault)
}

// subscribe connects the consumers, and returns how long that took.
func subscribe(d driver) time.Duration {
	const dialers = 50
	phase.Store("subscribing")
	began := time.Now()
	each := job.consumers / job.connections
	var next atomic.Int64
	var dialing sync.WaitGroup
	for range dialers {
		dialing.Go(func() {
			for n := int(next.Add(1)) - 1; n < job.connections; n = int(next.Add(1)) - 1 {
				queues := make([]int, each)
				for i := range queues {
					queues[i] = (n*each + i) % job.queues
				}
				d.consume(n, queues, &sink{})
			}
		})
	}
	dialing.Wait()
	return time.Since(began)
}

// verify waits for all messages and removes the queues. It returns what went wrong, if anything.
func verify(d driver) string {
	phase.Store("awaiting the last deliveries")
	all.await(0)
	phase.Store("awaiting empty queues")
	var faults []string
	if n := d.left(); n > 0 {
		faults = append(faults, fmt.Sprintf("%d acknowledged messages stayed queued", n))
	}
	if n := all.repeated.Load(); n > 0 {
		faults = append(faults, fmt.Sprintf("%d messages arrived twice", n))
	}
	phase.Store("removing")
	d.remove()
	return strings.Join(faults, ", ")
}
