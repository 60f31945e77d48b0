package queue

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/dedup"
)

// elsewhere returns an arrival in another log, which commits by itself until the test ends it.
func elsewhere(durable bool) (a *IncomingQueue, log *scriptLog, end func()) {
	log = newScriptLog()
	return NewIncomingQueue(log, 99, durable, []byte("identity")), log, keepCommitting(log)
}

// keepCommitting has log commit by itself until end is called.
func keepCommitting(log interface {
	claim(n int)
	finish()
	submitted() <-chan struct{}
}) (end func()) {
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			log.claim(1 << 30)
			log.finish()
			select {
			case <-stop:
				return
			case <-log.submitted():
			}
		}
	}()
	return func() { close(stop); <-stopped }
}

// carry holds a queue still and has everything of it arrive in another log.
func carry(d *Handoff, durable bool) (*IncomingQueue, *scriptLog, error) {
	a, log, end := elsewhere(durable)
	defer end()
	err := d.Pause(context.Background())
	if err == nil {
		err = finish(d, a)
	}
	return a, log, err
}

// finish sends the rest of a queue that is paused.
func finish(d *Handoff, a *IncomingQueue) error {
	if err := d.Send(context.Background(), a.Put); err != nil {
		return err
	}
	m, err := d.Rest()
	if err != nil {
		return err
	}
	return a.Finish(m)
}

// disturb uses the queue while it is being copied.
func (w *world) disturb(t *rapid.T) {
	acts := []func(*rapid.T){w.doPublish, w.doSettle, w.doSettle, w.doSettle, w.doConsume, w.doWake, w.doCancel, w.doGet, w.doPurge, w.doCommit,
		func(*rapid.T) { w.log.flush(w.q) }, func(*rapid.T) { w.mem.Trim() }}
	acts[rapid.IntRange(0, len(acts)-1).Draw(t, "meanwhile")](t)
	settled(w.q)
}

// doMove moves the queue to another log, or nearly does. It is used while it is copied; what
// reaches it afterwards waits.
func (w *world) doMove(t *rapid.T) {
	a, log, end := elsewhere(w.durable)
	defer func() { end() }()
	d := w.q.StartHandoff()
	for range rapid.IntRange(0, 3).Draw(t, "copies") {
		if err := d.Send(t.Context(), func(m *MovedBlock) error {
			if rapid.IntRange(0, 3).Draw(t, "disturb") == 0 {
				w.disturb(t)
			}
			return a.Put(m)
		}); err != nil {
			t.Fatalf("copy: %v", err)
		}
		w.disturb(t)
	}
	if err := d.Pause(t.Context()); err != nil {
		t.Fatalf("hold: %v", err)
	}
	// The new leader delivers what is ready, and maybe what is published, before it hears of a
	// message that is requeued. So that comes first, and only if nothing is ready that waits but
	// for the delivered mark.
	w.mu.Lock()
	for _, m := range w.msgs {
		m.maySeen = m.maySeen || m.state == msgOut // it may be given back unseen to the new leader, which does not know that
	}
	w.mu.Unlock()
	var stalled bool
	w.q.call(func() { stalled = w.q.stalled })
	if !stalled {
		w.doSettle(t)
	}
	w.doPublish(t)
	w.doCommit(t)
	if err := finish(d, a); err != nil {
		t.Fatalf("carry: %v", err)
	}
	if rapid.IntRange(0, 2).Draw(t, "stay") == 0 {
		a.Abandon()
		d.Abort()
		settled(w.q)
		if !log.dropped {
			t.Fatal("what has arrived is still there")
		}
		return
	}
	end()
	end = func() {}
	o := w.options(log)
	o.LogID, o.Incoming = a.LogID(), a
	q := New(o)
	oldLog := w.log
	w.q, w.log = q, log
	var loose []Range
	w.mu.Lock()
	for _, m := range w.msgs {
		if m.state == msgOut && (m.by == nil || slices.Contains(w.left, m.by)) {
			loose = append(loose, Range{m.off, m.off})
		}
	}
	w.mu.Unlock()
	relocate(w.t, d, q, loose...)
	oldLog.claim(1 << 30)
	oldLog.finish()
	if !oldLog.dropped {
		t.Fatal("the old log still has the queue")
	}
}

