package store

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(childEnv); dir != "" {
		os.Exit(childMain(dir))
	}
	testwait.OverlapBy(4)   // they wait for the disk and for the janitor
	testwait.RapidChecks(8) // each opens the store several times
	if !testwait.Thorough() {
		testdir.PreferMemory()
	}
	goleak.VerifyTestMain(m)
}

// await is an owner whose completion can be waited for.
type await struct {
	refuse bool
	done   chan error
}

func newAwait() *await { return &await{done: make(chan error, 1)} }

func (a *await) Claim(*block.Op) bool {
	if a.refuse {
		close(a.done)
	}
	return !a.refuse
}
func (a *await) Done(_ *block.Op, err error) { a.done <- err }

// do submits op and waits.
func do(t testing.TB, s *Store, op *block.Op) error {
	t.Helper()
	a := newAwait()
	op.Owner = a
	s.Submit(op)
	select {
	case err := <-a.done:
		return err
	case <-time.After(30 * time.Second):
		t.Fatalf("op %d of queue %d was not completed in 30 s", op.Kind, op.Queue)
		return nil
	}
}

var must = testmust.Succeed

func openAt(t testing.TB, opt Options) *Store {
	t.Helper()
	if opt.Logger == nil {
		opt.Logger = slog.New(slog.NewTextHandler(testWriter{t}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	s, err := Open(opt)
	must(t, err)
	return s
}

type testWriter struct{ t testing.TB }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Log(strings.TrimSpace(string(p)))
	return len(p), nil
}

func closeStore(t testing.TB, s *Store) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	must(t, s.Close(ctx))
}

// put makes an OpPut of n records, with bodies of size bytes, the first persistent ones persistent.
func put(queue, base uint64, n, persistent, size int) *block.Op {
	var b block.Block
	body := make([]byte, size)
	for i := range min(size, 256) {
		body[i] = byte(base) + byte(i)
	}
	for filled := 256; filled < size; filled *= 2 { // the race detector makes single bytes slow
		copy(body[filled:], body[:filled])
	}
	for i := range n {
		r := block.Record{Arrived: 1, RoutingKey: []byte("rk"), Properties: []byte{0, 0}, Body: body}
		if i < persistent {
			r.Flags = block.Persistent
		}
		b.Append(&r)
	}
	return &block.Op{
		Kind: block.OpPut, Queue: queue, Records: b.Records, Tail: b.Tail,
		Desc: block.Desc{
			Base: base, Count: uint32(n), Persistent: uint32(persistent), Size: uint32(b.Size()),
			Bodies: uint32(b.Bodies), MinDeadline: b.MinDeadline,
		},
	}
}

func content(op *block.Op) string { return string(op.Records) + string(op.Tail) }

func TestPutLoadReopen(t *testing.T) {
	t.Parallel()
	dir := testdir.New(t)
	s := openAt(t, Options{Dir: dir})
	small, mixed, large := put(1, 0, 3, 3, 10), put(1, 3, 70, 35, 200), put(2, 9, 1, 1, 20<<20)
	transient := put(2, 10, 2, 0, 10)
	spill := put(2, 12, 2, 0, 5000)
	spill.Desc.Spill = true
	puts := []*block.Op{small, mixed, large, transient, spill}
	for _, op := range puts {
		must(t, do(t, s, op))
	}
	must(t, do(t, s, &block.Op{Kind: block.OpMark, Queue: 1, Mark: 17}))
	must(t, do(t, s, &block.Op{Kind: block.OpGone, Queue: 1, Desc: small.Desc, Gone: []uint64{5}}))
	for _, op := range puts {
		got, err := s.Load(op.Queue, op.Desc)
		must(t, err)
		if string(got) != content(op) {
			t.Fatalf("queue %d, offset %d: %d bytes loaded differ from the %d stored", op.Queue, op.Desc.Base,
				len(got), op.Desc.Size)
		}
	}
	if _, err := Open(Options{Dir: dir}); err == nil || !strings.Contains(err.Error(), "in use") ||
		strings.Contains(err.Error(), "\n") {
		t.Fatalf("second Open: want one line that says the directory is in use, got %v", err)
	}
	closeStore(t, s)

	s = openAt(t, Options{Dir: dir})
	defer closeStore(t, s)
	rec := s.Recovered()
	if r := rec[1]; r == nil || !r.Clean || r.Mark != 17 || len(r.Blocks) != 2 || r.Gone[0][0] != 5 {
		t.Fatalf("queue 1 recovered as %+v", r)
	}
	if bits := rec[1].Gone[3]; len(bits) != 2 || bits[0] != 0xfffffff800000000 || bits[1] != 1<<6-1 {
		t.Fatalf("transient records of the mixed block: got %x", bits)
	}
	if r := rec[2]; r == nil || len(r.Blocks) != 1 || r.Blocks[0] != large.Desc {
		t.Fatalf("queue 2 recovered as %+v", r)
	}
	got, err := s.Load(2, large.Desc)
	must(t, err)
	if string(got) != content(large) {
		t.Fatal("large block differs after reopening")
	}
	for _, op := range []*block.Op{transient, spill} {
		testwait.Until(t, "the janitor to delete a block that the restart made void", func() bool {
			_, err := s.Load(2, op.Desc)
			return errors.Is(err, block.ErrCorrupt)
		})
	}
}

// TestLiveAfterRestart counts what is stored, and not what earlier runs have spilled, however it is
// deleted.
func TestLiveAfterRestart(t *testing.T) {
	t.Parallel()
	dir := testdir.New(t)
	s := openAt(t, Options{Dir: dir})
	for i := range uint64(20) {
		op := put(1, i, 1, 1, 5000)
		op.Desc.Spill = i%2 == 0
		must(t, do(t, s, op))
	}
	want := s.Stats().Live / 2
	closeStore(t, s)
	s = openAt(t, Options{Dir: dir})
	defer closeStore(t, s)
	testwait.Until(t, "spilled blocks are left", func() bool { return s.Stats().Dropped >= 10 })
	if n := s.Stats().Live; n != want {
		t.Errorf("%d live bytes after a restart, want %d", n, want)
	}
	s.DropQueue(1)
	testwait.Until(t, "blocks are left", func() bool { return s.Stats().Dropped >= 20 })
	if n := s.Stats().Live; n != 0 {
		t.Errorf("%d live bytes without a queue", n)
	}
}

// TestLoadDeleted does not call a block damaged that was deleted while somebody was about to read
// it.
func TestLoadDeleted(t *testing.T) {
	reports := 0
	s := openAt(t, Options{Dir: testdir.New(t), OnCorrupt: func(uint64, uint64, error) { reports++ }})
	defer closeStore(t, s)
	op := put(1, 0, 1, 1, 10)
	must(t, do(t, s, op))
	must(t, do(t, s, &block.Op{Kind: block.OpDelete, Queue: 1, Remove: []block.Desc{op.Desc}}))
	if _, err := s.Load(1, op.Desc); !errors.Is(err, block.ErrCorrupt) || reports > 0 {
		t.Errorf("loading a deleted block: %v, %d reports; want an error and no report", err, reports)
	}
	if _, err := s.Load(1, put(1, 5, 1, 1, 10).Desc); !errors.Is(err, block.ErrCorrupt) || reports != 1 {
		t.Errorf("loading a block that never was: %v, %d reports; want an error and a report", err, reports)
	}
}

// TestStartGivenUp opens a log after a crash and closes it before anybody has asked for the queues,
// as a node does that cannot start: the next one must still know of the crash.
func TestStartGivenUp(t *testing.T) {
	t.Parallel()
	dir := testdir.New(t)
	s := openAt(t, Options{Dir: dir})
	must(t, do(t, s, put(1, 0, 3, 3, 10)))
	closeStore(t, s)
	must(t, os.Remove(filepath.Join(dir, cleanName)))
	for range 2 {
		closeStore(t, openAt(t, Options{Dir: dir}))
	}
	for _, clean := range []bool{false, true} {
		s := openAt(t, Options{Dir: dir})
		if r := s.Recovered()[1]; r == nil || r.Clean != clean {
			t.Errorf("recovered %+v, want clean %t", r, clean)
		}
		closeStore(t, s)
	}
}
