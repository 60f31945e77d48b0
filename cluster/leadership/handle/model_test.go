package handle

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// book is what the clients know of each message, by its number from 1. It is guarded by world.mu.
type book struct {
	list     []message
	failures []string
}

type message struct {
	publisher *node
	confirmed bool
	first     bool // was delivered without the mark of a redelivery
	acked     bool // by some client
	durable   bool // and that is so for good
}

func (w *world) failf(format string, args ...any) {
	w.book.failures = append(w.book.failures, fmt.Sprintf(format, args...))
}

// client is a consumer of the test, or what gets messages one by one.
type client struct {
	queue.Consumer
	n    *node
	last map[*node]uint64 // the highest number that came for the first time, by publisher; guarded by world.mu
	held []delivered      // guarded by world.mu
}

type delivered struct{ id, offset uint64 }

func newClient(n *node) *client {
	c := &client{n: n, last: map[*node]uint64{}}
	c.Receiver = c
	return c
}

// Reserve implements queue.Receiver.
func (c *client) Reserve(_ *queue.Consumer, n int) int { return n }

// Unreserve implements queue.Receiver.
func (c *client) Unreserve(*queue.Consumer, int) {}

// Flush implements queue.Receiver.
func (c *client) Flush(*queue.Consumer, bool) {}

// Cancelled implements queue.Receiver.
func (c *client) Cancelled(*queue.Consumer) {
	c.n.w.mu.Lock()
	defer c.n.w.mu.Unlock()
	c.n.w.failf("a consumer of node %d was cancelled", c.n.index)
}

// Deliver implements queue.Receiver.
func (c *client) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	w := c.n.w
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range pieces {
		records := p.Records
		for i := range p.Count {
			id, size := idOf(records)
			records = records[size:]
			if id == 0 || id > uint64(len(w.book.list)) {
				w.failf("message %d was not published", id)
				continue
			}
			m := &w.book.list[id-1]
			switch {
			case m.durable && c.Tag != "": // a basic.get may have returned it earlier
				w.failf("message %d came after its acknowledgement was durable", id)
			case m.first && !p.Redelivered:
				w.failf("message %d came a second time without the mark of a redelivery", id)
			case !p.Redelivered && c.last[m.publisher] > id:
				w.failf("message %d came for the first time after %d", id, c.last[m.publisher])
			}
			if !p.Redelivered {
				m.first, c.last[m.publisher] = true, id
			}
			c.held = append(c.held, delivered{id, p.First + uint64(i)})
		}
	}
}

// publish publishes n messages through a node.
func (w *world) publish(n *node, count int) {
	p := &queue.Publication{}
	w.mu.Lock()
	first := len(w.book.list)
	for range count {
		w.book.list = append(w.book.list, message{publisher: n})
		body := binary.BigEndian.AppendUint64(nil, uint64(len(w.book.list)))
		p.Block.Append(&block.Record{Arrived: 1, RoutingKey: []byte("key"), Properties: []byte{0, 0}, Body: body, Flags: block.Persistent})
	}
	w.mu.Unlock()
	p.Batch = &queue.Batch{First: 1, Last: uint64(count), Complete: func(b *queue.Batch) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if b.Lost() || b.Unstored() || len(b.Refused()) > 0 {
			w.failf("publication of message %d was refused: lost %v, unstored %v, %v", first+1, b.Lost(), b.Unstored(), b.Refused())
		}
		for i := range count {
			w.book.list[first+i].confirmed = true
		}
	}}
	p.Batch.Add()
	n.handle.Publish(p)
}

// settle settles some of what c has, or all.
func (c *client) settle(r *rand.Rand, all bool) {
	w := c.n.w
	w.mu.Lock()
	n := len(c.held)
	if !all && n > 0 {
		n = 1 + r.IntN(n)
	}
	list := slices.Clone(c.held[:n])
	c.held = slices.Delete(c.held, 0, n)
	outcome := queue.Ack
	if !all && r.IntN(5) == 0 {
		outcome = queue.Requeue
	}
	for _, d := range list {
		m := &w.book.list[d.id-1]
		m.acked = m.acked || outcome == queue.Ack
	}
	w.mu.Unlock()
	if len(list) == 0 {
		return
	}
	slices.SortFunc(list, func(a, b delivered) int { return int(int64(a.offset - b.offset)) })
	v := &queue.Settlement{Handle: c.n.handle, Outcome: outcome}
	for _, d := range list {
		v.Ranges = append(v.Ranges, queue.Range{First: d.offset, Last: d.offset})
	}
	if c.Tag != "" {
		v.Consumer = &c.Consumer
	}
	if outcome == queue.Ack && r.IntN(2) == 0 {
		failed := false
		v.Failed = func(error) { failed = true }
		v.Done = func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			for _, d := range list {
				w.book.list[d.id-1].durable = w.book.list[d.id-1].durable || !failed
			}
		}
	}
	c.n.handle.Settle(v)
}

