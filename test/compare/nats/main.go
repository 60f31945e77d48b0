// Command nats generates load on nats-server for the scripts in test/compare. It keeps as many
// messages in flight as "brokerctl perf" does, and prints rate and latency in the same format. The
// rate counts received messages, or published ones if there is no consumer.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"
)

// load is what to do. Producer i publishes to subject i, which consumer i gets.
type load struct {
	url       string
	kind      string // core: without a stream; memory, file: a stream for each subject that keeps its messages there
	replicas  int    // of a stream
	producers int
	consumers int
	fanout    bool // all consumers get the messages of the only producer
	size      int
	window    int
	rate      float64 // of each producer, 0: as fast as possible
	warmup    time.Duration
	duration  time.Duration
}

func main() {
	var l load
	flag.StringVar(&l.url, "url", nats.DefaultURL, "a `server`")
	flag.StringVar(&l.kind, "kind", "file", "core, memory or file")
	flag.IntVar(&l.replicas, "replicas", 3, "copies of a stream")
	flag.IntVar(&l.producers, "producers", 1, "connections that publish")
	flag.IntVar(&l.consumers, "consumers", 1, "connections that consume")
	flag.BoolVar(&l.fanout, "fanout", false, "all consumers get all messages")
	flag.IntVar(&l.size, "size", 16, "`bytes` of a message")
	flag.IntVar(&l.window, "window", 1000, "unconfirmed `messages`, and unacknowledged ones")
	flag.Float64Var(&l.rate, "rate", 0, "`messages` a second and producer")
	flag.DurationVar(&l.warmup, "warmup", 0, "`time` that does not count")
	flag.DurationVar(&l.duration, "duration", 5*time.Second, "`time` that counts")
	flag.Parse()
	if err := l.run(); err != nil {
		log.Fatal(err)
	}
}

func (l *load) run() error {
	ctx, cancel := context.WithTimeout(context.Background(), l.warmup+l.duration+time.Minute)
	defer cancel()
	var m meter
	var connect func(context.Context, int) (publisher, error)
	var consume func(context.Context, int) error
	switch l.kind {
	case "core":
		connect, consume = l.connectCore, func(_ context.Context, i int) error { return l.subscribe(i, &m) }
	case "memory", "file":
		connect, consume = l.connectStream, func(ctx context.Context, i int) error { return l.consumeStream(ctx, i, &m) }
	default:
		return fmt.Errorf("kind %q is none of core, memory, file", l.kind)
	}
	publishers := make([]publisher, l.producers)
	for i := range publishers {
		var err error
		if publishers[i], err = connect(ctx, i); err != nil {
			return err
		}
	}
	for i := range l.consumers {
		if err := consume(ctx, i); err != nil {
			return err
		}
	}
	working, end := context.WithTimeout(ctx, l.warmup+l.duration)
	defer end()
	time.AfterFunc(l.warmup, m.begin)
	var all errgroup.Group
	for _, p := range publishers {
		all.Go(func() error { return l.publish(working, p, &m) })
	}
	if err := all.Wait(); err != nil {
		return err
	}
	m.print(l)
	return nil
}

// publisher takes a message. It keeps the body.
type publisher func(body []byte) error

// publish has a producer work until ctx ends.
func (l *load) publish(ctx context.Context, p publisher, m *meter) error {
	next := time.Now()
	for ctx.Err() == nil {
		if l.rate > 0 {
			next = next.Add(time.Duration(float64(time.Second) / l.rate))
			time.Sleep(time.Until(next))
		}
		if err := p(stamped(l.size)); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		m.published.Add(1)
	}
	return nil
}

func subject(i int) string { return fmt.Sprint("compare.", i) }
