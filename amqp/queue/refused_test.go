package queue

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
)

// fullDisk is a source with three delivered messages, and the target of its dead letters, on a log
// that refuses the target's blocks. It needs fake time.
type fullDisk struct {
	log            *pairLog
	source, target *Queue
	consumer       *Consumer
}

func newFullDisk(t *testing.T) *fullDisk {
	d := &fullDisk{log: newPairLog(sourceID, targetID)}
	set := NoSettings
	set.DeadLetters = true
	d.target = New(Options{ID: targetID, Durable: true, Log: d.log})
	d.source = New(Options{ID: sourceID, Durable: true, Log: d.log, Settings: set, Router: Router{DeadLetter: func(x *DeadLetterBatch) {
		p := &Publication{SenderRetains: true, Source: x.Source([]int{0}), Batch: &Batch{First: 1, Last: 1, Complete: func(b *Batch) {
			if !b.Unstored() {
				x.Done()
			}
		}}}
		var r block.Record
		if _, err := block.Parse(x.Records[0].Record, x.Records[0].Tail, &r); err != nil {
			t.Error(err)
		}
		p.Block.Append(&r)
		p.Batch.Add()
		d.target.Publish(p)
	}}})
	t.Cleanup(d.source.Stop)
	t.Cleanup(d.target.Stop)
	d.consumer = consume(t, d.source, newSink())
	publish(d.source, 0, 3, 16, true)
	d.commit(1)
	d.log.fail = refuseKind(block.OpPut, targetID)
	return d
}

func (d *fullDisk) reject(offset uint64) {
	d.source.Settle(&Settlement{Consumer: d.consumer, Outcome: Drop, Ranges: []Range{{offset, offset}}})
	synctest.Wait()
}

// commit has the log commit n times, each after all timers for writes have fired.
func (d *fullDisk) commit(n int) {
	for range n {
		time.Sleep(ackedDelay)
		synctest.Wait()
		d.log.claim(100)
		d.log.finish()
		synctest.Wait()
	}
}

// expectStored compares how many messages the two queues would have after a crash.
func (d *fullDisk) expectStored(t *testing.T, source, target int) {
	t.Helper()
	for id, want := range map[uint64]int{sourceID: source, targetID: target} {
		got, log := 0, d.log.of[id]
		for b := range log.blocks {
			got += int(b.Count - bitset(log.gone[b.Base]).countRange(0, b.Count-1))
		}
		if got != want {
			t.Fatalf("queue %d has stored %d messages, want %d", id, got, want)
		}
	}
}

func TestRefusedDeadLetterIsWrittenAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, s := newFullDisk(t), newSink()
		consume(t, d.target, s)
		d.reject(0)
		client := publish(d.target, 7, 8, 16, true) // in the same segment
		ack(d.source, d.consumer, 1, 1)
		d.commit(patientWrites - 1)
		if !client.Completed || !client.Unstored() {
			t.Error("the client has no nack")
		}
		equal(t, "delivered before the write", s.taken(), nil)
		d.log.heal()
		d.commit(1)
		d.expectStored(t, 1, 2)
		equal(t, "delivered", s.taken(), []uint64{0, 7})
	})
}

func TestDeletionWaitsForRefusedDeadLetter(t *testing.T) {
	for _, ifEmpty := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			d := newFullDisk(t)
			d.reject(0)
			d.commit(1)
			if _, err := d.source.PrepareDelete(false, ifEmpty); err != ErrNotEmpty {
				t.Fatalf("if-empty %v: %v, want %v", ifEmpty, err, ErrNotEmpty)
			}
			d.log.heal()
			go d.commit(1)
			if _, err := d.source.PrepareDelete(false, ifEmpty); err != nil {
				t.Fatal(err)
			}
			d.expectStored(t, 2, 1)
		})
	}
}

func TestShutdownWaitsForDeadLettersInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, o := newScriptLog(), newPostOffice(7)
		q := o.queue(log, nil)
		publish(q, 0, 3, 16, true)
		log.flush(q)
		time.AfterFunc(drainTime/2, func() { o.answer(7, 1) })
		StopSending(q)
		q.Stop()
		if log.flush(q); len(log.blocks) > 0 {
			t.Error("the next start would send them again")
		}
	})
}

