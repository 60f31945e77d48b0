package handle

import (
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/journal/disktest"
	_ "github.com/brokerd/brokerd/test/kit/testcheap"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// theQueue is the id of the only queue.
const theQueue = 7

// noStore stands for the store of a node, to which nothing is written in these tests.
type noStore struct{}

func (noStore) Submit(op *block.Op) {
	if op.Owner != nil && op.Owner.Claim(op) {
		op.Owner.Done(op, nil)
	}
}

func (noStore) Load(id uint64, d block.Desc) ([]byte, error) {
	return nil, fmt.Errorf("%w: the store has nothing of queue %d at %d", block.ErrCorrupt, id, d.Base)
}

func (noStore) DropQueue(uint64) {}

// node is a member of the group, with a handle for its clients.
type node struct {
	w      *world
	index  int
	group  *replica.Group
	handle *Queue

	mu   sync.Mutex
	link *link // the latest to a leader
	cut  bool  // by the test
}

// world is three nodes that use a queue.
type world struct {
	t     *testing.T
	nodes []*node
	work  sync.WaitGroup

	mu     sync.Mutex
	epochs int
	book   book
}

func newWorld(t *testing.T) *world {
	w := &world{t: t}
	logger := slog.New(slog.DiscardHandler)
	var members []raft.Server
	var transports []*raft.InmemTransport
	for i := range 3 {
		address, transport := raft.NewInmemTransport(raft.ServerAddress(fmt.Sprint("n", i)))
		members = append(members, raft.Server{ID: raft.ServerID(address), Address: address})
		for _, other := range transports {
			other.Connect(address, transport)
			transport.Connect(other.LocalAddr(), other)
		}
		transports = append(transports, transport)
	}
	for i := range members {
		o := &Options{Node: uint64(i + 1), Run: 1, PublishTimeout: time.Hour, CallTimeout: time.Minute, Recounts: func() bool { return i > 0 }}
		o.SetDefaults()
		w.nodes = append(w.nodes, &node{w: w, index: i, handle: New(theQueue, o)})
	}
	for i, n := range w.nodes {
		disk := disktest.New()
		log, err := journal.Open(journal.Options{Disk: disk.Dir("journal"), FileSize: 1 << 20, Logger: logger})
		if err != nil {
			t.Fatal(err)
		}
		n.group, err = replica.Open(replica.Options{ID: 1, Node: string(members[i].ID), Members: members, Transport: transports[i], Journal: log,
			Snapshots: disk.Dir("snapshots"), Store: noStore{}, Timeout: 500 * time.Millisecond, Logger: logger,
			OnLead: func(r *replica.LeaderLog) { w.work.Go(func() { w.lead(n, r) }) }})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := log.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	return w
}

// close ends everything.
func (w *world) close() {
	for _, n := range w.nodes {
		n.handle.Close()
	}
	var all sync.WaitGroup
	for _, n := range w.nodes {
		all.Go(func() {
			if err := n.group.Close(); err != nil {
				w.t.Error(err)
			}
		})
	}
	all.Wait()
	w.work.Wait()
	for _, n := range w.nodes {
		n.link.end()
	}
}

// lead has a node lead the queue until the epoch is over.
func (w *world) lead(n *node, r *replica.LeaderLog) {
	e := queue.New(queue.Options{ID: theQueue, Name: "model", Replicated: true, Log: r, LogID: theQueue, Recovered: r.Recovered(theQueue), Memory: queue.NewMemory(0, 0)})
	w.mu.Lock()
	w.epochs++
	w.mu.Unlock()
	var attached sync.WaitGroup
	for _, other := range w.nodes {
		attached.Add(1)
		other.follow(e, r.ID(), attached.Done)
	}
	all := make(chan struct{})
	go func() {
		attached.Wait()
		close(all)
	}()
	select {
	case <-all:
	case <-r.Over():
	case <-time.After(time.Second): // one may be cut off
	}
	e.Begin()
	<-r.Over()
	for _, other := range w.nodes {
		other.lose(e)
	}
	e.StepDown()
}

// follow gives the handle of n another leader.
func (n *node) follow(e *queue.Queue, epoch uint64, attached func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.link != nil && n.link.epoch >= epoch {
		attached()
		return
	}
	if n.link != nil {
		n.link.end()
	}
	n.link = newLink(e, epoch)
	if n.cut {
		attached()
		return
	}
	n.handle.Lead(n.link, attached)
}

// lose ends the link to a former leader.
func (n *node) lose(e *queue.Queue) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.link != nil && n.link.engine == e {
		n.handle.Lose(n.link)
		n.link.end()
	}
}

// toggle cuts n off from the leader, or connects it again.
func (n *node) toggle(cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cut == cut {
		return
	}
	n.cut = cut
	switch {
	case n.link == nil:
	case cut:
		n.link.end()
		n.handle.Lose(n.link)
	default:
		n.link.end() // of a leader that came while n was cut off
		n.link = newLink(n.link.engine, n.link.epoch)
		n.handle.Lead(n.link, func() {})
	}
}

// link simulates the connection from a node to an engine. Answers are delayed, and dropped once the
// link has ended. The node's unsettled deliveries are requeued then.
type link struct {
	engine *queue.Queue
	epoch  uint64

	mu        sync.Mutex
	ended     bool
	last      uint64
	open      map[uint64]func() // what waits for an answer; they say that there is none
	consumers map[*queue.Consumer]*subscription
	fetched   offsets.Set
	back      chan func()
	over      chan struct{}
	quiet     chan struct{} // closed when nothing arrives any more
}

// subscription is a consumer at the engine's end of a link.
type subscription struct {
	queue.Consumer
	l      *link
	client *queue.Consumer
	out    offsets.Set // guarded by link.mu
}

func newLink(e *queue.Queue, epoch uint64) *link {
	l := &link{engine: e, epoch: epoch, open: map[uint64]func(){}, consumers: map[*queue.Consumer]*subscription{}, back: make(chan func(), 1<<16),
		over: make(chan struct{}), quiet: make(chan struct{})}
	go func() {
		defer close(l.quiet)
		for {
			select {
			case <-l.over:
				return
			default:
			}
			select {
			case f := <-l.back:
				f()
			case <-l.over:
				return
			}
		}
	}()
	return l
}

func (l *link) end() {
	l.mu.Lock()
	if l.ended {
		l.mu.Unlock()
		return
	}
	l.ended = true
	open, consumers := l.open, l.consumers
	l.open = nil // an answer that is in flight does not arrive
	fetched := l.fetched.Take()
	l.mu.Unlock()
	close(l.over)
	<-l.quiet // a delivery that comes when the message is with others, or acknowledged by them, would be nobody's fault
	for _, s := range consumers {
		s.Lost.Store(true)
		l.engine.Cancel(&s.Consumer)
		l.mu.Lock()
		out := s.out.Take()
		l.mu.Unlock()
		if len(out) > 0 {
			l.engine.Settle(&queue.Settlement{Handle: l.engine, Consumer: &s.Consumer, Outcome: queue.Requeue, Ranges: out})
		}
	}
	if len(fetched) > 0 {
		l.engine.Settle(&queue.Settlement{Handle: l.engine, Outcome: queue.Requeue, Ranges: fetched})
	}
	for _, lost := range open {
		lost()
	}
}

// begin notes something that waits for an answer, unless the link has ended. answer carries out
// what the answer does if it arrives.
func (l *link) begin(lost func()) (answer func(func()), ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return nil, false
	}
	l.last++
	id := l.last
	l.open[id] = lost
	return func(f func()) {
		l.back <- func() {
			l.mu.Lock()
			there := l.open[id] != nil
			delete(l.open, id)
			l.mu.Unlock()
			if there {
				f()
			}
		}
	}, true
}

