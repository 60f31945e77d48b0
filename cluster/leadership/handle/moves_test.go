package handle

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/store"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// remoteQueue is a proxy for a classic queue on another node.
type remoteQueue struct{ *link }

func (f remoteQueue) Greet() (engineID uint64, err error) {
	err = f.call(func() (func(), error) {
		n := f.engine.EngineID()
		return func() { engineID = n }, nil
	})
	return engineID, err
}

// moving is a classic queue that moves between three nodes.
type moving struct {
	*world
	store *store.Store

	changing sync.Mutex // guards what follows
	engine   *queue.Queue
	at       *node
	ids      uint64
	links    map[*node][]*link // to this and earlier engines
}

func newMoving(t *testing.T) *moving {
	s, err := store.Open(store.Options{Dir: t.TempDir(), Sync: store.SyncOS, MinFree: 32 << 20})
	if err != nil {
		t.Fatal(err)
	}
	m := &moving{world: &world{t: t}, store: s, ids: 1, links: map[*node][]*link{}}
	for i := range 3 {
		o := &Options{Node: uint64(i + 1), Run: 1, PublishTimeout: time.Hour, CallTimeout: time.Minute, Recounts: func() bool { return i > 0 }}
		o.SetDefaults()
		m.nodes = append(m.nodes, &node{w: m.world, index: i, handle: New(theQueue, o)})
	}
	m.at, m.engine = m.nodes[0], queue.New(m.options())
	for _, n := range m.nodes {
		m.lead(n, func() {})
	}
	return m
}

func (m *moving) options() queue.Options {
	return queue.Options{ID: theQueue, Name: "moving", Durable: true, Log: m.store, LogID: m.ids, Epoch: m.ids, Memory: queue.NewMemory(0, 0)}
}

// lead gives the handle of n the present engine. changing is held.
func (m *moving) lead(n *node, attached func()) {
	switch {
	case n == m.at:
		n.handle.Lead(m.engine, attached)
	case n.cut:
		attached()
	default:
		l := newLink(m.engine, m.ids)
		m.links[n] = append(m.links[n], l)
		n.handle.Lead(remoteQueue{l}, attached)
	}
}

// toggle cuts n off from the leader, or connects it again.
func (m *moving) toggle(n *node, cut bool) {
	m.changing.Lock()
	defer m.changing.Unlock()
	if n == m.at || n.cut == cut {
		return
	}
	n.cut = cut
	for _, l := range m.links[n] {
		l.end()
	}
	m.links[n] = nil
	n.handle.Lose(nil)
	m.lead(n, func() {})
}

// move has another node lead the queue.
func (m *moving) move(to *node) {
	m.changing.Lock()
	defer m.changing.Unlock()
	from := m.at
	if from == to || to.cut {
		return
	}
	d := m.engine.StartHandoff()
	must := func(err error) {
		if err != nil {
			m.t.Error(err)
		}
	}
	must(d.Pause(context.Background()))
	m.ids++
	a := queue.NewIncomingQueue(m.store, m.ids, true, nil)
	must(d.Send(context.Background(), a.Put))
	rest, err := d.Rest()
	must(err)
	must(a.Finish(rest))
	o := m.options()
	o.Incoming = a
	m.at, m.engine = to, queue.New(o)
	var attached sync.WaitGroup
	all := true
	for _, n := range m.nodes {
		attached.Add(1)
		if all = all && !n.cut; n != from {
			m.lead(n, attached.Done)
		}
	}
	from.handle.Yield()
	from.handle.AwaitIdle()
	from.handle.Restore(d.Complete())
	m.lead(from, attached.Done)
	if attached.Wait(); all {
		m.engine.AllBack()
	}
	m.engine.Begin()
}

func (m *moving) close() {
	for _, n := range m.nodes {
		n.handle.Close()
		for _, l := range m.links[n] {
			l.end()
		}
	}
	m.engine.Stop()
	if err := m.store.Close(context.Background()); err != nil {
		m.t.Error(err)
	}
}

// TestMoves has clients of three nodes use a classic queue while that moves from node to node, and
// links are lost.
func TestMoves(t *testing.T) {
	t.Parallel()
	seeds := testwait.Rand(t)
	for _, cuts := range []bool{false, true} {
		for range testwait.Rounds(3) {
			seed := seeds.Uint64()
			t.Run(fmt.Sprint("cuts ", cuts, " seed ", seed), func(t *testing.T) {
				t.Parallel()
				runMoves(t, seed, cuts)
			})
		}
	}
}

func runMoves(t *testing.T, seed uint64, cuts bool) {
	const steps = 8000 // of each node's clients
	m := newMoving(t)
	defer m.close()
	all, done := m.startUsers(seed, steps)
	r := rand.New(rand.NewPCG(seed, 99))
	for over := false; !over; {
		select {
		case <-done:
			over = true
		case <-time.After(time.Duration(r.IntN(5)) * time.Millisecond):
			if n := m.nodes[r.IntN(3)]; cuts && r.IntN(2) == 0 {
				m.toggle(n, r.IntN(3) == 0)
			} else {
				m.move(n)
			}
		}
	}
	for _, n := range m.nodes {
		m.toggle(n, false)
	}
	for _, u := range all {
		for _, c := range u.clients {
			u.leave(c)
		}
		u.getter.settle(u.r, true)
	}
	m.drain(all[0])
	t.Logf("%d messages, %d moves", len(m.book.list), m.ids-1)
	testwait.Until(t, "an empty queue", func() bool {
		s, err := all[0].n.handle.Status()
		return err == nil && s.Ready+s.Unacked == 0
	})
}