// user is what works with the queue on a node, one step after the other.
type user struct {
	n       *node
	r       *rand.Rand
	clients []*client
	getter  *client
}

func (u *user) step() {
	n := u.n
	switch k := u.r.IntN(20); {
	case k < 8:
		n.w.publish(n, 1+u.r.IntN(5))
	case k < 14 && len(u.clients) > 0:
		u.clients[u.r.IntN(len(u.clients))].settle(u.r, false)
	case k == 14 && len(u.clients) < 3:
		c := newClient(n)
		c.Tag, c.Prefetch = "c", []int{1, 5, 50}[u.r.IntN(3)]
		if err := n.handle.Consume(&c.Consumer); err != nil {
			n.w.fail("consuming on node %d: %v", n.index, err)
			return
		}
		u.clients = append(u.clients, c)
	case k == 15 && len(u.clients) > 1:
		c := u.clients[0]
		u.clients = u.clients[1:]
		u.leave(c)
	case k < 18:
		p, _, ok, err := n.handle.Get(false)
		if err != nil {
			n.w.fail("getting on node %d: %v", n.index, err)
		} else if ok {
			u.getter.Deliver(nil, []queue.Piece{p})
		}
	default:
		u.getter.settle(u.r, false)
	}
}

func (w *world) fail(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failf(format, args...)
}

// leave ends a consumer with what it has.
func (u *user) leave(c *client) {
	u.n.handle.Cancel(&c.Consumer)
	c.settle(u.r, true)
}

// TestModel has clients of three nodes use a queue while its leader changes and links are lost,
// with answers in flight.
func TestModel(t *testing.T) {
	t.Parallel()
	seeds := testwait.Rand(t)
	for range testwait.Rounds(5) {
		seed := seeds.Uint64()
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			runModel(t, seed)
		})
	}
}

func runModel(t *testing.T, seed uint64) {
	const steps = 400 // of each node's clients
	w := newWorld(t)
	defer w.close()
	w.change(rand.New(rand.NewPCG(seed, 0)))
	w.awaitLeader()
	all, done := w.startUsers(seed, steps)
	w.disturb(rand.New(rand.NewPCG(seed, 99)), done)
	for _, n := range w.nodes {
		n.toggle(false)
	}
	w.awaitLeader()
	for _, u := range all {
		for _, c := range u.clients {
			u.leave(c)
		}
		u.getter.settle(u.r, true)
	}
	w.drain(all[0])
	t.Logf("%d messages, %d epochs", len(w.book.list), w.epochs)
}

// disturb changes leaders and cuts links until done.
func (w *world) disturb(r *rand.Rand, done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case <-time.After(time.Duration(r.IntN(30)) * time.Millisecond):
		}
		if r.IntN(3) == 0 {
			w.change(r)
		} else {
			w.nodes[r.IntN(len(w.nodes))].toggle(r.IntN(3) == 0)
		}
	}
}

// drain takes out everything that is left, and checks that nothing confirmed is missing.
func (w *world) drain(u *user) {
	w.t.Helper()
	c := newClient(u.n)
	c.Tag = "last"
	if err := u.n.handle.Consume(&c.Consumer); err != nil {
		w.t.Fatal(err)
	}
	missing := func() (list []int) {
		w.mu.Lock()
		defer w.mu.Unlock()
		for i, m := range w.book.list {
			if !m.confirmed || !m.acked {
				list = append(list, i+1)
			}
		}
		return list
	}
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if n := len(w.book.failures); n > 0 {
			w.t.Errorf("%d failures, the first ones: %q", n, w.book.failures[:min(n, 5)])
		}
	}()
	testwait.Until(w.t, "all messages to be confirmed and to come", func() bool {
		c.settle(u.r, true)
		return len(missing()) == 0
	})
}

// startUsers runs a user on each node. done is closed when all have made their steps.
func (w *world) startUsers(seed uint64, steps int) (all []*user, done chan struct{}) {
	var users sync.WaitGroup
	for i, n := range w.nodes {
		u := &user{n: n, r: rand.New(rand.NewPCG(seed, uint64(i+1))), getter: newClient(n)}
		all = append(all, u)
		users.Go(func() {
			for range steps {
				u.step()
			}
		})
	}
	done = make(chan struct{})
	go func() {
		users.Wait()
		close(done)
	}()
	return all, done
}