// TestHandoffs feeds random events to a queue that moves from log to log, and compares it with a
// list of messages.
func TestHandoffs(t *testing.T) {
	t.Parallel()
	for _, v := range []struct {
		name    string
		durable bool
		memory  func() *Memory
		retry   Retry
	}{
		{"durable", true, func() *Memory { return NewMemory(0, 0) }, Retry{}},
		{"durable tiny memory", true, tiny, Retry{}},
		{"transient tiny memory", false, tiny, Retry{}},
		{"retries tiny memory", true, tiny, Retry{Failed: true, Returned: true, Min: 100, Max: 350}},
	} {
		t.Run(v.name, func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				w := newWorld(t, v.durable, v.memory(), v.retry)
				acts := w.actions(false)
				acts["move"], acts["move2"] = w.doMove, w.doMove
				acts[""] = func(*rapid.T) { w.check() }
				t.Repeat(acts)
				w.drain()
				if len(w.failures) > 0 {
					t.Fatalf("%d failures, first: %s", len(w.failures), w.failures[0])
				}
			})
		})
	}
}

// TestHandoffWaitsForDeadLetters does not move a queue whose dead letters are not safe.
func TestHandoffWaitsForDeadLetters(t *testing.T) { synctest.Test(t, handoffWaitsForDeadLetters) }

func handoffWaitsForDeadLetters(t *testing.T) {
	var letters *DeadLetterBatch
	o := Options{ID: 1, Log: newScriptLog(), Router: Router{DeadLetter: func(l *DeadLetterBatch) { letters = l }}, Settings: NoSettings}
	o.Settings.DeadLetters = true
	q := New(o)
	publish(q, 1, 3, 16, false)
	p, _, _, err := q.Get(false)
	if err != nil {
		t.Fatal(err)
	}
	q.Settle(&Settlement{Outcome: Drop, Ranges: []Range{{p.First, p.First}}})
	settled(q)
	d := q.StartHandoff()
	if err := d.Pause(t.Context()); err == nil {
		t.Fatal("departed with a dead letter under way")
	}
	d.Abort()
	if letters == nil || letters.Reason != deadletter.Rejected {
		t.Fatalf("letters %+v", letters)
	}
	letters.Done()
	d = q.StartHandoff()
	if err := d.Pause(t.Context()); err != nil {
		t.Fatal(err)
	}
	d.Abort()
	if st := status(t, q); st.Ready != 1 {
		t.Errorf("status %+v", st)
	}
	q.Stop()
}

