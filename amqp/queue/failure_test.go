package queue

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// refuseKind makes a log fail for ops of one kind, and one queue if that is not 0.
func refuseKind(kind block.OpKind, queue uint64) func(*block.Op) error {
	return func(op *block.Op) error {
		if op.Kind == kind && (queue == 0 || op.Queue == queue) {
			return errDisk
		}
		return nil
	}
}

// A purge is answered when no crash can bring the messages back, those of partly acknowledged
// blocks included.
func TestPurgeIsDurable(t *testing.T) {
	l := newScriptLog()
	q := newQueue(l, nil)
	c := &Consumer{Receiver: newSink(), Prefetch: 2}
	if err := q.Consume(c); err != nil {
		t.Fatal(err)
	}
	publish(q, 0, 5, 16, true) // two of them stay out
	l.flush(q)
	for id := uint64(5); id < 9; id++ {
		publish(q, id, id+1, 20<<10, true)
	}
	l.flush(q)
	answered := make(chan error, 1)
	n := 0
	go func() {
		var err error
		n, err = q.Purge()
		answered <- err
	}()
	testwait.Until(t, "the purge is with the log", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.pending) > 0 && l.pending[len(l.pending)-1].Kind == block.OpBarrier
	})
	select {
	case <-answered:
		t.Fatal("answered before it was stored")
	default:
	}
	l.claim(100)
	l.finish()
	if err := <-answered; err != nil || n != 7 {
		t.Fatalf("purged %d, %v; want 7", n, err)
	}
	again := New(Options{ID: 1, Durable: true, Log: l, Recovered: l.recovered(false)}) // after a crash
	if s := status(t, again); s.Ready != 2 {
		t.Fatalf("%d messages after a crash, want the 2 that were out", s.Ready)
	}
}

// What was acknowledged of a block is written on its own, and is of no use in the log when that
// refused the block.
func TestBitmapOfRefusedBlock(t *testing.T) {
	l := newScriptLog()
	q := newQueue(l, nil)
	c := consume(t, q, newSink())
	l.fail = refuseKind(block.OpPut, 0)
	publish(q, 0, 2, 16, true)
	settled(q)
	ack(q, c, 0, 0)
	q.call(q.log.flushAcked)
	l.flush(q)
	if len(l.gone) > 0 {
		t.Errorf("%d bitmaps are left without their blocks", len(l.gone))
	}
	if s := status(t, q); s.Unacked != 1 {
		t.Errorf("%+v, want one message out", s)
	}
}

// A full disk refuses every message. That is logged once in a while, not for each.
func TestRefusalsAreLoggedOnceInAWhile(t *testing.T) {
	l := newScriptLog()
	l.fail = refuseKind(block.OpPut, 0)
	var out bytes.Buffer
	now := int64(1_000_000)
	q := New(Options{ID: 1, Durable: true, Log: l, Logger: slog.New(slog.NewTextHandler(&out, nil)), Now: func() int64 { return now }})
	for _, c := range []struct {
		later int64
		lines int
	}{{0, 1}, {refusalPause - 1, 1}, {1, 2}} {
		now += c.later
		publish(q, 0, 1, 40<<10, true)
		l.flush(q)
		settled(q)
		if got := strings.Count(out.String(), "could not be stored"); got != c.lines {
			t.Errorf("at %d: %d lines, want %d:\n%s", now, got, c.lines, out.String())
		}
	}
	q.Stop()
	l.claim(100)
	l.finish()
}

// A purge that the log did not take is not taken for done, but tried again.
func TestPurgeFails(t *testing.T) {
	for _, kind := range []block.OpKind{block.OpDelete, block.OpGone, block.OpBarrier} {
		l := newScriptLog()
		q := newQueue(l, nil)
		c := &Consumer{Receiver: newSink(), Prefetch: 1}
		if err := q.Consume(c); err != nil {
			t.Fatal(err)
		}
		publish(q, 0, 2, 16, true)
		publish(q, 2, 3, 40<<10, true)
		l.flush(q)
		l.mu.Lock()
		l.fail = refuseKind(kind, 0)
		l.mu.Unlock()
		answered := make(chan error, 1)
		if n, err := q.purgeThen(func(err error) { answered <- err }); n != 2 || err != nil {
			t.Fatalf("purged %d, %v; want 2", n, err)
		}
		l.claim(100)
		l.finish()
		if err := <-answered; err == nil {
			t.Errorf("no error though op %d failed", kind)
		}
		l.mu.Lock()
		l.fail = nil
		l.mu.Unlock()
		testwait.Until(t, "it is tried again", func() bool {
			l.flush(q)
			r := l.recovered(false)
			return len(r.Blocks) == 1 && bitset(r.Gone[r.Blocks[0].Base]).has(1)
		})
		q.Stop()
		l.claim(100)
		l.finish()
	}
}

// quickLog is done with each op before Submit returns, as the store may be when the runner loses
// the processor between two submissions.
type quickLog struct {
	fail func(*block.Op) error
	ops  []block.OpKind
}

func (l *quickLog) Submit(op *block.Op) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if l.ops = append(l.ops, op.Kind); op.Owner != nil && op.Owner.Claim(op) {
			op.Owner.Done(op, l.fail(op))
		}
	}()
	<-done
}
func (l *quickLog) Load(uint64, block.Desc) ([]byte, error) { return nil, block.ErrCorrupt }
func (l *quickLog) DropQueue(uint64)                        {}

