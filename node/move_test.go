//go:build e2e || race

// These tests keep all processors busy for half a minute, so a plain go test leaves them out.

package node_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// traffic is publishers and consumers of one queue on all nodes.
type traffic struct {
	c     *three
	queue string
	alone bool          // there is one consumer at a time, so that all comes in order
	rough bool          // nodes fail: clients come again, and all messages are persistent
	depth int           // so many messages are always in the queue, until enough is published
	stop  chan struct{} // closed when enough is published
	done  chan struct{} // closed when the clients are to go
	work  sync.WaitGroup

	mu        sync.Mutex
	clients   int
	confirmed map[uint64]bool // message number: publisher << 32 | sequence
	nacked    int
	got       map[uint64]int
	fresh     map[uint64]int      // of those, without redelivered: the consumer
	order     map[[2]int][]uint64 // by consumer and publisher: messages that were not delivered before
	twice     int                 // messages that came more than once
	again     int                 // deliveries with redelivered, until all has arrived
	arrived   bool
	cancelled int
	faults    []string // what must never be, whatever happens to nodes and links
}

// startTraffic declares a queue and has two publishers on each node use it, and one consumer or
// six.
func startTraffic(c *three, queue string, rough, alone bool, depth int) *traffic {
	c.t.Helper()
	x := newTraffic(c, queue, rough, alone, depth)
	for i := range 6 {
		prefetch := 420 - 80*i
		if alone && i > 0 {
			prefetch = 0
		}
		x.client(i%3, prefetch)
	}
	return x
}

// newTraffic declares a queue, which nobody uses yet.
func newTraffic(c *three, queue string, rough, alone bool, depth int) *traffic {
	c.t.Helper()
	c.declare(queue)
	x := &traffic{c: c, queue: queue, rough: rough, alone: alone, depth: depth, stop: make(chan struct{}), done: make(chan struct{}),
		confirmed: make(map[uint64]bool), got: make(map[uint64]int), fresh: make(map[uint64]int),
		order: make(map[[2]int][]uint64)}
	c.t.Cleanup(x.end)
	return x
}

// end ends the clients.
func (x *traffic) end() {
	for _, c := range []chan struct{}{x.stop, x.done} {
		select {
		case <-c:
		default:
			close(c)
		}
	}
	x.work.Wait()
}

// client keeps a publisher at a node, and a consumer if prefetch is not 0.
func (x *traffic) client(i, prefetch int) {
	x.work.Go(func() {
		for x.life(i, prefetch) && x.rough {
			time.Sleep(10 * time.Millisecond)
		}
	})
}

// life is one connection of a client. It returns false when it is to be the last one.
func (x *traffic) life(i, prefetch int) bool {
	select {
	case <-x.done:
		return false
	default:
	}
	conn, err := x.c.DialAMQP("amqp://guest:guest@" + x.c.addr(i) + "/")
	if err != nil {
		return true
	}
	defer func() { _ = conn.Close() }()
	x.mu.Lock()
	x.clients++
	id := x.clients
	x.mu.Unlock()
	in, err := conn.Channel()
	if err != nil {
		return true
	}
	out, err := conn.Channel()
	if err != nil || out.Confirm(false) != nil || in.Qos(prefetch, 0, false) != nil {
		return true
	}
	ended := conn.NotifyClose(make(chan *amqp.Error, 1))
	cancelled := in.NotifyCancel(make(chan string, 1))
	if prefetch > 0 {
		deliveries, err := in.Consume(x.queue, "", false, false, false, false, nil)
		if err != nil {
			return true
		}
		x.work.Go(func() { x.consume(id, deliveries, prefetch) })
	}
	x.work.Go(func() { x.publish(id, out, out.NotifyPublish(make(chan amqp.Confirmation, 4096))) })
	select {
	case tag := <-cancelled:
		if tag != "" {
			x.mu.Lock()
			x.cancelled++
			x.mu.Unlock()
		}
	case <-ended:
	case <-x.done:
		return false
	}
	return true
}

// publish publishes until stop.
func (x *traffic) publish(p int, ch *amqp.Channel, acks <-chan amqp.Confirmation) {
	pending := 0
	take := func() bool {
		a, ok := <-acks
		if !ok {
			return false
		}
		pending--
		x.mu.Lock()
		defer x.mu.Unlock()
		if a.Ack {
			x.confirmed[uint64(p)<<32|a.DeliveryTag] = true
		} else {
			x.nacked++
		}
		return true
	}
	for seq := uint64(1); ; seq++ {
		select {
		case <-x.stop:
			for pending > 0 && take() {
			}
			return
		default:
		}
		body := binary.BigEndian.AppendUint64(nil, uint64(p)<<32|seq)
		if seq%97 == 0 {
			body = append(body, make([]byte, 40<<10)...) // not part of a block
		}
		mode := amqp.Persistent
		if seq%5 == 0 && !x.rough {
			mode = amqp.Transient
		}
		if err := ch.Publish("", x.queue, false, false, amqp.Publishing{DeliveryMode: mode, Body: body}); err != nil {
			return
		}
		for pending++; pending > 100 || pending > 0 && x.behind(); {
			if !take() {
				return
			}
		}
	}
}

