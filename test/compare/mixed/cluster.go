package main

import (
	"crypto/rand"

	amqp "github.com/rabbitmq/amqp091-go"
)

const exchange = "amq.topic"

// cluster has the URIs of the nodes.
type cluster []string

// connect calls use with a new connection to node n, modulo the number of nodes.
func (c cluster) connect(n int, use func(*amqp.Channel)) {
	conn := must(amqp.Dial(c[n%len(c)]))
	ch := must(conn.Channel())
	// Acks and unconfirmed publishes have no reply. Their errors close the channel.
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	use(ch)
	succeed(ch.Close())
	for err := range closed {
		succeed(err)
	}
	succeed(conn.Close())
}

// visit is a short connection with a temporary queue. One of its two messages has no route.
func (c cluster) visit(n int) {
	c.connect(n, func(ch *amqp.Channel) {
		queue := must(ch.QueueDeclare("", false, true, true, false, nil)).Name
		succeed(ch.QueueBind(queue, "visitor."+rand.Text(), exchange, false, nil))
		note := amqp.Publishing{Body: noise(1)}
		succeed(ch.Publish("", queue, false, false, note))
		succeed(ch.Publish(exchange, "absent."+rand.Text(), false, false, note))
	})
}

// abandonJob leaves a message in a new queue, which expires.
func (c cluster) abandonJob(n int) {
	c.connect(n, func(ch *amqp.Channel) {
		queue := "job." + rand.Text()
		declare(ch, queue, queueTypes[n%len(queueTypes)], amqp.Table{"x-expires": 30_000})
		succeed(ch.Publish("", queue, false, false, persistent(noise(5000))))
	})
}

// declare declares a durable queue. It adds the type to args.
func declare(ch *amqp.Channel, queue, queueType string, args amqp.Table) {
	args["x-queue-type"] = queueType
	must(ch.QueueDeclare(queue, true, false, false, false, args))
}

func persistent(body []byte) amqp.Publishing {
	return amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: rand.Text(), Body: body}
}

// noise returns a body that cannot be compressed.
func noise(size int) []byte {
	body := make([]byte, size)
	must(rand.Read(body))
	return body
}
