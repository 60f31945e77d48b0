package queue

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/msgstat"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func fakeNow() int64 { return time.Now().UnixMilli() }

// onFakeTime runs a test with a durable queue whose log commits by itself.
func onFakeTime(t *testing.T, change func(*Options), test func(*testing.T, *Queue)) {
	synctest.Test(t, func(t *testing.T) {
		log := newScriptLog()
		defer keepCommitting(log)()
		o := Options{ID: 1, Durable: true, Log: log, Settings: NoSettings, Now: fakeNow}
		change(&o)
		q := New(o)
		defer q.Stop()
		test(t, q)
	})
}

func expectSame(t *testing.T, what string, got, want any) {
	t.Helper()
	if g, w := fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want); g != w {
		t.Fatalf("%s:\n got %s\nwant %s", what, g, w)
	}
}

// tallied is a message of the model of a queue's figures.
type tallied struct {
	id                     uint64
	priority               uint8
	arrived, deadline, due int64
	failures               int
	out                    bool
}

func (m *tallied) ready() bool { return !m.out && m.due <= fakeNow() }

// figures predicts exactly which messages a queue has, why the others left, and what it reports.
type figures struct {
	t     *testing.T
	r     *rand.Rand
	q     *Queue
	set   Settings
	limit int // in messages
	scale Scale

	msgs   []*tallied // in the order of delivery
	last   uint64
	totals msgstat.Counts
	waited int64
	fates  map[Fate]int

	offsets  map[uint64]uint64 // by id, as observed
	observed map[Fate]int
}

const talliedBody = 50 // bytes

func (w *figures) Active() bool                { return true }
func (w *figures) Declined(why Fate, _ []byte) { w.observed[why]++ }
func (w *figures) Left(why Fate, r Range)      { w.observed[why] += int(r.Last - r.First + 1) }

func (w *figures) Enqueued(p Piece) {
	list := ids(p)
	for offset := range p.All {
		w.offsets[list[0]], list = offset, list[1:]
	}
}

func (w *figures) where(match func(*tallied) bool) []*tallied {
	return slices.DeleteFunc(slices.Clone(w.msgs), func(m *tallied) bool { return !match(m) })
}

func (w *figures) waiting() []*tallied { return w.where(func(m *tallied) bool { return !m.out }) }

// leave removes messages from the model. A fate of 0 is an acknowledgement.
func (w *figures) leave(why Fate, list ...*tallied) {
	w.msgs = w.where(func(m *tallied) bool { return !slices.Contains(list, m) })
	switch n := uint64(len(list)); why {
	case 0:
		w.totals[msgstat.Acknowledged] += n
		return
	case FateRejected, FateExhausted:
		w.totals[msgstat.GivenUp] += n
	case FateExpired, FateOverflow:
		w.totals[msgstat.Discarded] += n
	}
	for range list {
		w.fates[why]++
	}
}

// enforce applies deadlines and limits to the model.
func (w *figures) enforce() {
	w.leave(FateExpired, w.where(func(m *tallied) bool { return !m.out && m.deadline != 0 && m.deadline <= fakeNow() })...)
	if ready := w.where((*tallied).ready); w.set.Overflow == DropHead && len(ready) > w.limit {
		w.leave(FateOverflow, ready[:len(ready)-w.limit]...)
	}
	synctest.Wait()
}

