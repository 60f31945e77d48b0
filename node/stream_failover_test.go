package node_test

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster"
	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var ofTypeStream = amqp.Table{"x-queue-type": "stream"}

// newSharedStream is newShared with streams.
func newSharedStream(t *testing.T) *quorum {
	c := newThree(t)
	ch := c.channel(t, 0)
	ch.declare("q", ofTypeStream)
	ch.declare("shares", ofTypeStream)
	q := &quorum{c, c.state().Queue("/", "q").Group}
	q.wait("all have caught up", 0, "0 1 2")
	return q
}

// readFrom starts a consumer of a stream.
func (c *channel) readFrom(name string, offset any) <-chan amqp.Delivery {
	c.t.Helper()
	c.must(c.Qos(50, 0, false))
	d, err := c.Consume(name, "", false, false, false, false, amqp.Table{"x-stream-offset": offset})
	c.must(err)
	return d
}

func (c *three) access(i int) *cluster.Access {
	return orPanic(c.node(i).Broker().Act(c.t.Context(), nil, "/"))
}

// call sends a request to a stream by way of node i.
func (c *three) call(i int, name string, r stream.Request) stream.Response {
	c.t.Helper()
	a, err := orPanic(c.access(i).FindStream(name)).Call(r)
	testmust.Succeed(c.t, err)
	return a
}

// Clients on two nodes write and read while the stream loses links, moves to other groups, and
// loses its leader. Both readers get every message once, in the same order, with dense offsets.
func TestStreamClientsOutliveLeaders(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newSharedStream(t)
		working, stop := context.WithCancel(t.Context())
		var writers sync.WaitGroup
		defer writers.Wait()
		defer stop()
		readers := []<-chan amqp.Delivery{q.channel(t, 1).readFrom("q", "next"), q.channel(t, 2).readFrom("q", "first")}
		idle := q.channel(t, 1).readFrom("shares", "next")
		var sent, next [2]int
		for i := range sent {
			ch := q.channel(t, i+1)
			writers.Go(func() {
				for ; working.Err() == nil; sent[i]++ {
					d, err := ch.PublishWithDeferredConfirm("", "q", false, false, amqp.Publishing{Body: fmt.Append(nil, i, sent[i])})
					if err != nil || !d.Wait() {
						t.Errorf("message %d of writer %d was not confirmed: %v", sent[i], i, err)
						return
					}
				}
			})
		}
		receive := func(n int) {
			for range n {
				both := []amqp.Delivery{take(t, readers[0], 1)[0], take(t, readers[1], 1)[0]}
				i, offset := int(both[0].Body[0]-'0'), int64(next[0]+next[1])
				for _, d := range both {
					if want := fmt.Sprint(i, next[i]); string(d.Body) != want || d.Headers["x-stream-offset"] != offset {
						t.Fatalf("got %q with %v, want %q at %d", d.Body, d.Headers, want, offset)
					}
					testmust.Succeed(t, d.Ack(false))
				}
				next[i]++
			}
		}
		q.call(1, "q", stream.Request{Op: stream.OpStoreOffset, Name: "app", Offset: 7})
		for _, disturb := range []func(){
			func() { q.resetLinks(0) },
			func() { q.transfer(0, "q", 1) },
			func() { q.resetLinks(1) },
			func() { q.transfer(2, "q", 0) },
			func() { q.stop(0) },
			stop,
		} {
			receive(int(q.call(2, "q", stream.Request{}).Stats.Next) - next[0] - next[1] + 20)
			disturb()
		}
		writers.Wait()
		receive(sent[0] + sent[1] - next[0] - next[1])
		if a := q.call(2, "q", stream.Request{Op: stream.OpQueryOffset, Name: "app"}); a.Offset != 7 || int(a.Stats.Next) != sent[0]+sent[1] {
			t.Errorf("%+v, want the stored offset 7 and %v messages", a, sent)
		}
		q.channel(t, 2).send("", "shares", nil, "late")
		take(t, idle, 1)
	})
}

