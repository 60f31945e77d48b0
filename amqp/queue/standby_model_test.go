package queue

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// mirrored is a present message in the model of a queue and its standby copy.
type mirrored struct {
	offset    uint64 // known once it was delivered
	seen, out bool
	failures  uint32
	due       int64 // of its retry
	letter    bool  // rejected, and its target has not answered
	annotated bool
}

// site is a queue on fake time, whose log commits by itself.
type site struct {
	q       *Queue
	opts    Options
	log     *scriptLog
	endLog  func()
	letters []uint64 // the ids that wait for their target
	answers []func()
}

func (s *site) start() {
	s.endLog = keepCommitting(s.log)
	s.opts.Log, s.opts.Recovered = s.log, s.log.recovered(true)
	s.q = New(s.opts)
	s.q.Begin()
	synctest.Wait()
}

func (s *site) stop() {
	s.q.Stop()
	synctest.Wait()
	s.endLog()
}

func (s *site) become(role StandbyRole) {
	s.opts.Settings.Role = role
	s.q.Configure(s.opts.Settings)
	synctest.Wait()
}

func (s *site) deadLetter(l *DeadLetterBatch) {
	for _, r := range l.Records {
		s.letters = append(s.letters, idOf(slices.Concat(r.Record, r.Tail)))
	}
	s.answers = append(s.answers, l.Done)
}

// mirror is a queue, its copy, and the model of both.
type mirror struct {
	t            *testing.T
	r            *rand.Rand
	opts         Options
	source, copy *site
	feed         *Feed
	pins         Pins
	ticket       uint64
	present      map[uint64]*mirrored // by id
	last         uint64
}

const mirrorRetry = 100 // milliseconds

func newMirror(t *testing.T, seed uint64) *mirror {
	w := &mirror{t: t, r: rand.New(rand.NewPCG(seed, 0)), present: map[uint64]*mirrored{}}
	w.opts = Options{ID: 1, Durable: true, Replicated: w.r.IntN(2) == 0, MaxPriority: uint8(2 * w.r.IntN(2)),
		Deduplication: byID, Settings: NoSettings, Now: func() int64 { return time.Now().UnixMilli() }}
	w.opts.Settings.DeadLetters, w.opts.Settings.DeliveryLimit = true, 1000
	w.opts.Settings.Retry = Retry{Failed: true, Min: mirrorRetry, Max: mirrorRetry}
	w.source, w.copy = w.newSite(Serving), w.newSite(Copy)
	w.connect()
	return w
}

func (w *mirror) newSite(role StandbyRole) *site {
	s := &site{opts: w.opts, log: newEpochLog().scriptLog}
	s.opts.Settings.Role, s.opts.Router.DeadLetter = role, s.deadLetter
	if !s.opts.Replicated {
		s.log.mark = 0
	}
	if w.r.IntN(2) == 0 {
		s.opts.Memory = tiny()
	}
	s.start()
	w.t.Cleanup(s.stop)
	return s
}

func (w *mirror) must(err error) {
	w.t.Helper()
	testmust.Succeed(w.t, err)
}

func (w *mirror) inventory() *CopyInventory {
	has, ticket, err := w.copy.q.StandbyCopy().Inventory()
	w.must(err)
	w.ticket = ticket
	return has
}

func (w *mirror) connect() {
	feed, err := w.source.q.StandbySource().OpenFeed(w.inventory(), &w.pins, false)
	w.must(err)
	if w.feed != nil {
		if _, _, err := w.feed.Read(1); !errors.Is(err, ErrUnavailable) {
			w.t.Fatalf("a replaced feed answers %v", err)
		}
		w.feed.Close()
	}
	w.feed = feed
}

// where returns the ids of the matching messages, ascending.
func (w *mirror) where(match func(*mirrored) bool) []uint64 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.present)), func(id uint64) bool { return !match(w.present[id]) })
}

func (w *mirror) publish() {
	size := testawkward.New(w.r).SizeOr([]int{8, 8, 5000}[w.r.IntN(3)], block.LargeBody)
	for range 1 + w.r.IntN(6) {
		w.last++
		r := marked(w.last, fmt.Sprint(w.last), w.r.IntN(4) > 0)
		r.Body, r.Priority = rec(w.last, size, true).Body, uint8(w.r.IntN(3))
		w.present[w.last] = &mirrored{}
		<-put(w.source.q, r).completed
	}
}

