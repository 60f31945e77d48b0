// This program uses RabbitMQ's client for AMQP 1.0. It appends orders to a stream, and reads back
// those that an SQL filter selects.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"

	rmq "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"
)

const stream = "example-orders"

func main() {
	slog.SetLogLoggerLevel(slog.LevelWarn)
	ctx := context.Background()
	conn, err := rmq.Dial(ctx, cmp.Or(os.Getenv("AMQP_URL"), "amqp://guest:guest@127.0.0.1:5672/"), nil)
	check(err)
	defer conn.Close(ctx)
	_, err = conn.Management().DeclareQueue(ctx, &rmq.StreamQueueSpecification{Name: stream})
	check(err)

	publisher, err := conn.NewPublisher(ctx, &rmq.QueueAddress{Queue: stream}, nil)
	check(err)
	for _, order := range []struct {
		item, country string
		price         int
	}{{"lamp", "de", 40}, {"desk", "fr", 300}, {"bed", "us", 500}, {"sofa", "de", 900}} {
		message := rmq.NewMessage([]byte(order.item))
		message.ApplicationProperties = map[string]any{"country": order.country, "price": order.price}
		result, err := publisher.Publish(ctx, message)
		check(err)
		if _, safe := result.Outcome.(*rmq.StateAccepted); !safe {
			log.Fatalf("%s was not stored: %v", order.item, result.Outcome)
		}
	}
	check(publisher.Close(ctx))

	// The broker evaluates the filter, so the other orders do not cross the network.
	consumer, err := conn.NewConsumer(ctx, stream, &rmq.StreamConsumerOptions{
		Offset:              &rmq.OffsetFirst{},
		StreamFilterOptions: &rmq.StreamFilterOptions{SQL: "country IN ('de', 'fr') AND price > 100"},
	})
	check(err)
	for range 2 {
		delivery, err := consumer.Receive(ctx)
		check(err)
		message := delivery.Message()
		fmt.Printf("offset %d: %s\n", message.Annotations["x-stream-offset"], message.GetData())
		check(delivery.Accept(ctx))
	}
	check(consumer.Close(ctx))
	check(conn.Management().DeleteQueue(ctx, stream))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
