package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestMain(m *testing.M) {
	testwait.Overlap()
	testwait.RapidChecks(100)
	goleak.VerifyTestMain(m)
}

// outwaited is for a timeout that a test must meet first, and then waits for.
func outwaited() time.Duration { return testwait.Size(time.Second, 5*time.Second) }

// instantLog is a log that has everything at once and keeps nothing.
type instantLog struct{}

func (instantLog) Submit(op *block.Op) {
	if op.Owner != nil && op.Owner.Claim(op) {
		op.Owner.Done(op, nil)
	}
}
func (instantLog) Load(uint64, block.Desc) ([]byte, error) { return nil, errors.New("nothing is kept") }
func (instantLog) DropQueue(uint64)                        {}

// leader is a node that leads queues.
type leader struct {
	awaitErr error // what await says when a queue has not come; set before it is used
	t        testing.TB
	addr     string
	svc      *Service

	mu      sync.Mutex
	queues  map[uint64]*queue.Queue
	notices []string
	changed chan struct{}    // closed when queues changes
	ended   map[string]error // why the last link of a node has ended
}

func newLeader(t testing.TB, change ...func(*ServiceOptions)) *leader {
	l := &leader{t: t, queues: make(map[uint64]*queue.Queue), changed: make(chan struct{}), ended: make(map[string]error)}
	o := ServiceOptions{
		Queue: func(id uint64) queue.Handle {
			if q := l.queue(id); q != nil {
				return q
			}
			return nil
		},
		Await: l.await,
		OnNotice: func(node string, n *peerv1.Notice) {
			l.mu.Lock()
			l.notices = append(l.notices, node+": "+string(n.Event))
			l.mu.Unlock()
		},
		LinkTimeout: testwait.Patience,
	}
	for _, c := range change {
		c(&o)
	}
	l.svc = NewService(o)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.addr = ln.Addr().String()
	var work sync.WaitGroup
	work.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			work.Go(func() { l.serve(c) })
		}
	})
	t.Cleanup(func() {
		l.svc.Close()
		_ = ln.Close()
		work.Wait()
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, q := range l.queues {
			q.Stop()
		}
	})
	return l
}

// dialAs connects to a leader and sends the caller's name, in place of the cluster handshake.
func dialAs(ctx context.Context, addr, node string) (net.Conn, error) {
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if _, err := c.Write(append([]byte{byte(len(node))}, node...)); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

func (l *leader) serve(c net.Conn) {
	defer c.Close()
	name := make([]byte, 1)
	if _, err := io.ReadFull(c, name); err != nil {
		return
	}
	name = make([]byte, name[0])
	if _, err := io.ReadFull(c, name); err != nil {
		return
	}
	err := l.svc.Serve(string(name), c)
	l.mu.Lock()
	l.ended[string(name)] = err
	l.mu.Unlock()
}

func (l *leader) queue(id uint64) *queue.Queue {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.queues[id]
}

func (l *leader) await(ctx context.Context, id uint64) (queue.Handle, error) {
	for {
		l.mu.Lock()
		q, changed := l.queues[id], l.changed
		l.mu.Unlock()
		if q != nil {
			return q, nil
		}
		select {
		case <-ctx.Done():
			return nil, l.awaitErr
		case <-changed:
		}
	}
}

func (l *leader) declare(o queue.Options) *queue.Queue {
	if o.Log == nil {
		o.Log = instantLog{}
		o.Memory = queue.NewMemory(1<<40, 1<<40) // the log could not give anything back
	}
	q := queue.New(o)
	l.mu.Lock()
	l.queues[o.ID] = q
	close(l.changed)
	l.changed = make(chan struct{})
	l.mu.Unlock()
	return q
}

// user is a node that uses queues of a leader, over a connection that can be cut.
type user struct {
	t     testing.TB
	links *Links
	proxy *testnet.Proxy

	mu      sync.Mutex
	changes []bool // of the link
}

const leaderName = "leader"

func newUser(t testing.TB, l *leader, name string, change ...func(*Options)) *user {
	p := testnet.NewProxy(t, l.addr)
	u := newUserAt(t, p.Address(), name, change...)
	u.proxy = p
	return u
}

// newUserAt returns a user without a proxy.
func newUserAt(t testing.TB, addr, name string, change ...func(*Options)) *user {
	u := &user{t: t}
	o := Options{
		Node: name,
		Dial: func(ctx context.Context, _ string) (net.Conn, error) { return dialAs(ctx, addr, name) },
		OnLink: func(_ string, up bool) {
			u.mu.Lock()
			u.changes = append(u.changes, up)
			u.mu.Unlock()
		},
		LinkTimeout: testwait.Patience,
	}
	for _, c := range change {
		c(&o)
	}
	u.links = NewLinks(o)
	t.Cleanup(u.links.Close)
	u.links.Connect(leaderName)
	u.wait()
	return u
}

// wait waits until the link is up.
func (u *user) wait() {
	testwait.Until(u.t, "link", func() bool { return u.links.Up(leaderName) })
}

func (u *user) queue(id uint64) queue.Handle { return u.links.Queue(leaderName, id) }

// cut breaks the connection when the link is up and waits until everything over it is answered.
func (u *user) cut() {
	told := func() (n int) {
		u.mu.Lock()
		defer u.mu.Unlock()
		return len(u.changes)
	}
	testwait.Until(u.t, "link", func() bool { return told()%2 == 1 })
	n := told()
	u.proxy.Drop()
	testwait.Until(u.t, "loss of the link", func() bool { return told() > n })
}

// rec makes a record whose body begins with id.
func rec(id uint64, size int, persistent bool) *block.Record {
	body := make([]byte, max(size, 8))
	binary.BigEndian.PutUint64(body, id)
	r := &block.Record{Arrived: 1, RoutingKey: []byte("key"), Properties: []byte{0, 0}, Body: body}
	if persistent {
		r.Flags = block.Persistent
	}
	return r
}

// ids returns the ids of the messages in p.
func ids(p queue.Piece) (list []uint64) {
	rest := p.Records
	for range p.Count {
		var r block.Record
		n, err := block.Parse(rest, p.Tail, &r)
		if err != nil {
			panic(err)
		}
		list = append(list, binary.BigEndian.Uint64(r.Body))
		rest = rest[min(n, len(rest)):]
	}
	return list
}

// flowBudget counts the bytes that were published and not given back.
type flowBudget struct {
	mu     sync.Mutex
	n      int
	behind bool // see queue.Flow
}

func (f *flowBudget) add(n int) {
	f.mu.Lock()
	f.n += n
	f.mu.Unlock()
}

func (f *flowBudget) Done(n int) { f.add(-n) }

func (f *flowBudget) Behind(behind bool) {
	f.mu.Lock()
	f.behind = behind
	f.mu.Unlock()
}

func (f *flowBudget) isBehind() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.behind
}

