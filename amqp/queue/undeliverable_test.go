package queue

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// fullOffice is a postOffice for one target, which takes so many letters and refuses the rest. It
// is the runner's.
type fullOffice struct {
	room, calls int
	unrouted    bool // no queue is found
	got         []uint64
	again       func(any)
	waits       uint64 // id of the queue that letters wait for
}

func (o *fullOffice) deadLetter(l *DeadLetterBatch) {
	o.calls++
	var refused []uint64
	for i, r := range l.Records {
		switch {
		case l.To == 0 && o.unrouted:
			l.KeepUnrouted(i, nil)
		case l.To == 0:
			l.SendLater(7, i)
		case o.room == 0:
			refused = append(refused, uint64(i))
		default:
			o.room--
			o.got = append(o.got, ids(Piece{Records: r.Record, Tail: r.Tail, Count: 1})...)
		}
	}
	if len(refused) > 0 {
		l.Refused(refused)
	} else {
		l.Done()
	}
}

// queue returns a queue that keeps its dead letters, and gives up what is rejected.
func (o *fullOffice) queue(log *scriptLog, change func(*Options)) *Queue {
	opts := Options{ID: 1, Durable: true, Log: log, Memory: NewMemory(1<<20, 256<<10), Settings: NoSettings,
		Router: Router{DeadLetter: o.deadLetter,
			WhenChanged: func(to uint64, _ any, _ time.Duration, again func(any)) { o.waits, o.again = to, again }}}
	opts.Settings.Overflow, opts.Settings.DeadLetters, opts.Settings.AtLeastOnce = RejectPublish, true, true
	if change != nil {
		change(&opts)
	}
	return New(opts)
}

// retry says that something has changed.
func (o *fullOffice) retry(q *Queue) {
	q.call(func() {})
	o.again(nil)
	settled(q)
}

// rejectAll publishes messages and has them given up.
func rejectAll(t *testing.T, q *Queue, log *scriptLog, from, to uint64, size int) {
	t.Helper()
	for id := from; id < to; id += 40 {
		publish(q, id, min(id+40, to), size, true)
		log.flush(q)
		for range min(40, to-id) {
			p, _, ok, err := q.Get(false)
			if err != nil || !ok {
				t.Fatalf("no message: %v", err)
			}
			q.Settle(&Settlement{Outcome: Drop, Ranges: []Range{{p.First, p.First}}})
		}
		log.flush(q)
	}
}

// TestRefusedLettersStay gives up many times what may be in memory, for a queue that is full.
// Nothing is sent as long as nothing changes. Then one letter goes, and all others behind it in
// order once there is room.
func TestRefusedLettersStay(t *testing.T) {
	const count = 8000
	log, o := newScriptLog(), &fullOffice{}
	q := o.queue(log, nil)
	defer q.Stop()
	rejectAll(t, q, log, 0, count, 1000)
	s := status(t, q)
	if s.DeadLetters != count || s.Resident > 2<<20 {
		t.Errorf("%+v, want %d letters and at most 2 MiB", s, count)
	}
	if _, err := q.PrepareDelete(false, true); !errors.Is(err, ErrNotEmpty) {
		t.Errorf("delete if empty: %v, want %v", err, ErrNotEmpty)
	}
	for range 3 {
		before := o.calls
		if o.retry(q); o.calls != before+1 {
			t.Errorf("%d attempts at a queue that is full, want one", o.calls-before)
		}
	}
	o.room = 5
	o.retry(q)
	equal(t, "taken", o.got, span(0, 5))
	o.room = count
	o.retry(q)
	drainLetters(t, q, log, count)
	equal(t, "taken", o.got, span(0, count))
}

// TestLettersBehindRefusedOnes has a queue refuse a letter, and then have room for those behind it.
// It takes them only if the refused one is not going to come again.
func TestLettersBehindRefusedOnes(t *testing.T) {
	for _, replicated := range []bool{false, true} {
		for _, keeps := range []bool{false, true} {
			t.Run(fmt.Sprintf("replicated=%v,keeps=%v", replicated, keeps), func(t *testing.T) {
				log := newEpochLog()
				opts := Options{ID: 2, Durable: true, Replicated: replicated, Log: log, Memory: NewMemory(1<<20, 256<<10), Settings: NoSettings}
				opts.Settings.Overflow, opts.Settings.MaxBytes = RejectPublish, 100
				q := New(opts)
				if replicated {
					q.Begin()
					defer q.StepDown()
				} else {
					defer q.Stop()
				}
				// send returns the numbers that are refused of letters with these sizes.
				send := func(run, first uint64, sizes ...int) []uint64 {
					done := make(chan struct{})
					p := &Publication{SenderRetains: true, Origin: &Origin{Queue: 1, Run: run, First: first, Open: 1, Keeps: keeps},
						Batch: &Batch{First: first, Last: first + uint64(len(sizes)) - 1, Complete: func(*Batch) { close(done) }}}
					for i, size := range sizes {
						p.Block.Append(rec(first+uint64(i), size, true))
					}
					batch := p.Batch
					batch.Add()
					q.Publish(p)
					for range 5 {
						log.flush(q)
					}
					<-done
					return batch.Refused()
				}
				refused := send(1, 1, 16, 90, 16)
				refused = append(refused, send(1, 4, 16)...)
				q.Configure(NoSettings)
				refused = append(refused, send(1, 5, 16)...)
				if keeps {
					equal(t, "refused", refused, span(2, 6))
				} else {
					equal(t, "refused", refused, span(2, 3))
				}
				equal(t, "refused in the next run", send(2, 1, 90, 16), nil)
			})
		}
	}
}