func (w *figures) publish() {
	n := uint64(1 + w.r.IntN(6))
	p := &Publication{Batch: &Batch{First: w.last + 1, Last: w.last + n}}
	priority, expires := min(uint8(4+w.r.IntN(2)), w.q.opts.MaxPriority), w.r.IntN(3) == 0
	var refused []uint64
	for range n {
		w.last++
		m := &tallied{id: w.last, priority: priority, arrived: fakeNow()}
		if expires {
			m.deadline = m.arrived + 5 + 10*w.r.Int64N(5) // never at the moment of a retry
		}
		r := rec(m.id, talliedBody, true)
		r.Priority, r.Arrived, r.Deadline = m.priority, m.arrived, m.deadline
		p.Block.Append(r)
		if w.set.Overflow == RejectPublish && len(w.waiting()) >= w.limit {
			refused = append(refused, m.id)
			w.fates[FateRefused]++
		} else {
			w.msgs = append(w.msgs, m)
		}
	}
	slices.SortStableFunc(w.msgs, func(a, b *tallied) int { return cmp.Compare(b.priority, a.priority) })
	p.Batch.Add()
	w.q.Publish(p)
	w.enforce()
	expectSame(w.t, "refused", p.Batch.Refused(), refused)
}

func (w *figures) get() {
	ready := w.where((*tallied).ready)
	for i, m := range ready[:min(len(ready), 1+w.r.IntN(5))] {
		p, remaining, _, err := w.q.Get(false)
		expectSame(w.t, "get", []any{ids(p), p.First, p.Failures, remaining, err},
			[]any{[]uint64{m.id}, w.offsets[m.id], m.failures, len(ready) - i - 1, nil})
		m.out = true
		if m.failures == 0 {
			w.waited += fakeNow() - m.arrived
		}
	}
}

func (w *figures) settle() {
	s := &Settlement{Outcome: []Outcome{Ack, Drop, Requeue, Requeue, Release}[w.r.IntN(5)]}
	for _, m := range w.where(func(m *tallied) bool { return m.out && w.r.IntN(4) > 0 }) {
		s.Ranges = append(s.Ranges, Range{w.offsets[m.id], w.offsets[m.id]})
		m.out = false
		m.failures++
		switch {
		case s.Outcome == Ack:
			w.leave(0, m)
		case s.Outcome == Drop:
			w.leave(FateRejected, m)
		case m.deadline != 0 && m.deadline <= fakeNow():
			w.leave(FateExpired, m)
		case int64(m.failures) > w.set.DeliveryLimit:
			w.leave(FateExhausted, m)
		case s.Outcome == Requeue:
			m.due = fakeNow() + w.set.Retry.Min*int64(m.failures)
		}
	}
	s.Ranges = Union(s.Ranges)
	w.q.Settle(s)
}

func (w *figures) purge() {
	n, err := w.q.Purge()
	expectSame(w.t, "purged", []any{n, err}, []any{len(w.waiting()), nil})
	w.leave(FatePurged, w.waiting()...)
}

// replace takes some ready or delayed messages out, as an operator who moves them.
func (w *figures) replace() {
	chosen, r := w.where(func(m *tallied) bool { return !m.out && w.r.IntN(2) == 0 }), &enginev1.ReplaceRequest{Id: 1}
	for _, m := range chosen {
		seen := Peeked{Record: *rec(m.id, talliedBody, true)}
		seen.Record.Arrived = m.arrived
		r.Offsets, r.Fingerprints = append(r.Offsets, w.offsets[m.id]), append(r.Fingerprints, seen.Fingerprint())
	}
	for _, want := range []int{len(chosen), 0} {
		a, err := w.q.Query(nil, Query{Kind: QueryReplace, Request: r})
		testmust.Succeed(w.t, err)
		expectSame(w.t, "reserved, then left", len(a.Response.(*enginev1.ReplaceResponse).Offsets), want)
		r.End = true
	}
	w.leave(0, chosen...)
}