// The members and the leader of one stream change, and those of its neighbour do not. The smaller
// of the two is the one that is copied. A node without a copy serves the stream.
func TestChangeOneStream(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newSharedStream(t)
		ch, group, large := q.channel(t, 2), q.group, strings.Repeat("large", 1<<20)
		ch.send("", "q", nil, large)
		testwait.Until(t, "the segments to count as store", func() bool {
			return q.node(1).Host().Usage().Store >= q.node(1).Store().Stats().Disk+int64(len(large))
		})
		ch.send("", "shares", nil, "trimmed", "kept")
		q.call(2, "shares", stream.Request{Op: stream.OpTrim, From: queue.Position{Kind: queue.AtOffset, Offset: 1}})
		all := stream.Request{Op: stream.OpRead, From: queue.Position{Kind: queue.AtFirst}}
		before := fmt.Sprint(q.call(2, "shares", all).Runs)
		if changed := q.change(1, 2, true); len(changed) != 1 || changed[0].Err != nil || len(changed[0].Along) != 0 || q.group != group {
			t.Fatalf("changed: %+v; in group %d, want %d", changed, q.group, group)
		}
		q.wait("node 2 has no copy", 0, "0 1")
		if got := take(t, ch.readFrom("q", 0), 1); string(got[0].Body) != large {
			t.Errorf("read %d bytes", len(got[0].Body))
		}
		// A request and an answer that exceed a chunk of the link.
		q.channel(t, 0).declare("copy", ofTypeStream)
		if a := q.call(2, "copy", stream.Request{Op: stream.OpRestore, Runs: q.call(2, "q", all).Runs}); a.Stats.Bytes < int64(len(large)) {
			t.Errorf("the copy has %+v", a.Stats)
		}
		if changed := q.change(1, 2, false); len(changed) != 1 || changed[0].Err != nil || q.group != group {
			t.Fatalf("changed back: %+v; in group %d, want %d", changed, q.group, group)
		}
		q.transfer(0, "q", 2)
		s := q.state()
		if g := s.ReplicaGroup(s.Queue("/", "shares").Group); len(g.Members) != 3 || g.Preferred != q.id(0) || !g.Streams {
			t.Errorf("the other stream is in %+v", g)
		}
		testmust.Succeed(t, q.node(0).Broker().Leaders().Drain(t.Context()))
		q.stop(0)
		if after := fmt.Sprint(q.call(2, "shares", all).Runs); after != before {
			t.Errorf("the other stream has %s, want %s", after, before)
		}
		if got := take(t, ch.readFrom("q", 0), 1); string(got[0].Body) != large {
			t.Errorf("read %d bytes from the new member", len(got[0].Body))
		}
	})
}

// The last member of a stream continues at the next offset after a forced recovery.
func TestRecoverStream(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newSharedStream(t)
		q.stop(1) // so that the confirms need node 2
		q.channel(t, 0).send("", "q", nil, "a", "b")
		q.stopAll()
		orPanic(Recover(q.Nodes[2].Offline()))
		q.start(2)
		b := q.node(2).Broker()
		testwait.Until(t, "the copy to open", func() bool { return len(b.Leaders().Replicas().Members(q.group)) == 3 })
		for _, name := range []string{"n0", "n1"} {
			testmust.Succeed(t, b.Cluster().RemoveNode(t.Context(), name, true))
		}
		testmust.Succeed(t, b.Leaders().Replicas().Recover(t.Context(), q.group))
		ch := q.channel(t, 2)
		ch.send("", "q", nil, "c")
		if got := fmt.Sprint(bodies(take(t, ch.readFrom("q", 1), 2))); got != "[b c]" {
			t.Errorf("from offset 1: %s", got)
		}
	})
}

