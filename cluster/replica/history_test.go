package replica

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// history is what clients of a replicated queue have seen. It checks what must hold whatever
// happens to the nodes.
type history struct {
	mu        sync.Mutex
	confirmed map[uint64]bool
	delivered map[uint64]bool   // at least once
	first     map[uint64]bool   // without redelivered
	acked     map[uint64]bool   // the consumer has acknowledged it
	gone      map[uint64]uint64 // term in which an acknowledgement was confirmed to be durable
	errs      []string

	engine  atomic.Pointer[engine] // of the latest epoch
	engines sync.WaitGroup
}

func newHistory() *history {
	return &history{confirmed: map[uint64]bool{}, delivered: map[uint64]bool{}, first: map[uint64]bool{}, acked: map[uint64]bool{}, gone: map[uint64]uint64{}}
}

func (h *history) wrong(format string, args ...any) {
	if len(h.errs) < 10 {
		h.errs = append(h.errs, fmt.Sprintf(format, args...))
	}
}

// engine is the queue in one epoch, with a consumer.
type engine struct {
	h         *history
	leaderLog *LeaderLog
	queue     *queue.Queue
	c         *queue.Consumer
	rnd       *rand.Rand

	mu   sync.Mutex
	got  []queue.Piece
	wake chan struct{}
	last uint64 // delivered without redelivered
}

// queueID is the queue of all tests.
const queueID = 5

// serve runs the queue for one epoch. It is world.onLead.
func (h *history) serve(n *node, r *LeaderLog) {
	e := &engine{h: h, leaderLog: r, wake: make(chan struct{}, 1), rnd: rand.New(rand.NewPCG(r.Term(), 7))}
	recovered := r.Recovered(queueID)
	h.engines.Go(func() {
		e.queue = queue.New(queue.Options{ID: queueID, Durable: true, Log: r, Memory: queue.NewMemory(1<<20, 128<<10), Recovered: recovered})
		e.c = &queue.Consumer{Prefetch: 200, Receiver: e}
		if err := e.queue.Consume(e.c); err != nil {
			panic(err)
		}
		h.engine.Store(e)
		for {
			select {
			case <-e.wake:
				e.consume()
			case <-r.Over():
				e.queue.Stop()
				return
			}
		}
	})
}

// over reports whether the epoch has ended: then the engine refuses everything.
func (e *engine) over() bool {
	select {
	case <-e.leaderLog.Over():
		return true
	default:
		return false
	}
}

func (e *engine) Reserve(_ *queue.Consumer, n int) int { return n }
func (e *engine) Unreserve(*queue.Consumer, int)       {}
func (e *engine) Flush(*queue.Consumer, bool)          {}
func (e *engine) Cancelled(*queue.Consumer)            {}
func (e *engine) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	e.mu.Lock()
	e.got = append(e.got, pieces...)
	e.mu.Unlock()
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

// consume settles what was delivered.
func (e *engine) consume() {
	e.mu.Lock()
	got := e.got
	e.got = nil
	e.mu.Unlock()
	h := e.h
	for _, p := range got {
		rest := p.Records
		for i := range uint64(p.Count) {
			var rec block.Record
			n, err := block.Parse(rest, p.Tail, &rec)
			if err != nil {
				panic(err)
			}
			rest = rest[min(n, len(rest)):]
			id, offset := binary.BigEndian.Uint64(rec.Body), p.First+i
			h.mu.Lock()
			h.delivered[id] = true
			if term, ok := h.gone[id]; ok && term <= e.leaderLog.Term() {
				h.wrong("message %d came in term %d, its acknowledgement was durable in term %d", id, e.leaderLog.Term(), term)
			}
			if !p.Redelivered {
				if h.first[id] {
					h.wrong("message %d came twice without redelivered, the second time in term %d", id, e.leaderLog.Term())
				}
				if h.first[id] = true; id <= e.last {
					h.wrong("message %d came behind %d in term %d", id, e.last, e.leaderLog.Term())
				}
				e.last = id
			}
			s := &queue.Settlement{Consumer: e.c, Ranges: []queue.Range{{First: offset, Last: offset}}}
			if e.rnd.IntN(20) == 0 {
				s.Outcome = queue.Requeue
			} else {
				h.acked[id] = true
				if e.rnd.IntN(4) == 0 {
					failed := false
					s.Failed = func(error) { failed = true }
					s.Done = func() {
						if !failed {
							h.mu.Lock()
							defer h.mu.Unlock()
							h.gone[id] = e.leaderLog.Term()
						}
					}
				}
			}
			h.mu.Unlock()
			e.queue.Settle(s)
		}
	}
}