// expected returns the summaries of the model, and the age of its oldest message.
func (w *figures) expected() (s Status, c Contents, oldest int64) {
	c.Persistent, c.PersistentBytes = len(w.msgs), int64(len(w.msgs))*talliedBody
	c.Resident, c.ResidentBytes, c.ByPriority = c.Persistent, c.PersistentBytes, map[uint32]uint64{}
	for _, m := range w.msgs {
		oldest = max(oldest, fakeNow()-m.arrived)
		switch {
		case m.out:
			s.Unacked++
		case !m.ready():
			s.Delayed++
			c.NextDelayed, c.LastDelayed = min(cmp.Or(c.NextDelayed, m.due), m.due), max(c.LastDelayed, m.due)
		case m.failures > 0:
			c.Returned++
		case m.priority > 0:
			c.ByPriority[uint32(m.priority)]++
		}
	}
	s.Ready, c.High = len(w.msgs)-s.Unacked-s.Delayed, int(c.ByPriority[5])
	c.ReadyBytes, c.UnackedBytes = int64(s.Ready)*talliedBody, int64(s.Unacked)*talliedBody
	return s, c, oldest
}

func (w *figures) check() {
	t, q := w.t, w.q
	status, contents, oldest := w.expected()
	status.Resident = q.Counters().Resident
	expectSame(t, "counters", q.Counters(), status)
	expectSame(t, "fates", w.observed, w.fates)
	for kind, n := range w.totals {
		if n > 0 {
			expectSame(t, fmt.Sprint("total ", kind), q.Totals()[kind], n)
		}
	}
	q.Sample(fakeNow())
	q.LastContents()
	synctest.Wait()
	expectSame(t, "a second sample finds a change", q.Sample(fakeNow()), false)
	expectSame(t, "oldest and total wait", []int64{q.Waits().Oldest, q.Waits().Total}, []int64{oldest, w.waited})
	_, last := q.LastContents()
	expectSame(t, "last contents", last, contents)
	expectSame(t, "contents", q.Contents(), contents)
	expectSame(t, "weight", w.scale.Weigh([]*Queue{q})[0], len(w.msgs)*rec(0, talliedBody, true).Len())

	var got, want []uint64
	for scan, more := (Scan{Handle: q}), true; more; {
		page, err := scan.Next(3)
		testmust.Succeed(t, err)
		for _, m := range page {
			got = append(got, m.Offset)
		}
		more = len(page) > 0
	}
	for _, m := range w.where((*tallied).ready) {
		want = append(want, w.offsets[m.id])
	}
	equal(t, "scanned", got, want)
	held, err := q.Query(nil, Query{Kind: QueryHeld, Offsets: slices.Collect(maps.Values(w.offsets))})
	expectSame(t, "held", []any{len(held.Offsets), err}, []any{len(w.msgs), nil})
}

func TestFiguresModel(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testwait.Rounds(96)) {
		w := &figures{r: rand.New(rand.NewPCG(seed, 0)), set: NoSettings, limit: []int{12, 5, 9, 0}[seed/6%4],
			fates: map[Fate]int{}, observed: map[Fate]int{}, offsets: map[uint64]uint64{}}
		w.set.DeliveryLimit, w.set.Retry = 2, Retry{Failed: true, Min: 10, Max: 100}
		w.set.Overflow = []Overflow{DropHead, RejectPublish, RejectPublish}[seed%3]
		if seed%2 == 0 {
			w.set.MaxLength = int64(w.limit)
		} else {
			w.set.MaxBytes = int64(w.limit) * talliedBody
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			onFakeTime(t, func(o *Options) { o.Settings, o.Observer, o.MaxPriority = w.set, w, []uint8{0, 0, 5}[seed%3] }, w.run)
		})
	}
}

func (w *figures) run(t *testing.T, q *Queue) {
	w.t, w.q = t, q
	wait := func() { time.Sleep(10 * time.Millisecond) }
	steps := append(slices.Repeat([]func(){w.publish, w.get, w.settle, wait}, 6), w.purge, w.replace, w.replace)
	for range 10 + 8*w.limit {
		steps[w.r.IntN(len(steps))]()
		w.enforce()
		w.check()
	}
	q.Drop()
	w.leave(FateDeleted, w.msgs...)
	synctest.Wait()
	expectSame(t, "fates", w.observed, w.fates)
}