func (w *mirror) get() {
	for range 1 + w.r.IntN(6) {
		p, _, ok, err := w.source.q.Get(false)
		w.must(err)
		if ok {
			m := w.present[ids(p)[0]]
			m.offset, m.seen, m.out = p.First, true, true
		}
	}
}

func (w *mirror) settle() {
	for _, id := range w.where(func(m *mirrored) bool { return m.out && w.r.IntN(3) > 0 }) {
		m, how := w.present[id], []Outcome{Ack, Ack, Requeue, Drop}[w.r.IntN(4)]
		m.out, m.letter = false, how == Drop
		switch how {
		case Ack:
			delete(w.present, id)
		case Requeue:
			m.failures++
			m.due = w.opts.Now() + mirrorRetry
			if w.r.IntN(2) == 0 {
				w.annotate(m)
			}
		}
		w.source.q.Settle(&Settlement{Outcome: how, Ranges: []Range{{m.offset, m.offset}}})
	}
}

func (w *mirror) annotate(m *mirrored) {
	b, start := wire10.Begin(nil)
	b = wire10.EndMap(wire10.AppendSymbol(wire10.AppendSymbol(b, "x-remark"), "value"), start)
	_, err := w.source.q.Query(nil, Query{Kind: QueryAnnotate, Range: Range{m.offset, m.offset}, Annotations: b})
	w.must(err)
	m.annotated = true
}

func (w *mirror) answerLetters() {
	letters, answers := w.source.letters, w.source.answers
	w.source.letters, w.source.answers = nil, nil
	for _, id := range letters {
		delete(w.present, id)
	}
	for _, done := range answers {
		done()
	}
}

func (w *mirror) use() {
	wait := func() { time.Sleep(mirrorRetry * time.Millisecond / 2) }
	steps := []func(){w.publish, w.publish, w.get, w.get, w.settle, w.settle, w.answerLetters, wait}
	for range w.r.IntN(8) {
		steps[w.r.IntN(len(steps))]()
		synctest.Wait()
	}
}

// collect reads a feed to its end, in small or large portions, and calls meanwhile before it finishes.
func (w *mirror) collect(f *Feed, meanwhile func()) (u *Update) {
	w.pins.Open([]int{0, 1 << 30}[w.r.IntN(2)])
	for f.Dirty() {
		_, _, err := f.Read([]int{1, 1 << 30}[w.r.IntN(2)])
		w.must(err)
	}
	meanwhile()
	synctest.Wait()
	w.pins.Close()
	done := make(chan error)
	f.Finish(false, func(got *Update, err error) {
		u = got
		done <- err
	})
	w.must(<-done)
	return u
}

// round updates the copy, which must then agree with the model unless the update says otherwise.
func (w *mirror) round(meanwhile func()) *Update {
	before := w.last
	u, present, done := w.collect(w.feed, meanwhile), 0, make(chan error)
	if want := w.last > before && w.pins.left.Load() <= 0; u.Behind != want {
		w.t.Fatalf("Behind is %t, want %t", u.Behind, want)
	}
	w.copy.q.StandbyCopy().Apply(w.ticket, u, func(n int, err error) {
		present = n
		done <- err
	})
	w.must(<-done)
	w.ticket++
	_, err := w.copy.q.Restorer().AddKeys(u.Keys, 0)
	w.must(err)
	if _, _, ok, _ := w.copy.q.Get(true); ok || len(w.copy.letters) > 0 {
		w.t.Fatal("a message has left the copy")
	}
	if u.Behind {
		return u
	}
	w.compare(w.copy)
	if present != len(w.present) {
		w.t.Fatalf("the copy counts %d messages, want %d", present, len(w.present))
	}
	return u
}

// compare checks the messages of a site and their states.
func (w *mirror) compare(s *site) {
	w.t.Helper()
	var saved savedQueue
	saved.save(w.t, s.q)
	var got []uint64
	saved.each(func(r SavedRun, record []byte) {
		got = append(got, idOf(record))
		switch m := w.present[idOf(record)]; {
		case m == nil, m.letter && r.Reason != 0:
		case m.letter, r.Reason != 0, r.Failures != m.failures, r.RetryDelay != max(m.due-w.opts.Now(), 0), m.failures > 0 && !r.Redelivered:
			w.t.Errorf("message %d has the state %+v, want %+v", idOf(record), r, *m)
		}
	})
	slices.Sort(got)
	equal(w.t, "present", got, slices.Sorted(maps.Keys(w.present)))
}