func (l *link) ID() uint64 { return theQueue }

func (l *link) Publish(p *queue.Publication) {
	lost := func() {
		p.Batch.Lose()
		p.Batch.Done()
	}
	answer, ok := l.begin(func() {
		p.Batch.SetUnstored() // or not: nobody knows
		lost()
	})
	if !ok {
		lost()
		return
	}
	there := *p
	there.Batch, there.Flow = &queue.Batch{Last: p.Batch.Last}, nil
	there.Batch.Complete = func(b *queue.Batch) {
		answer(func() {
			if b.Lost() {
				p.Batch.Lose()
			}
			if b.Unstored() {
				p.Batch.SetUnstored()
			}
			if r := b.Refused(); len(r) > 0 {
				p.Refuse(r...)
			}
			p.Batch.Done()
		})
	}
	there.Batch.Add()
	l.engine.Publish(&there)
}

func (l *link) Settle(v *queue.Settlement) {
	lost := func() {
		if v.Failed != nil {
			v.Failed(queue.ErrUnavailable)
		}
		if v.Done != nil {
			v.Done()
		}
	}
	answer, ok := l.begin(lost)
	if !ok {
		lost()
		return
	}
	there := *v
	l.mu.Lock()
	from := &l.fetched
	if v.Consumer != nil {
		s := l.consumers[v.Consumer]
		if s == nil {
			l.mu.Unlock()
			answer(lost)
			return
		}
		there.Consumer, from = &s.Consumer, &s.out
	}
	there.Ranges = from.Remove(v.Ranges)
	l.mu.Unlock()
	var failed error
	there.Failed = func(err error) { failed = err }
	there.Done = func() {
		answer(func() {
			if failed != nil && v.Failed != nil {
				v.Failed(failed)
			}
			if v.Done != nil {
				v.Done()
			}
		})
	}
	l.engine.Settle(&there)
}

// call waits for the answer to f, and returns queue.ErrUnavailable if there is none. f returns what
// the answer does at this end.
func (l *link) call(f func() (func(), error)) error {
	result := make(chan error, 1)
	answer, ok := l.begin(func() { result <- queue.ErrUnavailable })
	if !ok {
		return queue.ErrUnavailable
	}
	go func() {
		then, err := f()
		answer(func() {
			if then != nil {
				then()
			}
			result <- err
		})
	}()
	return <-result
}

