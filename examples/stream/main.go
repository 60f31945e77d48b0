// Command stream uses the stream protocol: a publisher that may repeat itself without causing
// duplicates, and a consumer that continues where it has stopped.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
)

const name = "example.orders"

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	url := cmp.Or(os.Getenv("STREAM_URL"), "rabbitmq-stream://guest:guest@localhost:5552/")
	env, err := stream.NewEnvironment(stream.NewEnvironmentOptions().SetUri(url))
	if err != nil {
		return err
	}
	defer env.Close()
	if err := env.DeclareStream(name, stream.NewStreamOptions().SetMaxLengthBytes(stream.ByteCapacity{}.GB(1))); err != nil {
		return err
	}
	defer env.DeleteStream(name)

	if err := publish(env, "created", "paid"); err != nil {
		return err
	}
	if err := consume(env, "first run", 2); err != nil {
		return err
	}
	// The publisher starts over, as after a crash. The stream stores only the new event.
	if err := publish(env, "created", "paid", "sent"); err != nil {
		return err
	}
	return consume(env, "second run", 1)
}

// publish returns when the events are on disk. The stream remembers the highest publishing id under
// the publisher's name, and drops a message whose id is not above it.
func publish(env *stream.Environment, events ...string) error {
	producer, err := env.NewProducer(name, stream.NewProducerOptions().SetProducerName("shop"))
	if err != nil {
		return err
	}
	defer producer.Close()
	confirms := producer.NotifyPublishConfirmation()
	for i, event := range events {
		m := amqp.NewMessage([]byte(event))
		m.SetPublishingId(int64(i + 1))
		if err := producer.Send(m); err != nil {
			return err
		}
		if c := <-confirms; len(c) == 0 || !c[0].IsConfirmed() {
			return fmt.Errorf("%s was not confirmed", event)
		}
	}
	return nil
}

// consume prints the next n events, and has the broker keep its place.
func consume(env *stream.Environment, label string, n int) error {
	const reader = "billing"
	from := stream.OffsetSpecification{}.First()
	if last, err := env.QueryOffset(reader, name); err == nil {
		from = from.Offset(last + 1)
	} else if !errors.Is(err, stream.OffsetNotFoundError) {
		return err
	}
	handled := make(chan error, n)
	consumer, err := env.NewConsumer(name, func(c stream.ConsumerContext, m *amqp.Message) {
		fmt.Printf("%s: %s\n", label, m.GetData())
		handled <- c.Consumer.StoreOffset()
	}, stream.NewConsumerOptions().SetConsumerName(reader).SetOffset(from))
	if err != nil {
		return err
	}
	for range n {
		err = errors.Join(err, <-handled)
	}
	return errors.Join(err, consumer.Close())
}
