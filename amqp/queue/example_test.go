package queue_test

import (
	"context"
	"fmt"
	"os"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/store"
)

// printer stands for the channel of a client: it shows what the queue gives to its consumer.
type printer struct{ delivered chan queue.Range }

// Reserve has room for everything, so the queue never waits for Wake.
func (p printer) Reserve(_ *queue.Consumer, n int) int { return n }
func (p printer) Unreserve(*queue.Consumer, int)       {}

// Deliver gets pieces: runs of messages with consecutive offsets.
func (p printer) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	for _, piece := range pieces {
		rest := piece.Records
		for range piece.Count {
			var r block.Record
			n, err := block.Parse(rest, piece.Tail, &r)
			if err != nil {
				panic(err)
			}
			fmt.Printf("%s: %s\n", r.RoutingKey, r.Body)
			rest = rest[n:]
		}
		p.delivered <- queue.Range{First: piece.First, Last: piece.First + uint64(piece.Count) - 1}
	}
}
func (p printer) Flush(*queue.Consumer, bool) {}
func (p printer) Cancelled(*queue.Consumer)   { fmt.Println("the queue was deleted") }

// A durable queue gets two messages, confirms them once they are stored, and delivers them to a
// consumer, which acknowledges them.
func ExampleHandle() {
	dir, err := os.MkdirTemp("", "queue")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	log, err := store.Open(store.Options{Dir: dir})
	if err != nil {
		panic(err)
	}
	defer log.Close(context.Background())
	var q queue.Handle = queue.New(queue.Options{ID: 1, Name: "orders", Durable: true, Log: log})

	confirmed := make(chan struct{})
	batch := &queue.Batch{First: 1, Last: 2, Complete: func(*queue.Batch) { close(confirmed) }}
	p := &queue.Publication{Batch: batch}
	for _, body := range []string{"tea", "coffee"} {
		p.Block.Append(&block.Record{Flags: block.Persistent, RoutingKey: []byte("order"), Properties: []byte{0, 0}, Body: []byte(body)})
	}
	batch.Add() // one publication that the batch waits for
	q.Publish(p)
	<-confirmed

	channel := printer{make(chan queue.Range, 2)}
	consumer := &queue.Consumer{Tag: "waiter", Prefetch: 10, Receiver: channel}
	if err := q.Consume(consumer); err != nil {
		panic(err)
	}
	q.Settle(&queue.Settlement{Consumer: consumer, Outcome: queue.Ack, Ranges: []queue.Range{<-channel.delivered}})
	status, err := q.Status()
	fmt.Println(status.Ready, "ready,", status.Unacked, "unacknowledged,", err)
	q.Cancel(consumer)
	q.Drop()
	// Output:
	// order: tea
	// order: coffee
	// 0 ready, 0 unacknowledged, <nil>
}