// halt stops the source for a switchover. It is busy until its clients and targets have answered.
func (w *mirror) halt() {
	w.source.become(Halted)
	w.publish()
	if _, _, ok, _ := w.source.q.Get(true); ok {
		w.t.Fatal("a halted queue delivers")
	}
	for busy := true; busy; {
		busy = len(w.where(func(m *mirrored) bool { return m.out }))+len(w.source.letters) > 0
		if u := w.round(func() {}); u.Busy != busy {
			w.t.Fatalf("Busy is %t, want %t", u.Busy, busy)
		}
		w.answerLetters()
		w.settle()
		synctest.Wait()
	}
}

// promote has the copy serve. It must pass on each message once, and know the keys of all.
func (w *mirror) promote(role StandbyRole) {
	w.copy.become(role)
	<-put(w.copy.q, marked(w.last, fmt.Sprint(w.last), true), marked(w.last+1, "new", true)).completed
	w.present[w.last+1] = &mirrored{}
	time.Sleep(2 * mirrorRetry * time.Millisecond)
	var got []uint64
	for {
		p, _, ok, err := w.copy.q.Get(true)
		w.must(err)
		if !ok {
			break
		}
		id := ids(p)[0]
		got = append(got, id)
		m, annotated := w.present[id], bytes.Contains(p.Records[:p.Bytes-len(p.Tail)], []byte("x-remark"))
		if m == nil || p.Redelivered != (m.seen || (role == Inherited && id <= w.last)) || annotated != m.annotated {
			w.t.Errorf("message %d: redelivered %t, annotated %t; want %+v", id, p.Redelivered, annotated, m)
		}
	}
	synctest.Wait()
	slices.Sort(got)
	equal(w.t, "delivered", got, w.where(func(m *mirrored) bool { return !m.letter }))
	equal(w.t, "dead letters", slices.Sorted(slices.Values(w.copy.letters)), w.where(func(m *mirrored) bool { return m.letter }))
}

// rescue has a queue that serves adopt the messages that the copy lacks.
func (w *mirror) rescue() {
	copied := w.last
	w.publish()
	w.use()
	w.use()
	maps.DeleteFunc(w.present, func(id uint64, _ *mirrored) bool { return id <= copied })
	rest, err := w.source.q.StandbySource().OpenRest(w.inventory(), &w.pins)
	w.must(err)
	to, done := w.newSite(Serving), make(chan error)
	to.q.Restorer().Adopt(w.collect(rest, func() {}), func(taken uint64, err error) {
		if int(taken) != len(w.present) {
			w.t.Errorf("%d messages are adopted, want %d", taken, len(w.present))
		}
		done <- err
	})
	w.must(<-done)
	w.compare(to)
}

// TestStandbyModel uses a queue at random while a copy follows its feed. Each run ends in a
// switchover, a forced promotion or a rescue.
func TestStandbyModel(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testwait.Rounds(120)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runMirror(t, seed) })
		})
	}
}

func runMirror(t *testing.T, seed uint64) {
	w := newMirror(t, seed)
	w.publish()
	for range w.r.IntN(12) {
		w.use()
		switch w.r.IntN(6) {
		case 0:
			w.copy.stop()
			w.copy.start()
			w.connect()
		case 1:
			w.connect()
		case 2:
			w.round(w.publish)
		}
		w.round(func() {})
	}
	w.round(func() {})
	if u := w.round(func() {}); !u.Empty() || !u.Busy {
		t.Fatalf("an idle queue that serves reports %+v", u)
	}
	switch seed % 3 {
	case 0:
		w.halt()
		w.promote(Serving)
	case 1:
		w.promote(Inherited)
	default:
		w.rescue()
	}
}

// A copy must not follow a source that has lost messages, or has given their offsets to others.
func TestFeedRefusesAnotherHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newMirror(t, 0)
		<-put(w.source.q, rec(1, 8, true), rec(2, 8, true)).completed
		w.present = map[uint64]*mirrored{1: {}, 2: {}}
		w.round(func() {})
		other := w.newSite(Serving)
		for _, id := range []uint64{1, 3} {
			<-put(other.q, rec(id, 8, true)).completed
			if _, err := other.q.StandbySource().OpenFeed(w.inventory(), &w.pins, false); !errors.Is(err, ErrDiverged) {
				t.Errorf("after message %d: got %v, want %v", id, err, ErrDiverged)
			}
		}
	})
}