// TestHandoffWithDeadLettersToItself moves a queue that is the target of its own dead letters.
func TestHandoffWithDeadLettersToItself(t *testing.T) {
	log := newScriptLog()
	var q *Queue
	o := Options{ID: 1, Log: log, Settings: NoSettings, Router: Router{DeadLetter: func(l *DeadLetterBatch) {
		p := &Publication{SenderRetains: true, Batch: &Batch{First: 1, Last: 1, Complete: func(*Batch) { l.Done() }}}
		p.Block.Append(rec(2, 16, false))
		p.Batch.Add()
		q.Publish(p)
	}}}
	o.Settings.DeadLetters = true
	q = New(o)
	publish(q, 1, 2, 16, false)
	p, _, _, err := q.Get(false)
	if err != nil {
		t.Fatal(err)
	}
	begun, goOn := make(chan struct{}), make(chan struct{})
	q.post(&item{fn: func() { close(begun); <-goOn }})
	<-begun
	q.Settle(&Settlement{Outcome: Drop, Ranges: []Range{{p.First, p.First}}})
	d := q.StartHandoff()
	held := make(chan error)
	go func() { held <- d.Pause(t.Context()) }()
	for it := q.in.items.Newest(); it == nil || !it.waits; it = q.in.items.Newest() {
		runtime.Gosched()
	}
	close(goOn)
	if err := <-held; err != nil {
		t.Error(err)
	}
	var moved []uint64
	if err := d.Send(t.Context(), func(m *MovedBlock) error {
		moved = append(moved, ids(Piece{Records: m.Records, Count: int(m.Count)})...)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	equal(t, "moved", moved, span(1, 3)) // the first one is gone, which the block says
	d.Abort()
	if st := status(t, q); st.Ready != 1 || st.Unacked != 0 {
		t.Errorf("status %+v", st)
	}
	q.Stop()
}

// TestStopWhileMoving refuses what waits: it may belong to the new leader. Acknowledgements have
// failed.
func TestStopWhileMoving(t *testing.T) {
	log := newScriptLog()
	q := New(Options{ID: 1, Log: log, Durable: true})
	b := publish(q, 1, 2, 16, true)
	log.flush(q)
	if len(b.Refused()) > 0 {
		t.Fatal("refused")
	}
	p, _, _, err := q.Get(false)
	if err != nil {
		t.Fatal(err)
	}
	if err := q.StartHandoff().Pause(t.Context()); err != nil {
		t.Fatal(err)
	}
	b = publish(q, 2, 3, 16, true)
	failed, done := false, false
	q.Settle(&Settlement{Ranges: []Range{{p.First, p.First}}, Failed: func(error) { failed = !done }, Done: func() { done = true }})
	q.Stop()
	if r := b.Refused(); !slices.Equal(r, []uint64{2}) {
		t.Errorf("refused %v", r)
	}
	if !failed || !done {
		t.Errorf("an acknowledgement that waited has failed: %v, answered: %v, want both", failed, done)
	}
	if r := log.recovered(true); len(r.Blocks) != 1 {
		t.Errorf("stored blocks %+v", r.Blocks)
	}
}

// TestIncomingQueueRefuses takes nothing that does not fit together.
func TestIncomingQueueRefuses(t *testing.T) {
	var r []byte
	r = block.AppendRecord(r, rec(1, 16, true))
	for name, list := range map[string][]MovedBlock{
		"count":     {{Base: 0, Count: 2, Records: r}},
		"none":      {{Base: 0, Records: r}},
		"rest":      {{Base: 0, Count: 1, Records: append(slices.Clone(r), 0)}},
		"overlap":   {{Base: 1, Count: 1, Records: r}, {Base: 1, Count: 1, Records: r}},
		"subqueues": {{Base: 1<<56 - 1, Count: 2, Records: append(slices.Clone(r), r...)}},
		"gone":      {{Base: 0, Count: 1, Records: r, Gone: []uint64{0, 0}}},
		"bad data":  {{Base: 0, Count: 1, Records: r[:20]}},
	} {
		a := NewIncomingQueue(newScriptLog(), 5, true, nil)
		var err error
		for i := range list {
			err = a.Put(&list[i])
		}
		if !errors.Is(err, block.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, l := range map[string]MovedSubqueue{
		"number":   {Number: 300},
		"subqueue": {Number: 1, Next: 5, Fresh: 5},
		"fresh":    {Next: 5, Fresh: 6},
		"requeued": {Next: 5, Fresh: 3, Requeued: []Range{{2, 3}}},
		"order":    {Next: 5, Fresh: 3, Requeued: []Range{{2, 1}}},
	} {
		a := NewIncomingQueue(newScriptLog(), 5, true, nil)
		if err := a.Finish(&MovedQueue{Subqueues: []MovedSubqueue{l}}); !errors.Is(err, block.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestKeysMove keeps what a queue has seen known where it moves.
func TestKeysMove(t *testing.T) {
	for _, durable := range []bool{false, true} {
		q := New(Options{ID: 1, Log: newScriptLog(), Durable: durable, Deduplication: &dedup.Options{}})
		q.call(func() {
			for i := range 5000 {
				q.deduplicator.window.Add(dedup.Key{byte(i), byte(i >> 8), 1}, q.deduplicator.now())
			}
		})
		d := q.StartHandoff()
		a, log, err := carry(d, durable)
		if err != nil {
			t.Fatal(err)
		}
		if n := len(log.states); durable != (n == 3) { // with the identity
			t.Errorf("durable %v: %d states", durable, n)
		}
		next := New(Options{ID: 1, LogID: a.LogID(), Log: log, Durable: durable, Deduplication: &dedup.Options{}, Incoming: a})
		if n := next.deduplicator.window.Len(); n != 5000 {
			t.Errorf("%d keys are known, want 5000", n)
		}
		d.Complete()
		next.Stop()
	}
}

// TestHoldIsShort sends no more while a queue is paused than what has changed since the copy,
// however much there is.
func TestHoldIsShort(t *testing.T) {
	const size = 40 << 10 // such messages have blocks of their own
	var held []int
	for _, backlog := range []uint64{50, 1000} {
		q := New(Options{ID: 1, Log: newScriptLog()})
		for id := range backlog {
			publish(q, id+1, id+2, size, false)
		}
		d := q.StartHandoff()
		bytes := 0
		count := func(m *MovedBlock) error {
			bytes += 16 + len(m.Records) + 8*(len(m.Gone)+len(m.Redelivered)+len(m.Failures))
			return nil
		}
		if err := d.Send(t.Context(), count); err != nil {
			t.Fatal(err)
		}
		if want := int(backlog) * size; bytes < want {
			t.Fatalf("%d bytes are copied of a queue with %d", bytes, want)
		}
		for i := range 10 {
			p, _, _, err := q.Get(false)
			if err != nil {
				t.Fatal(err)
			}
			q.Settle(&Settlement{Outcome: []Outcome{Ack, Requeue}[i%2], Ranges: []Range{{p.First, p.First}}})
		}
		publish(q, backlog+1, backlog+2, size, false)
		if err := d.Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
		bytes = 0
		if err := d.Send(t.Context(), count); err != nil {
			t.Fatal(err)
		}
		held = append(held, bytes)
		d.Abort()
		q.Drop()
	}
	if held[0] != held[1] || held[0] < size || held[0] > 2*size {
		t.Errorf("%d bytes are sent while the queue is paused, want the same, and little more than one message", held)
	}
}

// budget counts what a publisher gets back.
type budget struct{ atomic.Int64 }

func (b *budget) Done(bytes int) { b.Add(int64(bytes)) }

func (b *budget) Behind(bool) {}

// TestCopyIsNotOvertaken has publishers wait for the copy of a queue, and for nothing any more when
// it has ended.
func TestCopyIsNotOvertaken(t *testing.T) {
	const messages, size = 100, 40 << 10
	q := New(Options{ID: 1, Log: newScriptLog()})
	for id := range uint64(messages) {
		publish(q, id+1, id+2, size, false)
	}
	var back budget
	sent := int64(0)
	d := q.StartHandoff()
	if err := d.Send(t.Context(), func(m *MovedBlock) error {
		for ; sent < messages*size; sent += size {
			p := &Publication{Flow: &back}
			p.Block.Append(rec(1, size, false))
			sent += int64(p.Block.Size()) - size
			q.Publish(p)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	settled(q)
	if n := back.Load(); n == 0 || n > messages*size/2+2*size {
		t.Errorf("the publisher got %d bytes back while %d were copied, want half of that", n, messages*size)
	}
	d.Abort()
	settled(q)
	if n := back.Load(); n != sent {
		t.Errorf("the publisher got %d of %d bytes back in the end", n, sent)
	}
	q.Drop()
}

// TestReturnAfterRestartAndMove returns unseen deliveries from both sides of the offsets that a
// restart skipped. None may be flagged as redelivered.
func TestReturnAfterRestartAndMove(t *testing.T) {
	log := newScriptLog()
	q := New(Options{ID: 1, Durable: true, Log: log})
	publish(q, 1, 2, 16, true)
	log.flush(q)
	q.Stop()
	log.claim(1 << 30)
	log.finish()
	q = New(Options{ID: 1, Durable: true, Log: log, Recovered: log.recovered(true)})
	publish(q, 2, 3, 16, true)
	log.flush(q)

	d := q.StartHandoff()
	a, next, err := carry(d, true)
	if err != nil {
		t.Fatal(err)
	}
	defer keepCommitting(next)()
	q = New(Options{ID: 1, Durable: true, Log: next, LogID: a.LogID(), Incoming: a})
	defer q.Stop()
	relocate(t, d, q)
	for range 2 {
		back := &Settlement{Outcome: Return}
		for range 2 {
			p, _, ok, err := q.Get(false)
			if !ok || err != nil || p.Redelivered {
				t.Fatalf("get: found %v, redelivered %v, error %v", ok, p.Redelivered, err)
			}
			back.Ranges = append(back.Ranges, Range{p.First, p.First})
		}
		q.Settle(back)
	}
}
