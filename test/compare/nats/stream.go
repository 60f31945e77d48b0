package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const ackEach = 100 // messages

func stream(i int) string { return fmt.Sprint("compare-", i) }

func (l *load) open() (jetstream.JetStream, error) {
	c, err := nats.Connect(l.url)
	if err != nil {
		return nil, err
	}
	options := []jetstream.JetStreamOpt{jetstream.WithPublishAsyncMaxPending(l.window)}
	if l.consumers == 0 { // a refused message would count in the rate
		options = append(options, jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) { log.Fatal(err) }))
	}
	return jetstream.New(c, options...)
}

// connectStream makes stream i, without the messages of an earlier run. A cluster that has just
// started cannot do that yet.
func (l *load) connectStream(ctx context.Context, i int) (publisher, error) {
	js, err := l.open()
	if err != nil {
		return nil, err
	}
	config := jetstream.StreamConfig{Name: stream(i), Subjects: []string{subject(i)}, Storage: jetstream.FileStorage, Replicas: l.replicas}
	if l.kind == "memory" {
		config.Storage = jetstream.MemoryStorage
	}
	if l.consumers > 0 {
		config.Retention = jetstream.InterestPolicy
	}
	for {
		attempt, cancel := context.WithTimeout(ctx, 5*time.Second) // without a leader no answer comes
		_ = js.DeleteStream(attempt, config.Name)
		_, err = js.CreateStream(attempt, config)
		if cancel(); err == nil {
			break
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return nil, err
		}
	}
	return func(body []byte) error {
		for {
			if _, err := js.PublishAsync(subject(i), body); !errors.Is(err, jetstream.ErrTooManyStalledMsgs) || ctx.Err() != nil {
				return err
			}
		}
	}, nil
}

func (l *load) consumeStream(ctx context.Context, i int, m *meter) error {
	js, err := l.open()
	if err != nil {
		return err
	}
	c, err := js.CreateConsumer(ctx, stream(i), jetstream.ConsumerConfig{Durable: "one", AckPolicy: jetstream.AckAllPolicy, MaxAckPending: l.window})
	if err != nil {
		return err
	}
	n := 0
	_, err = c.Consume(func(g jetstream.Msg) {
		m.receive(g.Data())
		if n++; n%ackEach == 0 {
			_ = g.Ack() // what it does not reach comes again, which the rate shows
		}
	}, jetstream.PullMaxMessages(l.window))
	return err
}
