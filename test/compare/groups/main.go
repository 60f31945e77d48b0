// Command groups generates the loads of groups.sh that need consumers with a behaviour of their own.
// It fails if a group is delivered out of order.
package main

import (
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

var (
	uri    = flag.String("uri", "", "the broker")
	kind   = flag.String("kind", "transient", "transient, persistent or quorum")
	flight = flag.Int("in-flight", 1, "x-group-max-in-flight")
	hashed = flag.Bool("hashed", false, "use a consistent-hash exchange and a queue for each consumer")
	stuck  = flag.Int("stuck", 0, "measure the latency behind a stuck group of this size, instead of skewed groups")
)

const (
	name   = "groups"
	groups = 1000
)

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func channel() *amqp.Channel { return must(must(amqp.Dial(*uri)).Channel()) }

func main() {
	flag.Parse()
	time.AfterFunc(time.Minute, func() { log.Fatal("not done after a minute") })
	ch := channel()
	exchange, queues, args := "fanout", []string{name}, amqp.Table{"x-group-by": "routing-key", "x-group-max-in-flight": *flight}
	if *hashed {
		exchange, queues, args = "x-consistent-hash", nil, amqp.Table{"x-single-active-consumer": true}
		for i := range workers {
			queues = append(queues, name+strconv.Itoa(i))
		}
	}
	if *kind == "quorum" {
		args["x-queue-type"] = "quorum"
	}
	check(ch.ExchangeDeclare(name, exchange, true, true, false, false, nil))
	for _, q := range queues {
		must(ch.QueueDeclare(q, true, false, false, false, args))
		check(ch.QueueBind(q, "1", name, false, nil))
	}
	if *stuck > 0 {
		behindStuck(ch) // the queue stays, so that the script can ask for its memory
		return
	}
	skewed(ch, queues)
	for _, q := range queues {
		must(ch.QueueDelete(q, false, false, false))
	}
}

// publish sends a body of 100 bytes that begins with value.
func publish(ch *amqp.Channel, group int, value int64) *amqp.DeferredConfirmation {
	m := amqp.Publishing{Body: make([]byte, 100)}
	binary.BigEndian.PutUint64(m.Body, uint64(value))
	if *kind != "transient" {
		m.DeliveryMode = amqp.Persistent
	}
	return must(ch.PublishWithDeferredConfirm(name, strconv.Itoa(group), false, false, m))
}

// latest is the last value that each group has delivered. The stuck group has the last entry.
var latest [groups + 1]atomic.Int64

// consume calls work for each delivery, and acknowledges those for which it returns true.
func consume(queue string, prefetch int, work func(group int, value int64) bool) {
	ch := channel()
	check(ch.Qos(prefetch, 0, false))
	deliveries := must(ch.Consume(queue, "", false, false, false, false, nil))
	go func() {
		for d := range deliveries {
			group, value := must(strconv.Atoi(d.RoutingKey)), int64(binary.BigEndian.Uint64(d.Body))
			if latest[group].Swap(value) >= value {
				log.Fatalf("group %d is out of order", group)
			}
			if work(group, value) {
				check(d.Ack(false))
			}
		}
	}()
}

const (
	workers = 64
	job     = 10 * time.Millisecond
	largest = 400
)

// skewed works off a shuffled backlog, and prints its rate and the share of the best possible one.
// Group sizes follow Zipf's law, flattened so that the largest group is the limit while the others
// keep most workers busy. The limit is the time that workers spent on that group.
func skewed(ch *amqp.Channel, queues []string) {
	var backlog []int
	for g := range groups {
		backlog = append(backlog, slices.Repeat([]int{g}, largest*10/(g+10))...)
	}
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(backlog), func(i, j int) { backlog[i], backlog[j] = backlog[j], backlog[i] })
	var left sync.WaitGroup
	var limit atomic.Int64
	left.Add(len(backlog))
	start, prefetch := make(chan struct{}), 1
	if *hashed {
		prefetch = 10 // its groups cannot change their worker, so it loses nothing by fetching ahead
	}
	for i := range workers {
		consume(queues[i%len(queues)], prefetch, func(group int, _ int64) bool {
			<-start
			began := time.Now()
			if time.Sleep(job); group == 0 { // the sleep is the simulated work
				limit.Add(int64(time.Since(began)))
			}
			left.Done()
			return true
		})
	}
	check(ch.Confirm(false))
	var confirms []*amqp.DeferredConfirmation
	for i, g := range backlog {
		confirms = append(confirms, publish(ch, g, int64(i+1)))
	}
	for _, c := range confirms {
		c.Wait()
	}
	began := time.Now()
	close(start)
	left.Wait()
	took := time.Since(began)
	fmt.Printf("%.0f %.1f%%\n", float64(len(backlog))/took.Seconds(), 100*float64(limit.Load())/float64(took))
}

// behindStuck prints the p99 in milliseconds of 1,000 messages a second that follow a stuck group.
func behindStuck(ch *amqp.Channel) {
	latencies := make([]time.Duration, 3000)
	arrived, began := make(chan time.Duration, len(latencies)), time.Now()
	for range 4 {
		consume(name, 100, func(group int, sent int64) bool {
			if group < groups {
				arrived <- time.Since(began) - time.Duration(sent)
			}
			return group < groups
		})
	}
	for range *stuck - 1 {
		publish(ch, groups, 1)
	}
	check(ch.Confirm(false))
	publish(ch, groups, 1).Wait()
	tick := time.Tick(time.Millisecond)
	for i := range latencies {
		<-tick
		publish(ch, i%groups, int64(time.Since(began)))
	}
	for i := range latencies {
		latencies[i] = <-arrived
	}
	slices.Sort(latencies)
	fmt.Printf("%.1f\n", latencies[len(latencies)*99/100].Seconds()*1000)
}