// drainLetters has the log write until all of count dead letters have gone, or do not go.
func drainLetters(t *testing.T, q *Queue, log *scriptLog, count int) {
	t.Helper()
	for range 10 * count {
		if status(t, q).DeadLetters == 0 {
			break
		}
		log.flush(q)
	}
}

// TestUnroutedLettersStay gives up messages for which there is no queue. They are routed again when
// something has changed, in order.
func TestUnroutedLettersStay(t *testing.T) {
	const count = 400
	log, o := newScriptLog(), &fullOffice{unrouted: true, room: count}
	q := o.queue(log, nil)
	defer q.Stop()
	rejectAll(t, q, log, 0, count, 1000)
	o.retry(q)
	calls := o.calls
	if s := status(t, q); s.DeadLetters != count || o.calls != calls || o.waits != 0 {
		t.Errorf("%+v after %d attempts, and %d when nothing had changed; want %d letters", s, calls, o.calls-calls, count)
	}
	q.call(func() { o.unrouted = false })
	o.retry(q)
	drainLetters(t, q, log, count)
	equal(t, "taken", o.got, span(0, count))
}

// TestKeptLettersCount has a queue with limits refuse messages for the sake of its dead letters,
// until it no longer keeps those.
func TestKeptLettersCount(t *testing.T) {
	for name, limit := range map[string]func(*Settings){
		"messages": func(s *Settings) { s.MaxLength = 10 },
		"bytes":    func(s *Settings) { s.MaxBytes = 1000 },
	} {
		t.Run(name, func(t *testing.T) {
			log, o := newScriptLog(), &fullOffice{}
			q := o.queue(log, func(o *Options) { limit(&o.Settings) })
			defer q.Stop()
			rejectAll(t, q, log, 0, 10, 100)
			if b := publish(q, 10, 11, 100, true); status(t, q).Ready != 0 || len(b.Refused()) != 1 {
				t.Errorf("%+v, want a queue that is full of dead letters", status(t, q))
			}
			set := q.opts.Settings
			set.AtLeastOnce = false
			q.Configure(set)
			for range 10 {
				log.flush(q)
			}
			publish(q, 11, 12, 100, true)
			if s := status(t, q); s.DeadLetters != 0 || s.Ready != 1 {
				t.Errorf("%+v when dead letters are not kept any more, want one message", s)
			}
		})
	}
}

// TestNextLeaderKeepsLetters has the leader of a queue change while its dead letters wait for room:
// they are dead letters still.
func TestNextLeaderKeepsLetters(t *testing.T) {
	const count = 30
	log, o := newEpochLog(), &fullOffice{}
	lead := func(log *epochLog) *Queue {
		q := o.queue(log.scriptLog, func(opts *Options) {
			opts.Replicated, opts.Log, opts.Recovered = true, log, log.recovered(false)
		})
		q.Begin()
		return q
	}
	q := lead(log)
	s := newSink()
	c := consume(t, q, s)
	publish(q, 0, count, 16, true)
	for range 5 {
		log.flush(q)
	}
	equal(t, "consumed", s.taken(), span(0, count))
	first := uint64(0)
	q.call(func() { first = q.backlog.subqueues[0].idx.at(0).base })
	q.Settle(&Settlement{Consumer: c, Outcome: Drop, Ranges: []Range{{first, first + count - 1}}})
	for range 5 {
		log.flush(q)
	}
	for range 3 {
		for range 5 {
			log.flush(q)
		}
		o.retry(q)
		for range 5 {
			log.flush(q)
		}
		if s := status(t, q); s.DeadLetters != count || s.Ready != 0 {
			t.Fatalf("%+v, want %d dead letters", s, count)
		}
		next := log.end(0)
		q.StepDown()
		log = next
		q = lead(log)
	}
	defer q.StepDown()
	q.call(func() { o.room = count })
	for range 100 {
		log.flush(q)
	}
	equal(t, "taken", o.got, span(0, count))
}

func TestPurgeOfLetters(t *testing.T) {
	for _, state := range []string{"refused", "unrouted", "in flight", "kept"} {
		log, o := newScriptLog(), &fullOffice{unrouted: state == "unrouted"}
		var unanswered []*DeadLetterBatch
		slow := state == "in flight"
		q := o.queue(log, func(opts *Options) {
			opts.Settings.PurgesLetters = state != "kept"
			opts.Router.DeadLetter = func(l *DeadLetterBatch) {
				if slow && l.To != 0 {
					unanswered = append(unanswered, l)
				} else {
					o.deadLetter(l)
				}
			}
		})
		rejectAll(t, q, log, 0, 10, 16)
		n, err := q.purgeThen(func(error) {})
		if want := map[string]int{"refused": 10, "unrouted": 10}[state]; n != want || err != nil {
			t.Errorf("%s: purged %d (%v), want %d", state, n, err, want)
		}
		q.call(func() {
			for _, l := range unanswered {
				o.deadLetter(l)
			}
			slow, o.unrouted, o.room = false, false, 100
		})
		rejectAll(t, q, log, 10, 12, 16)
		o.retry(q)
		want := span(10, 12)
		if state == "kept" {
			want = span(0, 12)
		}
		drainLetters(t, q, log, len(want))
		equal(t, state, o.got, want)
		q.Stop()
	}
}