// publish publishes messages to the current leader until stop is closed, a few blocks at a time,
// and returns when all are answered.
func (h *history) publish(seed uint64, stop <-chan struct{}) {
	r := rand.New(rand.NewPCG(seed, 3))
	window := make(chan struct{}, 4)
	var open sync.WaitGroup
	for next := uint64(1); ; {
		select {
		case <-stop:
			open.Wait()
			return
		case window <- struct{}{}:
		}
		e := h.engine.Load()
		if e == nil || e.over() {
			<-window
			time.Sleep(time.Millisecond)
			continue
		}
		n, size := uint64(r.IntN(20)+1), []int{16, 16, 300, 4000}[r.IntN(4)]
		if r.IntN(100) == 0 {
			n, size = 1, 700<<10
		}
		p := message(next, n, size)
		next += n
		open.Add(1)
		p.Batch.Complete = func(b *queue.Batch) {
			refused := map[uint64]bool{}
			for _, id := range b.Refused() {
				refused[id] = true
			}
			h.mu.Lock()
			for id := b.First; id <= b.Last; id++ {
				if !refused[id] {
					h.confirmed[id] = true
				}
			}
			h.mu.Unlock()
			<-window
			open.Done()
		}
		e.queue.Publish(p)
		time.Sleep(syncTime)
	}
}

// message makes a publication of n messages with the given size, numbered from id on.
func message(id, n uint64, size int) *queue.Publication {
	p := &queue.Publication{Batch: &queue.Batch{First: id, Last: id + n - 1}}
	for ; n > 0; n-- {
		body := make([]byte, max(size, 8))
		binary.BigEndian.PutUint64(body, id)
		p.Block.Append(&block.Record{Flags: block.Persistent, Arrived: 1, RoutingKey: []byte("k"), Properties: []byte{0, 0}, Body: body})
		id++
	}
	p.Batch.Add()
	return p
}

func (h *history) counts() (confirmed, gone int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.confirmed), len(h.gone)
}

// progress waits until clients get on.
func (h *history) progress(t testing.TB) {
	t.Helper()
	c, g := h.counts()
	testwait.Within(t, patience, "clients to get on", func() bool {
		confirmed, gone := h.counts()
		return confirmed > c+20 && gone > g+5
	})
}

// TestHistory has clients publish and consume while nodes lose their power, are cut off and take
// the lead from each other.
func TestHistory(t *testing.T) {
	t.Parallel()
	seeds := uint64(2)
	if testing.Short() {
		seeds = 1
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				h := newHistory()
				w := newWorld(t, seed, 200<<10, h.serve)
				w.distrust = true
				stop, done := make(chan struct{}), make(chan struct{})
				go func() { h.publish(seed, stop); close(done) }()
				for _, what := range w.r.Perm(6) {
					leader, _ := w.leader(nil)
					h.progress(t)
					victim := w.nodes[w.r.IntN(len(w.nodes))]
					if what < 2 { // the leader's disk lags when the power fails
						leader.pace.stall()
						time.Sleep(20 * syncTime)
					}
					switch what {
					case 0:
						w.blackout()
					case 1, 2: // one of them, and the others go on
						if what == 1 {
							victim = leader
						}
						w.powerCut(victim)
						w.leader(nil)
						h.progress(t)
						w.start(victim)
					case 3, 4: // the leader does not notice at once that it is cut off
						w.isolate(leader)
						w.leader(leader)
						h.progress(t)
						w.connect(leader)
					default:
						if victim != leader {
							w.elect(victim, time.Second)
						}
					}
				}
				close(stop)
				w.leader(nil)
				<-done
				testwait.Within(t, patience, "the queue to become empty", func() bool {
					w.leader(nil)
					s, err := h.engine.Load().queue.Status()
					return err == nil && s.Ready+s.Unacked == 0
				})
				w.same()
				for _, n := range w.nodes {
					w.stop(n)
				}
				h.engines.Wait()
				for id := range h.confirmed {
					if !h.acked[id] {
						h.wrong("message %d is lost", id)
					}
				}
				confirmed, gone := h.counts()
				t.Logf("%d messages confirmed, %d seen, %d acknowledgements durable; %d, %d and %d blocks copied", confirmed, len(h.delivered), gone,
					w.nodes[0].store.puts, w.nodes[1].store.puts, w.nodes[2].store.puts)
				for _, e := range h.errs {
					t.Error(e)
				}
			})
		})
	}
}
