package main

import (
	crand "crypto/rand"
	"log"
	"math/rand/v2"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"
)

// app is one application, with a connection and a durable queue.
type app struct {
	uri        string
	nextURI    string // of another node
	device     device
	conn       *amqp.Connection
	ch         *amqp.Channel // without confirms
	safe       *amqp.Channel // with confirms
	queue      string
	deliveries <-chan amqp.Delivery // see subscribe
}

// newApp declares the queue of application n through one node, and connects it to the same or another.
func newApp(n int, uris []string) *app {
	a := &app{uri: uris[n%len(uris)], nextURI: uris[(n+1)%len(uris)], queue: "habit-" + crand.Text()}
	home := must(amqp.Dial(uris[(2*n+n/len(uris))%len(uris)]))
	a.declare(must(home.Channel()))
	succeed(home.Close())
	a.conn = must(amqp.Dial(a.uri))
	a.ch, a.safe = must(a.conn.Channel()), must(a.conn.Channel())
	succeed(a.safe.Confirm(false))
	return a
}

// declare declares the queue. A rejected message returns to its end.
func (a *app) declare(ch *amqp.Channel) {
	must(ch.QueueDeclare(a.queue, true, false, false, false, amqp.Table{"x-queue-type": *queueType, "x-dead-letter-exchange": ""}))
}

// noise provides bodies that cannot be compressed.
var noise = func() []byte {
	b := make([]byte, 8<<20)
	must(crand.Read(b))
	return b
}()

// published is the size of all jobs so far.
var published atomic.Int64

// job returns a message whose size is least, doubled up to four times.
func job(least int) amqp.Publishing { return message(least << rand.IntN(5)) }

func message(size int) amqp.Publishing {
	published.Add(int64(size))
	return amqp.Publishing{DeliveryMode: amqp.Persistent, CorrelationId: crand.Text(), Body: noise[rand.IntN(len(noise)-size):][:size]}
}

const smallJob, largeJob, document = 200, 200 << 10, 100 << 10

// post publishes a small job and waits for nothing.
func (a *app) post(ch *amqp.Channel) { succeed(ch.Publish("", a.queue, false, false, job(smallJob))) }

// store publishes n jobs and waits for their confirms.
func (a *app) store(n, least int) { a.storeEach(n, job, least) }

// storeEach is store for the messages that build returns for a size.
func (a *app) storeEach(n int, build func(int) amqp.Publishing, size int) {
	confirms := make([]*amqp.DeferredConfirmation, n)
	for i := range confirms {
		confirms[i] = must(a.safe.PublishWithDeferredConfirm("", a.queue, false, false, build(size)))
	}
	for _, c := range confirms {
		if !c.Wait() {
			log.Fatal("a message was not confirmed")
		}
	}
}

// subscribe starts a consumer whose tag is the name of the queue.
func (a *app) subscribe(prefetch int) {
	succeed(a.ch.Qos(prefetch, 0, false))
	a.deliveries = must(a.ch.Consume(a.queue, a.queue, false, false, false, false, nil))
}

// finish acknowledges the next delivery.
func (a *app) finish() { succeed((<-a.deliveries).Ack(false)) }