// A bitmap that the source writes in the commit of a refused move must not record that move.
func TestRefusedMoveLeavesItsSourceAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newFullDisk(t)
		d.reject(0)
		ack(d.source, d.consumer, 1, 1)
		d.log.claim(1)
		move := d.log.claimed[0]
		move.Owner.(block.RefusalOwner).Refused(move)
		d.commit(1)
		d.expectStored(t, 2, 0)
	})
}

func TestDiskThatStaysFullIsFreed(t *testing.T) {
	for name, empty := range map[string]func(*Queue){
		"consume": func(q *Queue) { _ = q.Consume(&Consumer{Receiver: newSink(), NoAck: true}) },
		"purge":   func(q *Queue) { _, _ = q.purgeThen(func(error) {}) },
		"delete":  (*Queue).Drop,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newFullDisk(t)
				for offset := range uint64(3) {
					d.reject(offset)
					d.commit(1)
				}
				empty(d.target)
				d.commit(patientWrites)
				d.expectStored(t, 0, 0)
				d.log.heal()
				d.commit(2)
				d.expectStored(t, 0, 0)
			})
		})
	}
}

// Numbered dead letters come again while their write is refused.
func TestRepetitionWaitsForRefusedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := newScriptLog()
		q := New(Options{ID: lineTo, Durable: true, Log: log})
		defer q.Stop()
		copies := []*answered{sendLetters(q, 1, 2)}
		log.claim(1)
		copies = append(copies, sendLetters(q, 1, 2), sendLetters(q, 1, 2, 3))
		log.fail = refuseKind(block.OpPut, 0)
		log.finish()
		log.heal()
		log.flush(q)
		for i, a := range copies {
			if a.done.Load() {
				t.Errorf("copy %d is answered, and in memory only", i)
			}
		}
		for range 2 {
			time.Sleep(2 * retryDelay)
			log.flush(q)
		}
		for i, a := range copies {
			if !a.done.Load() || a.batch.Unstored() {
				t.Errorf("copy %d is not confirmed", i)
			}
		}
		if s := status(t, q); s.Ready != 3 {
			t.Errorf("%+v, want 3 messages", s)
		}
	})
}

// A target that does not repeat its write, such as one of an older release, gets the message again.
func TestUnstoredDeadLetterIsSentAgain(t *testing.T) {
	for _, numbered := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			log, o := newScriptLog(), newPostOffice(7)
			var first sync.Once
			q := o.queue(log, func(opts *Options) {
				opts.Router.DeadLetter = func(l *DeadLetterBatch) {
					answer := o.deadLetter
					if numbered == (l.To != 0) {
						first.Do(func() { answer = func(l *DeadLetterBatch) { l.Failed(false) } })
					}
					answer(l)
				}
			})
			defer q.Stop()
			publish(q, 0, 3, 16, true)
			log.flush(q)
			time.Sleep(time.Minute)
			o.answer(7, 1)
			settled(q)
			o.answer(7, 1)
			equal(t, "at the target", o.got[7], span(0, 3))
			if log.flush(q); len(log.blocks) > 0 {
				t.Error("the source still has them")
			}
		})
	}
}

func TestRefusedNoteIsWrittenAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := newScriptLog()
		q := New(Options{ID: 1, Durable: true, Log: log})
		defer q.Stop()
		publish(q, 0, 1, 16, true)
		log.fail = refuseKind(block.OpState, 0)
		q.call(func() {
			b, n := q.backlog.of(0).tail, annotations{encoded: []byte("note")}
			q.annotator.store(b, 0, &n)
			q.annotator.set(b, 0, n)
		})
		log.flush(q)
		log.heal()
		time.Sleep(2 * retryDelay)
		if log.flush(q); len(log.states) != 1 {
			t.Errorf("%d states are stored, want the note", len(log.states))
		}
	})
}
