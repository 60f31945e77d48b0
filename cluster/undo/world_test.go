package undo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/tasks"
	_ "github.com/brokerd/brokerd/test/kit/testcheap"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// world is the bins of one node on fake time. It has real metadata, and lists in place of streams.
type world struct {
	*Bins
	t *testing.T

	lock       sync.Mutex // guards the rest
	streams    map[uint64]*listStream
	disk       Disk // as if the streams were empty
	alarm      bool
	down       bool // no stream can be reached
	allowances map[string]int64
	reported   uint64 // by OnRestored
}

func inWorld(t *testing.T, test func(*world)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		logger := slog.New(slog.DiscardHandler)
		g, err := meta.Open(meta.Options{Dir: t.TempDir(), NodeID: "n1", Bootstrap: true, Logger: logger})
		testmust.Succeed(t, err)
		defer g.Shutdown(context.Background())
		w := &world{t: t, streams: map[uint64]*listStream{}, disk: Disk{Free: 1 << 40}}
		o := records.Options{NodeID: "n1", Logger: logger, Tasks: tasks.New(), State: g.State, Propose: g.Propose, Handle: w.handle}
		defer synctest.Wait()
		defer o.Tasks.Cancel()
		w.Bins = New(records.New(o), Options{
			Options:         o,
			Disk:            w.measure,
			DiskAlarm:       func(string) bool { return read(w, &w.alarm) },
			CatchUp:         context.Context.Err,
			OnRestored:      func(_ Name, _ string, _ time.Time, n uint64) { w.reported += n },
			Allowances:      func() map[string]int64 { return read(w, &w.allowances) },
			Budget:          budget.New(4<<20, budget.Patience),
			UnroutableBytes: func() int64 { return 1 << 20 },
			Leads:           func() bool { return true },
		})
		w.propose(meta.StartNode{Node: "n1"})
		test(w)
	})
}

func read[T any](w *world, field *T) T {
	w.lock.Lock()
	defer w.lock.Unlock()
	return *field
}

func write[T any](w *world, field *T, value T) {
	w.lock.Lock()
	defer w.lock.Unlock()
	*field = value
}

// pass advances the fake time.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *world) equal(what string, got, want any) {
	w.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func (w *world) propose(c meta.Command) meta.Result {
	w.t.Helper()
	r, err := w.opts.Propose(w.t.Context(), c)
	testmust.Succeed(w.t, err)
	return r
}

// declare creates a queue and its vhost.
func (w *world) declare(vhost, name string) Name {
	w.propose(meta.PutVHost{VHost: meta.VHost{Name: vhost}})
	w.propose(meta.DeclareQueue{Queue: meta.Queue{VHost: vhost, Name: name, Type: "classic", Durable: true, Leader: "n1"}})
	return Name{w.opts.State().VHostIdentity(vhost), name}
}

func (w *world) idOf(n Name) uint64 { return w.opts.State().Queue(n.VHost.Name, n.Queue).ID }

func (w *world) deleteQueue(n Name, undo time.Duration) {
	w.propose(meta.DeleteQueue{VHost: n.VHost.Name, Name: n.Queue, ID: w.idOf(n), Shelve: undo.Milliseconds()})
}

// keep stores a message for each word, a millisecond apart, and returns their stream.
func (w *world) keep(n Name, reason, words string) *listStream {
	for body := range strings.FieldsSeq(words) {
		testmust.Succeed(w.t, w.note(w.t.Context(), n, reason, time.Hour, []byte(body)))
		pass(time.Millisecond)
	}
	return w.handle(w.opts.State().RecordStream(n.stream(reason))).(*listStream)
}

var everything = Selection{Reasons: Reasons, Match: func(*block.Record) bool { return true }}

func confirmAll(_ string, list []block.Record) ([]bool, error) {
	return slices.Repeat([]bool{true}, len(list)), nil
}