// behind says that consumers have a lot to do.
func (x *traffic) behind() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.confirmed) > len(x.got)+2000+x.depth
}

// shallow says that consumers have to wait for publishers.
func (x *traffic) shallow() bool {
	select {
	case <-x.stop:
		return false
	default:
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.confirmed) < len(x.got)+x.depth
}

// consume notes what comes and acknowledges it after a while.
func (x *traffic) consume(k int, in <-chan amqp.Delivery, prefetch int) {
	var held []amqp.Delivery
	n := 0
	for d := range in {
		m := binary.BigEndian.Uint64(d.Body)
		x.mu.Lock()
		x.got[m]++
		if d.Redelivered && !x.arrived {
			x.again++
		}
		if !d.Redelivered { // it may be late, and have come again already
			if before := x.fresh[m]; before != 0 {
				x.faults = append(x.faults, fmt.Sprintf("message %d.%d came to consumer %d and to %d, without redelivered each time",
					m>>32, uint32(m), before, k))
			}
			x.fresh[m] = k
			key := [2]int{k, int(m >> 32)}
			x.order[key] = append(x.order[key], m)
		}
		x.mu.Unlock()
		for x.shallow() {
			time.Sleep(time.Millisecond)
		}
		held = append(held, d)
		if n++; len(held) < prefetch/2 && n%7 != 0 {
			continue
		}
		for _, h := range held {
			_ = h.Ack(false)
		}
		held = held[:0]
	}
}

// progress waits until some more messages have arrived.
func (x *traffic) progress(n int) {
	x.c.t.Helper()
	count := func() int {
		x.mu.Lock()
		defer x.mu.Unlock()
		return len(x.got)
	}
	before := count()
	testwait.Until(x.c.t, "progress", func() bool { return count() >= before+n })
}

// finish waits, when the publishers have stopped, until everything that was confirmed has arrived,
// and checks the order.
func (x *traffic) finish() {
	x.c.t.Helper()
	missing := func() (n, all int, first uint64) {
		x.mu.Lock()
		defer x.mu.Unlock()
		for m := range x.confirmed {
			if x.got[m] == 0 {
				if n++; first == 0 || m < first {
					first = m
				}
			}
		}
		return n, len(x.got), first
	}
	last, since := -1, time.Now()
	n, all, first := missing()
	for ; (n > 0 || all != last) && time.Since(since) < 15*time.Second; n, all, first = missing() {
		if all != last {
			last, since = all, time.Now()
		}
		time.Sleep(100 * time.Millisecond)
	}
	if n > 0 {
		s, err := x.c.channel(x.c.t, 0).QueueDeclarePassive(x.queue, true, false, false, false, nil)
		x.c.t.Errorf("%d of %d confirmed messages are lost, the first is %d.%d; queue %+v %v", n, len(x.confirmed), first>>32, uint32(first), s, err)
	}
	x.mu.Lock()
	x.arrived = true
	for _, n := range x.got {
		if n > 1 {
			x.twice++
		}
	}
	x.c.t.Logf("%s: %d messages by %d clients, %d confirmed, %d not, %d came again", x.queue, len(x.got), x.clients, len(x.confirmed), x.nacked, x.twice)
	x.mu.Unlock()
	x.end()
	for key, list := range x.order {
		last := uint64(0)
		for _, m := range list {
			if !x.confirmed[m] {
				continue // it may have been taken after the link was lost
			}
			if m < last {
				x.faults = append(x.faults, fmt.Sprintf("consumer %d got %d.%d after %d.%d, without redelivered", key[0], m>>32, uint32(m),
					last>>32, uint32(last)))
			}
			last = max(last, m)
		}
	}
	if len(x.faults) > 0 {
		x.c.t.Errorf("%s: %d faults, first: %s", x.queue, len(x.faults), x.faults[0])
	}
}

// TestMoveUnderLoad has a queue move at random while publishers and consumers on all nodes use it:
// nothing is lost, nothing comes twice, all is in order, and no client notices anything.
func TestMoveUnderLoad(t *testing.T) {
	random := testwait.Rand(t)
	const limit = 2 * time.Minute // of a move: all nodes and clients may share one core with others
	c := newThree(t, func(cfg *config.Config) { cfg.Cluster.CommitTimeout = limit / 2 })
	list := []*traffic{startTraffic(c, "alone", false, true, 0), startTraffic(c, "shared", false, false, 0),
		startTraffic(c, "deep", false, true, 20000)}
	for n := range testwait.Rounds(12) {
		for _, x := range list {
			to := (c.leader(x.queue) + 1 + random.IntN(2)) % 3
			if n%3 == 2 { // whoever asks loses patience: the queue moves, or it does not
				_ = c.move(random.IntN(3), x.queue, to, time.Duration(random.IntN(20_000))*time.Microsecond)
			} else if err := c.move(random.IntN(3), x.queue, to, limit); err != nil {
				t.Errorf("move %d of %s to n%d: %v", n, x.queue, to, err)
			}
			x.progress(300)
		}
	}
	for _, x := range list {
		close(x.stop)
	}
	for _, x := range list {
		x.finish()
		if x.twice > 0 || x.nacked > 0 || x.cancelled > 0 {
			t.Errorf("%s: %d messages came again, %d nacks, %d consumers cancelled, want none", x.queue, x.twice, x.nacked, x.cancelled)
		}
	}
}