// A deletion that fails before the barrier behind it is submitted counts for that, and the next
// purge has it done although nothing is left.
func TestPurgeFailsAtOnce(t *testing.T) { synctest.Test(t, purgeFailsAtOnce) }

func purgeFailsAtOnce(t *testing.T) {
	l := &quickLog{fail: refuseKind(block.OpDelete, 0)}
	q := New(Options{ID: 1, Durable: true, Log: l})
	publish(q, 1, 4, 16, true)
	if n, err := q.Purge(); n != 3 || !errors.Is(err, errNotWritten) {
		t.Errorf("purged %d, %v; want 3 and that the log still has them", n, err)
	}
	settled(q)
	if n, err := q.Purge(); n != 0 || !errors.Is(err, errNotWritten) {
		t.Errorf("purged %d, %v; want 0 and that the log still has others", n, err)
	}
	settled(q)
	l.fail = func(*block.Op) error { return nil }
	if n, err := q.Purge(); n != 0 || err != nil {
		t.Errorf("purged %d, %v; want 0", n, err)
	}
	if n := len(l.ops); n < 2 || l.ops[n-2] != block.OpDelete {
		t.Errorf("the log was given %v, want a deletion and a barrier in the end", l.ops)
	}
	q.Stop()
}

// A settlement of tx.commit says when the log did not take it.
func TestSettlementFails(t *testing.T) {
	for _, kind := range []block.OpKind{block.OpDelete, block.OpMark} { // the second has nothing to do with it
		l := newScriptLog()
		q := newQueue(l, nil)
		c := consume(t, q, newSink())
		publish(q, 0, 1, 16, true)
		l.flush(q)
		l.mu.Lock()
		l.fail = refuseKind(kind, 0)
		l.mu.Unlock()
		var failed error
		done := make(chan struct{})
		q.Settle(&Settlement{Consumer: c, Ranges: []Range{{0, 0}}, Done: func() { close(done) }, Failed: func(err error) { failed = err }})
		settled(q)
		l.claim(100)
		l.finish()
		testwait.Returned(t, "answer", func() { <-done })
		if want := kind == block.OpDelete; errors.Is(failed, errNotWritten) != want {
			t.Errorf("op %d failed: the settlement says %v", kind, failed)
		}
		l.mu.Lock()
		l.fail = nil
		l.mu.Unlock()
		q.Stop()
		l.claim(100)
		l.finish()
	}
}

// Dead letters that their target refuses and dead-letters in turn stay in the log of their source
// until they are safe elsewhere.
func TestLettersThatAreRefused(t *testing.T) {
	l := newPairLog(sourceID, targetID)
	set := NoSettings
	set.DeadLetters = true
	full := set
	full.MaxLength, full.Overflow = 1, RejectPublishDLX
	var refused *DeadLetterBatch
	target := New(Options{ID: targetID, Durable: true, Log: l, Settings: full, Router: Router{DeadLetter: func(x *DeadLetterBatch) { refused = x }}})
	source := New(Options{ID: sourceID, Durable: true, Log: l, Settings: set, Router: Router{DeadLetter: func(x *DeadLetterBatch) {
		p := &Publication{Batch: &Batch{First: 1, Last: 2, Complete: func(*Batch) { x.Done() }}, SenderRetains: true, Source: x.Source([]int{0, 1})}
		for _, letter := range x.Records {
			var r block.Record
			if _, err := block.Parse(letter.Record, letter.Tail, &r); err != nil {
				t.Error(err)
			}
			p.Block.Append(&r)
		}
		p.Batch.Add()
		target.Publish(p)
	}}})
	gone := func() bitset { // in the log of the source
		for range 3 {
			settled(source)
			settled(target)
			source.call(source.log.flushAcked)
			l.claim(100)
			l.finish()
		}
		return l.of[sourceID].recovered(false).Gone[0]
	}
	c := consume(t, source, newSink())
	publish(source, 0, 3, 16, true)
	gone()
	source.Settle(&Settlement{Consumer: c, Outcome: Drop, Ranges: []Range{{0, 1}}})
	if gone().has(1) {
		t.Error("the source has forgotten a message that is nowhere else")
	}
	if refused == nil || len(refused.Records) != 1 {
		t.Fatalf("refused and dead-lettered: %+v, want one message", refused)
	}
	refused.Done()
	if g := gone(); !g.has(0) || !g.has(1) || g.has(2) {
		t.Errorf("gone from the source: %b, want the first two messages", g)
	}
	source.Stop()
	target.Stop()
	gone()
}

// Another node repeats a purge that has failed, and must not report success.
func TestRepeatedPurgeOfPartOfABlockFails(t *testing.T) {
	q := New(Options{ID: 1, Durable: true, Log: &quickLog{fail: refuseKind(block.OpGone, 0)}})
	defer q.Stop()
	publish(q, 1, 4, 16, true)
	if _, _, ok, err := q.Get(false); !ok {
		t.Fatalf("no message: %v", err)
	}
	for _, want := range []int{2, 0} {
		settled(q)
		if n, err := q.Purge(); n != want || !errors.Is(err, errNotWritten) {
			t.Errorf("purged %d, %v; want %d and that the log still has some", n, err, want)
		}
	}
}