func (l *link) Consume(c *queue.Consumer) error {
	s := &subscription{l: l, client: c}
	s.Consumer = queue.Consumer{Tag: c.Tag, Prefetch: c.Prefetch, NoAck: c.NoAck, Receiver: s, Returning: c.Returning, Held: c.Held,
		Tracked: true, Served: c.Served}
	l.mu.Lock()
	if l.ended {
		l.mu.Unlock()
		return queue.ErrUnavailable
	}
	l.consumers[c] = s
	held := slices.Clone(c.Held)
	l.mu.Unlock()
	return l.call(func() (func(), error) {
		err := l.engine.Consume(&s.Consumer)
		l.mu.Lock()
		ended := l.ended
		if err == nil { // not earlier: end must not requeue what the engine has not granted
			var void offsets.Set
			addAll(&void, s.Void)
			addAll(&s.out, without(held, &void))
		}
		l.mu.Unlock()
		if ended {
			s.Lost.Store(true)
			l.engine.Cancel(&s.Consumer)
			l.mu.Lock()
			out := s.out.Take()
			l.mu.Unlock()
			l.engine.Settle(&queue.Settlement{Handle: l.engine, Consumer: &s.Consumer, Outcome: queue.Requeue, Ranges: out})
		}
		return func() { c.Void = s.Void }, err
	})
}

func (s *subscription) Reserve(_ *queue.Consumer, n int) int { return n }
func (s *subscription) Unreserve(*queue.Consumer, int)       {}
func (s *subscription) Flush(*queue.Consumer, bool)          {}

func (s *subscription) Cancelled(*queue.Consumer) {
	if answer, ok := s.l.begin(func() {}); ok {
		answer(func() { s.client.Receiver.Cancelled(s.client) })
	}
}

func (s *subscription) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	pieces = slices.Clone(pieces)
	s.l.mu.Lock()
	for i := range pieces {
		s.out.Add(rangeOf(&pieces[i]))
	}
	s.l.mu.Unlock()
	s.l.back <- func() { s.client.Receiver.Deliver(s.client, pieces) }
}

func (l *link) Cancel(c *queue.Consumer) {
	_ = l.call(func() (func(), error) { // a link that has ended has no consumers
		l.mu.Lock()
		s := l.consumers[c]
		l.mu.Unlock()
		if s != nil {
			l.engine.Cancel(&s.Consumer)
		}
		return nil, nil
	})
}

func (l *link) Wake(*queue.Consumer) {}

func (l *link) Get(noAck bool) (piece queue.Piece, remaining int, ok bool, err error) {
	err = l.call(func() (func(), error) {
		p, n, there, err := l.engine.Get(noAck)
		if there {
			l.keep([]queue.Range{{First: p.First, Last: p.First}})
		}
		return func() { piece, remaining, ok = p, n, there }, err
	})
	return piece, remaining, ok, err
}

// keep notes deliveries without a consumer.
func (l *link) keep(list []queue.Range) {
	l.mu.Lock()
	ended := l.ended
	for _, r := range list {
		l.fetched.Add(r)
	}
	if !ended {
		l.mu.Unlock()
		return
	}
	list = l.fetched.Take()
	l.mu.Unlock()
	l.engine.Settle(&queue.Settlement{Handle: l.engine, Outcome: queue.Requeue, Ranges: list})
}

func (l *link) Claim(held []queue.Range) (void, taken []queue.Range, err error) {
	err = l.call(func() (func(), error) {
		lost, others, err := l.engine.Claim(held)
		var got offsets.Set
		for _, r := range held {
			got.Add(r)
		}
		got.Remove(lost)
		if err == nil {
			l.keep(got.All())
		}
		return func() { void, taken = lost, others }, err
	})
	return void, taken, err
}

func (l *link) Query(c *queue.Consumer, r queue.Query) (answer queue.Answer, err error) {
	err = l.call(func() (func(), error) {
		a, err := l.engine.Query(c, r)
		return func() { answer = a }, err
	})
	return answer, err
}

func (l *link) Purge() (int, error)                   { return l.engine.Purge() }
func (l *link) Touch()                                {}
func (l *link) Status() (queue.Status, error)         { return l.engine.Status() }
func (l *link) PrepareDelete(bool, bool) (int, error) { return 0, queue.ErrUnavailable }
func (l *link) Resume()                               {}
func (l *link) Drop()                                 {}

// change gives the lead to another node, or leaves it to the group when that cannot be.
func (w *world) change(r *rand.Rand) {
	for _, n := range w.nodes {
		if err := n.group.Transfer(fmt.Sprint("n", r.IntN(len(w.nodes)))); err == nil {
			return
		}
	}
}

// awaitLeader waits until the handles have one.
func (w *world) awaitLeader() {
	w.t.Helper()
	testwait.Until(w.t, "a leader", func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *node) bool { return n.handle.reached() == nil })
	})
}

// idOf returns the number that a record has as its body.
func idOf(records []byte) (id uint64, size int) {
	var r block.Record
	size, err := block.Parse(records, nil, &r)
	if err != nil || len(r.Body) < 8 {
		return 0, max(size, 1)
	}
	return binary.BigEndian.Uint64(r.Body), size
}
