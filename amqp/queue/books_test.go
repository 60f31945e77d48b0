package queue

import (
	"testing"
	"testing/synctest"
	"time"
)

// newBookedJourney returns a journey whose engines store their books, and the losses that they report.
func newBookedJourney(t *testing.T) (*journey, *[Exits]uint64) {
	j, lost := newJourney(t, 0), new([Exits]uint64)
	j.q.Stop()
	j.log = newScriptLog()
	j.opts.Log, j.opts.Features.StoresBooks = j.log, func() bool { return true }
	j.opts.Events.OnLoss = func(l Loss) { lost[l.How] += l.Messages }
	j.q = New(j.opts)
	t.Cleanup(func() { j.q.Drop() })
	return j, lost
}

func (j *journey) settleHead(how Outcome) {
	committing(j.log, j.q, func() {
		p, _, _, _ := j.q.Get(false)
		j.q.Settle(&Settlement{Outcome: how, Ranges: []Range{{p.First, p.First}}})
	})
}

func (j *journey) expectBooks(want Books) {
	j.t.Helper()
	got, _ := j.q.Books()
	if want.Since = got.Since; got != want {
		j.t.Fatalf("the books are %+v, want %+v", got, want)
	}
}

func TestBooksOutliveTheEngine(t *testing.T) {
	j, lost := newBookedJourney(t)
	crash := func() { j.q.FlushGone(); j.log.flush(j.q); j.restarted(false) }
	var want Books
	for _, step := range []func(){j.stop, crash, j.move, func() { j.convertQueue(true) }, crash, j.stop, j.move, func() { j.move(); j.restarted(false) }} {
		j.add(3)
		j.settleHead(Ack)
		j.settleHead(Drop)
		if j.opts.Replicated { // a leader that steps down leaves uncommitted losses to the next
			j.log.flush(j.q)
		}
		step()
		want.In, want.Present = want.In+3, want.Present+1
		want.Left[ExitConsumed]++
		want.Left[ExitRejected]++
		j.expectBooks(want)
	}
	j.q.Drop()
	if settled(j.q); *lost != [Exits]uint64{ExitRejected: 8, ExitDeleted: 8} {
		t.Errorf("the losses are %v", *lost)
	}
}

func TestBooksAfterACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, lost := newBookedJourney(t)
		crashAfter := func(d time.Duration) {
			time.Sleep(d)
			j.log.flush(j.q)
			j.restarted(false)
		}
		j.add(5)
		publish(j.q, 10, 12, 16, false)
		crashAfter(2 * booksDelay)
		want := Books{In: 7, Present: 5, Left: [bookedExits]uint64{ExitRestart: 2}}
		j.expectBooks(want)
		crashAfter(2 * booksDelay)

		j.settleHead(Ack)
		crashAfter(booksDelay / 2) // the acknowledgement is stored, and the sums are not
		want.Present, want.Left[ExitUnrecorded] = 4, 1
		j.expectBooks(want)
		crashAfter(2 * booksDelay)

		j.add(3)
		crashAfter(0)
		want.In, want.Present = 10, 7
		if j.expectBooks(want); *lost != [Exits]uint64{ExitRestart: 2} {
			t.Errorf("the losses are %v", *lost)
		}
	})
}

// The first engine dies before its log has stored anything of the loss, and the second one afterwards.
func TestNoLossCountsTwice(t *testing.T) {
	for how, lose := range map[Exit]func(*journey){
		ExitOverflow: func(j *journey) { j.opts.Settings.MaxLength = 1 },
		ExitNoTarget: func(j *journey) {
			j.opts.Settings.MaxLength, j.opts.Settings.DeadLetters = 1, true
			j.opts.Router.DeadLetter = func(l *DeadLetterBatch) {
				l.Lose(len(l.Records), nil)
				time.AfterFunc(time.Millisecond, l.Done)
			}
		},
		ExitRestart: func(j *journey) { publish(j.q, 10, 14, 16, false) },
	} {
		synctest.Test(t, func(t *testing.T) {
			j, lost := newBookedJourney(t)
			j.add(5)
			lose(j)
			time.Sleep(2 * booksDelay)
			j.log.flush(j.q)
			for _, stores := range []bool{false, true, true} {
				j.restarted(false)
				time.Sleep(lossPause / 2)
				synctest.Wait()
				if stores {
					j.log.flush(j.q)
				}
			}
			if lost[how] != 4 {
				t.Errorf("%d messages count as %v, want 4", lost[how], how)
			}
		})
	}
}