// contents returns the bodies that a restore would bring back.
func (w *world) contents(n Name) (bodies []string) {
	testmust.Succeed(w.t, w.Preview(w.t.Context(), n, everything, func(_ string, list []block.Record) ([]bool, error) {
		for _, r := range list {
			bodies = append(bodies, string(r.Body))
		}
		return nil, nil
	}))
	return bodies
}

func (w *world) list(n Name) []Entry {
	list, err := w.List(w.t.Context(), n.is)
	testmust.Succeed(w.t, err)
	return list
}

func (w *world) lost() (list []string) {
	for _, g := range w.Gaps() {
		list = append(list, fmt.Sprint(g.Queue, " ", g.Messages, ": ", g.Cause))
	}
	return list
}

func (w *world) measure() Disk {
	w.lock.Lock()
	defer w.lock.Unlock()
	d := w.disk
	for _, s := range w.streams {
		d.Free -= s.stats().Bytes
	}
	return d
}

func (w *world) handle(q *meta.Queue) records.Handle {
	w.lock.Lock()
	defer w.lock.Unlock()
	if w.down {
		return nil
	}
	if w.streams[q.ID] == nil {
		w.streams[q.ID] = &listStream{w: w}
	}
	return w.streams[q.ID]
}

// listStream answers like a stream in which each message is a block of messageSize bytes.
type listStream struct {
	w            *world
	records      [][]byte // by offset
	first, claim uint64
	damage       *block.DamageError
}

const messageSize = 100

func (*listStream) Status() (queue.Status, error) { return queue.Status{}, nil }

func (s *listStream) Publish(p *queue.Publication) {
	s.w.lock.Lock()
	defer s.w.lock.Unlock()
	for _, r := range (&queue.Piece{Records: p.Block.Records, Count: p.Block.Count}).All {
		var b block.Block
		r.Arrived = time.Now().UnixMilli()
		b.Append(&r)
		s.records = append(s.records, b.Records)
	}
	p.Batch.Done()
}

func (s *listStream) stats() stream.Stats {
	next := uint64(len(s.records))
	if s.first == next {
		return stream.Stats{First: next, Last: next, Next: next}
	}
	return stream.Stats{First: s.first, Last: next - 1, Next: next, Bytes: int64(next-s.first) * messageSize,
		FirstTime: block.ArrivedOf(s.records[s.first]), LastTime: block.ArrivedOf(s.records[next-1])}
}

func (s *listStream) Call(r stream.Request) (a stream.Response, err error) {
	s.w.lock.Lock()
	defer s.w.lock.Unlock()
	next := uint64(len(s.records))
	a.Offset = min(max(s.first, r.From.Offset), next)
	for r.From.Kind == queue.AtTime && a.Offset < next && block.ArrivedOf(s.records[a.Offset]) < r.From.Time {
		a.Offset++
	}
	switch r.Op {
	case stream.OpStats, stream.OpResolve:
	case stream.OpTrim:
		s.first = a.Offset
	case stream.OpShrink:
		s.first = max(s.first, next-min(max(r.Offset/messageSize, 1), next))
	case stream.OpSwapOffset:
		if s.claim == r.From.Offset {
			s.claim = r.Offset
		}
		a.Offset = s.claim
	case stream.OpRead:
		for ; a.Offset < next && len(a.Runs) < 3 && !s.damaged(a.Offset); a.Offset++ {
			a.Runs = append(a.Runs, stream.Run{First: a.Offset, Count: 1, Records: s.records[a.Offset]})
		}
		if len(a.Runs) == 0 && s.damaged(a.Offset) {
			a.Damage, err = s.damage, s.damage
		}
	default:
		err = errors.ErrUnsupported
	}
	a.Stats = s.stats()
	return a, err
}

func (s *listStream) damaged(offset uint64) bool {
	return s.damage != nil && s.damage.First <= offset && offset < s.damage.Next
}
