// Command mixed sends a company's mixed traffic to any broker of AMQP 0-9-1: events for twelve
// services, retries, parked messages, a service that hangs, a stream, short connections with
// temporary queues, and job queues that expire.
//
//	mixed [-for DURATION] URI...
//
// It prints the median and the 99th percentile of the wait for a confirm, in microseconds. It fails
// if a confirmed event never arrives, or if a client gets an error. It needs a new cluster, and
// leaves its queues there. test/compare/mixed.sh runs it.
package main

import (
	"flag"
	"fmt"
	"log"
	"slices"
	"sync"
	"time"
)

const (
	serviceCount  = 12
	eventInterval = time.Second / 6 // for each service
	visitInterval = time.Second / 3
	jobInterval   = 10 * visitInterval
	drainTimeout  = time.Minute
)

var queueTypes = []string{"classic", "quorum"}

func main() {
	duration := flag.Duration("for", 2*time.Minute, "length of the run")
	flag.Parse()
	if flag.NArg() == 0 || *duration <= 0 {
		log.Fatal("usage: mixed [-for DURATION] URI...")
	}
	nodes := cluster(flag.Args())
	declareShared(nodes)
	var services []*service
	for n := range serviceCount {
		services = append(services, newService(nodes, n))
	}

	run := schedule{start: time.Now(), length: *duration}
	var clients sync.WaitGroup
	for _, s := range services {
		clients.Go(func() { s.publish(run) })
		for _, queueType := range queueTypes {
			clients.Go(func() { s.consume(run, queueType) })
		}
	}
	clients.Go(func() { run.every(visitInterval, nodes.visit) })
	clients.Go(func() { run.every(jobInterval, nodes.abandonJob) })
	clients.Wait()

	var waits []time.Duration
	for _, s := range services {
		waits = append(waits, s.waits...)
	}
	slices.Sort(waits)
	fmt.Println(waits[len(waits)/2].Microseconds(), waits[len(waits)*99/100].Microseconds())
}

// schedule is the time in which clients publish.
type schedule struct {
	start  time.Time
	length time.Duration
}

func (s schedule) remaining() time.Duration { return s.length - time.Since(s.start) }

// steps returns how many steps every takes.
func (s schedule) steps(interval time.Duration) int { return max(1, int(s.length/interval)) }

// every takes a step at each interval. It skips no late step, so all brokers do the same work.
func (s schedule) every(interval time.Duration, step func(n int)) {
	for n := range s.steps(interval) {
		time.Sleep(time.Until(s.start.Add(time.Duration(n) * interval)))
		step(n)
	}
}

func succeed(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	succeed(err)
	return v
}