// TestMoveWithFaults has a queue move while links are cut and nodes restart: nothing that was
// confirmed is lost, and the queues always go on.
func TestMoveWithFaults(t *testing.T) {
	random := testwait.Rand(t)
	var proxies []*testnet.Proxy
	c := newThree(t, func(cfg *config.Config) {
		p := testnet.NewProxy(t, cfg.Cluster.Listen)
		proxies, cfg.Cluster.Advertise = append(proxies, p), p.Address()
	})
	list := []*traffic{startTraffic(c, "alone", true, true, 0), startTraffic(c, "shared", true, false, 0)}
	for n := range testwait.Rounds(12) {
		x := list[n%2]
		from := c.leader(x.queue)
		to := (from + 1 + random.IntN(2)) % 3
		var moving sync.WaitGroup
		asked := random.IntN(3)
		moving.Go(func() {
			if err := c.move(asked, x.queue, to, 20*time.Second); err != nil {
				t.Logf("round %d: move from n%d to n%d: %v", n, from, to, err)
			}
		})
		time.Sleep(time.Duration(random.IntN(40_000)) * time.Microsecond) // somewhere in the middle of it
		switch fault := random.IntN(3); {
		case fault == 0 && from > 0:
			moving.Wait()
			c.stop(from)
			c.start(from)
		case fault == 1 && to > 0 && asked != to:
			c.stop(to)
			moving.Wait()
			c.start(to)
		default:
			cut := proxies[[]int{from, to}[random.IntN(2)]]
			cut.Cut()
			time.Sleep(time.Duration(random.IntN(500_000)) * time.Microsecond)
			cut.Mend()
		}
		moving.Wait()
		c.AwaitLinks()
		for _, x := range list {
			x.progress(300)
		}
	}
	for _, x := range list {
		close(x.stop)
	}
	for _, x := range list {
		x.finish()
	}
}

// TestFormerLeaderStops has a queue move to a node and away from it, and the node stop, as in a
// rolling restart: clients of the others notice nothing.
func TestFormerLeaderStops(t *testing.T) {
	random := testwait.Rand(t)
	c := newThree(t)
	list := []*traffic{newTraffic(c, "alone", false, true, 0), newTraffic(c, "shared", false, false, 0)}
	list[0].client(1, 100)
	for i := range 4 {
		list[1].client(i%2, 10+100*i)
	}
	for range testwait.Rounds(4) {
		for _, n := range c.nodes() { // a queue that moves just after a node has come cannot know what that one's clients had
			testwait.Until(t, "all nodes to be there for a while", func() bool { return n.Broker().Cluster().Steady(time.Second) })
		}
		for _, x := range list {
			x.progress(300)
			for _, to := range []int{random.IntN(2), 2} {
				if err := c.move(0, x.queue, to, 30*time.Second); err != nil {
					t.Fatal(err)
				}
			}
			x.progress(300)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 4*patience) // until all consumers have another way, which takes a busy machine a while
		if err := c.node(2).Broker().Leaders().Drain(ctx); err != nil {
			t.Fatal(err)
		}
		cancel()
		c.stop(2)
		for _, x := range list {
			x.progress(300)
		}
		c.start(2)
		c.AwaitLinks()
	}
	for _, x := range list {
		close(x.stop)
	}
	for _, x := range list {
		x.finish()
		if x.again > 0 || x.nacked > 0 || x.cancelled > 0 {
			t.Errorf("%s: %d deliveries with redelivered, %d nacks, %d consumers cancelled, want none", x.queue, x.again, x.nacked, x.cancelled)
		}
	}
}

// declare declares a durable queue, again and again if the metadata has no leader for a moment.
func (c *three) declare(queue string) {
	c.t.Helper()
	testwait.Until(c.t, "queue "+queue, func() bool {
		conn, err := c.DialAMQP("amqp://guest:guest@" + c.addr(0) + "/")
		if err != nil {
			return false
		}
		defer func() { _ = conn.Close() }()
		ch, err := conn.Channel()
		if err == nil {
			_, err = ch.QueueDeclare(queue, true, false, false, false, nil)
		}
		return err == nil
	})
}