func (f *flowBudget) left() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.n
}

// publish gives the messages [from, to) as one block; answered is closed when the batch is
// complete.
func publish(h queue.Handle, from, to uint64, size int, persistent bool, flow *flowBudget) (b *queue.Batch, answered chan struct{}) {
	answered = make(chan struct{})
	b = &queue.Batch{First: from, Last: to - 1, Complete: func(*queue.Batch) { close(answered) }}
	p := &queue.Publication{Batch: b}
	for id := from; id < to; id++ {
		p.Block.Append(rec(id, size, persistent))
	}
	if flow != nil {
		p.Flow = flow
		flow.add(p.Block.Size())
	}
	b.Add()
	h.Publish(p)
	return b, answered
}

// sink is a consumer with a limit that keeps what it gets.
type sink struct {
	queue.Consumer
	h  queue.Handle
	mu sync.Mutex

	room      int // what Reserve has left to grant; -1: no limit
	got       []uint64
	offsets   []uint64
	again     []bool
	sizes     int
	short     bool // Reserve has refused
	cancelled int
}

func newSink(h queue.Handle, room int) *sink {
	s := &sink{h: h, room: room}
	s.Receiver = s
	return s
}

func (s *sink) Reserve(_ *queue.Consumer, n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.room >= 0 {
		s.short = s.room < n
		n = min(n, s.room)
		s.room -= n
	}
	return n
}

func (s *sink) Unreserve(_ *queue.Consumer, n int) { s.give(n) }

func (s *sink) give(n int) {
	s.mu.Lock()
	if s.room >= 0 {
		s.room += n
	}
	wake := s.short
	s.short = false
	s.mu.Unlock()
	if wake {
		s.h.Wake(&s.Consumer)
	}
}

func (s *sink) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range pieces {
		s.got = append(s.got, ids(p)...)
		s.sizes += p.Bytes
		for i := range p.Count {
			s.offsets = append(s.offsets, p.First+uint64(i))
			s.again = append(s.again, p.Redelivered)
		}
	}
}

func (s *sink) Flush(*queue.Consumer, bool) {}

func (s *sink) Cancelled(*queue.Consumer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cancelled++
}

func (s *sink) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.got)
}

func (s *sink) settle(o queue.Outcome, from, to int) {
	s.mu.Lock()
	v := &queue.Settlement{Handle: s.h, Consumer: &s.Consumer, Outcome: o}
	for _, off := range s.offsets[from:to] {
		v.Ranges = append(v.Ranges, queue.Range{First: off, Last: off})
	}
	s.mu.Unlock()
	s.h.Settle(v)
}

func (s *sink) consume(t testing.TB) {
	t.Helper()
	if err := s.h.Consume(&s.Consumer); err != nil {
		t.Fatalf("consume: %v", err)
	}
}
