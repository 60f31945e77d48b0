package main

import (
	"encoding/binary"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	prefetch    = 20
	rejectOneIn = 50
	parkOneIn   = 1000
	retryMillis = 5000
	longestHang = 4 * time.Minute // well below the brokers' consumer timeout
	numberSize  = 8               // a body begins with the number of its event
)

// service has a publisher, and a queue of each type with a consumer. Both queues get every event.
// Its clients use the node of their queue in a third of the cases, as behind a load balancer.
// Their random choices have fixed seeds, so all runs have the same sizes.
type service struct {
	nodes  cluster
	number int
	waits  []time.Duration // for confirms; publish owns it until it returns
}

// declareShared declares the queues of parked messages, and a stream of the events of service 0.
func declareShared(nodes cluster) {
	nodes.connect(0, func(ch *amqp.Channel) {
		declare(ch, "audit", "stream", amqp.Table{
			"x-max-length-bytes":              50_000_000,
			"x-stream-max-segment-size-bytes": 10_000_000,
		})
		succeed(ch.QueueBind("audit", topic(0)+".#", exchange, false, nil))
		for _, queueType := range queueTypes {
			declare(ch, "parked."+queueType, queueType, amqp.Table{})
		}
	})
}

// newService declares the queues of a service. A rejected event returns by way of a retry queue.
func newService(nodes cluster, number int) *service {
	s := &service{nodes: nodes, number: number}
	for i, queueType := range queueTypes {
		queue := s.queue(queueType)
		home := number + i*(number/len(nodes)+1) // some services have both queues on one node
		nodes.connect(home, func(ch *amqp.Channel) {
			declare(ch, queue, queueType, deadLetterTo(queue+".retry"))
			succeed(ch.QueueBind(queue, topic(number)+".#", exchange, false, nil))
			retry := deadLetterTo(queue)
			retry["x-message-ttl"] = retryMillis
			declare(ch, queue+".retry", queueType, retry)
		})
	}
	return s
}

func deadLetterTo(queue string) amqp.Table {
	return amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
}

func topic(number int) string { return fmt.Sprint("service", number) }

func (s *service) queue(queueType string) string { return topic(s.number) + "." + queueType }

// publish sends the events and waits for each confirm.
func (s *service) publish(run schedule) {
	random := rand.New(rand.NewPCG(uint64(s.number), 0))
	s.nodes.connect(s.number/len(s.nodes), func(ch *amqp.Channel) {
		succeed(ch.Confirm(false))
		run.every(eventInterval, func(n int) {
			// The sizes are log-normal, with a median of 1.1 KB and a mean of 4 KB.
			size := min(math.Exp(7+1.6*random.NormFloat64()), 1e6)
			event := persistent(noise(numberSize + int(size)))
			binary.BigEndian.PutUint64(event.Body, uint64(n))
			key := fmt.Sprintf("%s.%d", topic(s.number), n)
			sent := time.Now()
			confirm := must(ch.PublishWithDeferredConfirm(exchange, key, false, false, event))
			if !confirm.Wait() {
				log.Fatalf("event %s was not confirmed", key)
			}
			s.waits = append(s.waits, time.Since(sent))
		})
	})
}

// consume returns when it has acknowledged every event. Service 0 hangs first, and then catches up.
func (s *service) consume(run schedule, queueType string) {
	queue := s.queue(queueType)
	random := rand.New(rand.NewPCG(uint64(s.number), uint64(1+slices.Index(queueTypes, queueType))))
	missing := map[uint64]bool{}
	for n := range run.steps(eventInterval) {
		missing[uint64(n)] = true
	}
	s.nodes.connect(2*s.number, func(ch *amqp.Channel) {
		succeed(ch.Qos(prefetch, 0, false))
		deliveries := must(ch.Consume(queue, "", false, false, false, false, nil))
		if s.number == 0 {
			time.Sleep(min(run.remaining(), longestHang))
		}
		deadline := time.After(run.remaining() + drainTimeout)
		for len(missing) > 0 {
			select {
			case <-deadline:
				log.Fatalf("%s: %d events never arrived", queue, len(missing))
			case d, open := <-deliveries:
				if !open {
					log.Fatalf("%s: the broker ended the consumer", queue)
				}
				// Rejects end with the schedule, so that luck does not lengthen a run.
				if run.remaining() > 0 && random.IntN(rejectOneIn) == 0 {
					succeed(d.Reject(false))
					continue
				}
				if random.IntN(parkOneIn) == 0 {
					succeed(ch.Publish("", "parked."+queueType, false, false, persistent(d.Body)))
				}
				succeed(d.Ack(false))
				delete(missing, binary.BigEndian.Uint64(d.Body))
			}
		}
	})
}