// Exchanges with state and the dead letters of every kind of queue reach a stream, from the node
// that leads it and from another.
func TestEverythingFeedsStream(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		c.channel(t, 0).declare("s", ofTypeStream)
		var want []string
		for i := range 2 {
			ch := c.channel(t, i)
			for kind, args := range map[string]amqp.Table{
				"topic": nil, "x-consistent-hash": nil, "x-recent-history": nil,
				"x-delayed-message": {"x-delayed-type": "direct"}, "direct": {"x-message-deduplication": true},
			} {
				name := fmt.Sprint(kind, i)
				ch.exchange(name, kind, args)
				ch.bind("s", "1", name)
				ch.send(name, "1", amqp.Table{"x-delay": 1, "x-deduplication-header": name}, name)
				want = append(want, name)
			}
			for kind, args := range map[string]amqp.Table{
				"classic": {}, "quorum": {"x-queue-type": "quorum"},
				"kept": {"x-queue-type": "quorum", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"},
			} {
				name := fmt.Sprint(kind, i)
				args["x-dead-letter-exchange"], args["x-dead-letter-routing-key"] = "", "s"
				ch.declare(name, args)
				ch.send("", name, nil, name)
				d, _, err := ch.Get(name, false)
				ch.must(err)
				ch.must(d.Reject(false))
				want = append(want, name)
			}
		}
		got := bodies(take(t, c.channel(t, 2).readFrom("s", "first"), len(want)))
		slices.Sort(got)
		if slices.Sort(want); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		testwait.Until(t, "the sources to let go of their dead letters", func() bool {
			for _, n := range c.nodes() {
				for q, status := range n.Broker().LedQueues() {
					if !q.IsStream() && status.DeadLetters+status.Ready+status.Unacked > 0 {
						return false
					}
				}
			}
			return true
		})
		c.stop(0)
		c.start(0)
		if n := ready(c.dial(t, 0), "classic0"); n != 0 {
			t.Errorf("after a restart the source has %d messages", n)
		}
	})
}

// groupMember is a member of a group with a single active consumer. It receives no messages.
type groupMember struct {
	queue.Receiver
	consumer queue.Consumer
	stream   cluster.Stream
	told     chan queue.Activity
}

func (m *groupMember) ActivityChanged(_ *queue.Consumer, now queue.Activity) { m.told <- now }

func (m *groupMember) expect(t *testing.T, want queue.Activity) {
	t.Helper()
	testwait.Until(t, "a change of activity", func() bool { return len(m.told) > 0 })
	if got := <-m.told; got != want {
		t.Fatalf("activity %v, want %v", got, want)
	}
}

func TestActiveStreamConsumerOutlivesLeader(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newSharedStream(t)
		join := func(i int, want queue.Activity) *groupMember {
			m := &groupMember{stream: orPanic(q.access(i).FindStream("q")), told: make(chan queue.Activity, 16)}
			m.consumer = queue.Consumer{NoAck: true, Receiver: m, Stream: &queue.Reading{Group: "g", Member: stream.NewMember(), Join: true}}
			testmust.Succeed(t, m.stream.Consume(&m.consumer))
			m.expect(t, want)
			return m
		}
		first, second := join(1, queue.SingleActive), join(2, queue.Waiting)
		err := first.stream.Consume(&queue.Consumer{NoAck: true, Receiver: first, Stream: &queue.Reading{Join: true}})
		if _, refused := err.(stream.Refusal); !refused {
			t.Errorf("a group without a name: %v, want the leader's refusal", err)
		}
		q.stop(0)
		testwait.Until(t, "both to return", func() bool { return len(q.call(1, "q", stream.Request{Op: stream.OpList}).Readers) == 2 })
		if len(first.told)+len(second.told) > 0 {
			t.Error("the members have noticed the failover")
		}
		q.start(0)
		q.stop(1)
		second.expect(t, queue.SingleActive)
	})
}

// BenchmarkManyStreams creates streams on three nodes, writes to each, and deletes them. Run it
// with -benchtime 1000x. The heap is that of all three nodes.
func BenchmarkManyStreams(b *testing.B) {
	c := newThree(b)
	var channels [3]*channel
	for i := range channels {
		channels[i] = c.channel(b, i)
		channels[i].declare(fmt.Sprint("first", i), ofTypeStream)
	}
	each := func(what string, do func(ch *channel, name string)) {
		began := time.Now()
		for i := range b.N {
			do(channels[i%3], fmt.Sprint("s", i))
		}
		b.ReportMetric(time.Since(began).Seconds()*1000/float64(b.N), "ms/"+what)
	}
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	bytes, goroutines := heap(), runtime.NumGoroutine()
	each("create", func(ch *channel, name string) { ch.declare(name, ofTypeStream) })
	each("write", func(ch *channel, name string) { ch.send("", name, nil, name) })
	b.ReportMetric((heap()-bytes)/float64(b.N), "B/stream")
	b.ReportMetric(float64(runtime.NumGoroutine()-goroutines), "goroutines")
	each("delete", func(ch *channel, name string) { orPanic(ch.QueueDelete(name, false, false, false)) })
}
