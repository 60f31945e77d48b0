package amqp091

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testnode"
)

// countingQueue counts its calls. It attaches the consumer "slow" after a second.
type countingQueue struct {
	testfront.TakingQueue
	consumers, errands atomic.Int64
	statuses           int
}

func (q *countingQueue) Consume(c *queue.Consumer) error {
	q.consumers.Add(1)
	if bytes.Contains(debug.Stack(), []byte("runErrand")) {
		q.errands.Add(1)
	}
	if c.Tag == "slow" {
		time.Sleep(time.Second)
		return nil
	}
	return q.TakingQueue.Consume(c)
}

func (q *countingQueue) Status() (queue.Status, error) {
	q.statuses++
	return queue.Status{}, nil
}

// divertedClient finds the queues of a test after its handshake.
type divertedClient struct {
	*conn
	vhost *testfront.VHost
}

func (c divertedClient) Handshake() error {
	err := c.conn.Handshake()
	c.Access = c.vhost
	return err
}

// serveOnPipe returns a function that sends a method, and waits for all that it can cause at once.
func serveOnPipe(t *testing.T, q queue.Handle) (send func(uint16, wire.Method)) {
	log := slog.New(slog.DiscardHandler)
	broker, stop, err := testnode.OpenBroker(t.TempDir(), log)
	check(err)
	s, err := frontend.New(frontend.Options{}, broker, log)
	check(err)
	vhost := testfront.NewVHost(t)
	vhost.Queue("q", q)
	client, server := net.Pipe()
	s.ServeConn(observed{protocol, func(c *conn) frontend.Client { return divertedClient{c, vhost} }}, nil, loopbackPipe{server})
	(&testfront.Client{T: t, Conn: client, Patience: time.Hour}).Shake(testfront.UsualTune, nil)
	go func() { _, _ = io.Copy(io.Discard, client) }()
	t.Cleanup(func() {
		check(client.Close())
		check(s.Shutdown(context.Background(), "end of test"))
		check(stop())
	})
	return func(channel uint16, m wire.Method) {
		_, err := client.Write(wire.AppendMethod(nil, channel, m))
		check(err)
		synctest.Wait()
	}
}

func TestReaderRunsAStreakItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls = 30
		q := new(countingQueue)
		send := serveOnPipe(t, q)
		send(1, &wire.ChannelOpen{})
		send(2, &wire.ChannelOpen{})
		for i := range uint16(calls) {
			send(1+i%2, &wire.BasicConsume{Queue: "q"})
		}
		if q.errands.Load() > 0 {
			t.Errorf("%d errands while two channels are in use", q.errands.Load())
		}
		for range calls {
			send(1, &wire.BasicConsume{Queue: "q"})
			time.Sleep(time.Millisecond)
		}
		send(1, &wire.BasicConsume{Queue: "q", ConsumerTag: "slow"})
		if want := int64(calls + 2 - minStreak); q.errands.Load() != want {
			t.Errorf("%d errands, want %d", q.errands.Load(), want)
		}

		began, before := time.Now(), q.consumers.Load()
		send(1, &wire.BasicConsume{Queue: "q"})
		send(2, &wire.BasicConsume{Queue: "q"})
		if took := time.Since(began); took > 2*frontend.ErrandTick || q.consumers.Load() != before+1 {
			t.Errorf("beside a slow errand, %d calls ran after %v; want that of the other channel", q.consumers.Load()-before, took)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		send(1, &wire.BasicConsume{Queue: "q"})
		if q.consumers.Load() != before+3 {
			t.Errorf("%d of 3 calls ran after it", q.consumers.Load()-before)
		}
	})
}

// A cancellation first lets the queue serve the consumer, which takes a round trip to another node.
func TestFullConsumerIsCancelledInOneCall(t *testing.T) {
	for prefetch, want := range map[uint16]int{0: 1, 1: 0, 2: 1} {
		t.Run(fmt.Sprint(prefetch), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := new(countingQueue)
				send := serveOnPipe(t, q)
				send(1, &wire.ChannelOpen{})
				send(1, &wire.BasicQos{PrefetchCount: prefetch})
				send(1, &wire.BasicConsume{Queue: "q", ConsumerTag: "c"})
				c := q.Consumer
				c.Receiver.Deliver(c, piece("body", c.Receiver.Reserve(c, 1)))
				send(1, &wire.BasicCancel{ConsumerTag: "c"})
				if q.statuses != want {
					t.Errorf("%d calls before the cancellation, want %d", q.statuses, want)
				}
			})
		})
	}
}

func TestPublishingChannelClosesOnTheReader(t *testing.T) {
	r := newRig(t, new(testfront.Sink))
	r.Queue("q", new(testfront.TakingQueue))
	ch := r.open(1)
	r.feed(wire.AppendMethod(testfront.Publish(1, "", "q", "body"), 1, &wire.ChannelClose{}))
	if ch.done != nil || ch.state != channelClosed {
		t.Error("the channel has needed a goroutine")
	}
}
