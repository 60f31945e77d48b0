package queue

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// line is the link from a queue to the one that gets its dead letters. What is sent, and the
// answers, are passed on when the test says so.
type line struct {
	t      *testing.T
	target *Queue

	mu      sync.Mutex
	sent    []*letterCall
	arrived []*letterCall
	again   func()
}

type letterCall struct {
	l      *DeadLetterBatch
	batch  *Batch
	answer chan *Batch
}

const lineTo = 7

func (n *line) deadLetter(l *DeadLetterBatch) {
	if l.To == 0 {
		for i := range l.Records {
			l.SendLater(lineTo, i)
		}
		l.Done()
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sent = append(n.sent, &letterCall{l: l, answer: make(chan *Batch, 1)})
}

func (n *line) reach(_ uint64, again func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.again = again
}

// pass has the next of what was sent arrive, or else the next answer. It returns false if there is
// nothing to be passed.
func (n *line) pass() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.sent) > 0 {
		c := n.sent[0]
		n.sent, n.arrived = n.sent[1:], append(n.arrived, c)
		c.arrive(n)
		return true
	}
	for i, c := range n.arrived {
		select {
		case b := <-c.answer:
			n.arrived = slices.Delete(n.arrived, i, i+1)
			switch {
			case b.Lost():
				c.l.Failed(true)
			case b.Unstored():
				c.l.Failed(false)
			default:
				c.l.Done()
			}
			return true
		default:
		}
	}
	return false
}

// arrive publishes the letters in two blocks.
func (c *letterCall) arrive(n *line) {
	c.batch = &Batch{Last: uint64(len(c.l.Records)) - 1, Complete: func(b *Batch) { c.answer <- b }}
	c.batch.Add()
	half := len(c.l.Records) / 2
	for _, part := range [][2]int{{0, half}, {half, len(c.l.Records)}} {
		p := &Publication{Batch: c.batch, SenderRetains: true, Origin: c.l.Origin(part[0], 0)}
		for _, r := range c.l.Records[part[0]:part[1]] {
			var rec block.Record
			if _, err := block.Parse(r.Record, r.Tail, &rec); err != nil {
				n.t.Error(err)
			}
			p.Block.Append(&rec)
		}
		if p.Block.Count > 0 {
			c.batch.Add()
			n.target.Publish(p)
		}
	}
	c.batch.Done()
}

// cut loses what is in flight, in both directions. The source learns of it last to first.
func (n *line) cut() {
	n.mu.Lock()
	lost := append(n.arrived, n.sent...)
	n.arrived, n.sent = nil, nil
	n.mu.Unlock()
	for _, c := range slices.Backward(lost) {
		c.l.Failed(true)
	}
}

// up has the source try again.
func (n *line) up() {
	n.mu.Lock()
	again := n.again
	n.again = nil
	n.mu.Unlock()
	if again != nil {
		again()
	}
}

// TestLettersArriveOnce cuts the link between two queues at each moment of a transfer, or ends the
// target's node there, or loses the first of what is in flight while the rest arrives: every letter
// arrives once and in order.
func TestLettersArriveOnce(t *testing.T) {
	const count = 700
	faults := map[string]func(*line, *scriptLog, func(*block.Recovered) *Queue){
		"cut": func(n *line, _ *scriptLog, _ func(*block.Recovered) *Queue) { n.cut() },
		"crash of the target": func(n *line, log *scriptLog, start func(*block.Recovered) *Queue) {
			log.mu.Lock()
			log.off = true
			log.pending, log.claimed = nil, nil
			log.mu.Unlock()
			n.target.Stop()
			log.off = false
			n.target = start(log.recovered(false))
			n.cut()
		},
		"one lost": func(n *line, _ *scriptLog, _ func(*block.Recovered) *Queue) {
			n.mu.Lock()
			var lost *letterCall
			if len(n.sent) > 0 {
				lost, n.sent = n.sent[0], n.sent[1:]
			}
			n.mu.Unlock()
			for n.pass() {
				settled(n.target)
			}
			if lost != nil {
				lost.l.Failed(true)
			}
		},
	}
	for name, fault := range faults {
		for _, commits := range []int{1, 3} {
			for moment := 0; ; moment++ {
				done := false
				t.Run(fmt.Sprintf("%s/%d/%d", name, commits, moment), func(t *testing.T) {
					log := newScriptLog()
					start := func(r *block.Recovered) *Queue {
						return New(Options{ID: lineTo, Durable: true, Log: log, Recovered: r})
					}
					n := &line{t: t, target: start(nil)}
					defer func() { n.target.Stop() }()
					source := newScriptLog()
					o := newPostOffice()
					q := o.queue(source, func(o *Options) { o.Router.DeadLetter, o.Router.WhenReachable = n.deadLetter, n.reach })
					defer q.Stop()
					publish(q, 0, count, 16, true)
					source.flush(q)
					for turn := 0; ; turn++ {
						settled(q)
						if turn == moment {
							fault(n, log, start)
							source.flush(q)
							n.up()
							settled(q)
						}
						passed := n.pass()
						if turn%commits == 0 || !passed {
							log.flush(n.target)
						}
						settled(q)
						if !passed && !n.pass() {
							n.up()
							left := 0
							q.call(func() { left = q.deadLetters.count })
							if left == 0 {
								done = turn < moment
								break
							}
						}
						if turn > 1000 {
							t.Fatalf("%+v after %d turns", status(t, q), turn)
						}
					}
					log.flush(n.target)
					s := newSink()
					consume(t, n.target, s)
					log.flush(n.target)
					equal(t, "at the target", s.taken(), span(0, count))
				})
				if done || t.Failed() {
					break
				}
			}
		}
	}
}

// TestLetterBetweenLost rejects a message that lies between two others, of which one has to be sent
// again: it gets a number of its own.
func TestLetterBetweenLost(t *testing.T) {
	log, source := newScriptLog(), newScriptLog()
	n := &line{t: t, target: New(Options{ID: lineTo, Durable: true, Log: log})}
	defer n.target.Stop()
	q := newPostOffice().queue(source, func(o *Options) {
		o.Router.DeadLetter, o.Router.WhenReachable, o.Settings.MaxLength = n.deadLetter, n.reach, -1
	})
	defer q.Stop()
	s := newSink()
	c := consume(t, q, s)
	publish(q, 0, 3, 16, true)
	source.flush(q)
	equal(t, "delivered", s.taken(), span(0, 3))
	reject := func(i int) {
		q.Settle(&Settlement{Consumer: c, Outcome: Drop, Ranges: []Range{{s.offsets[i], s.offsets[i]}}})
		settled(q)
	}
	reject(0)
	reject(2)
	if len(n.sent) != 2 || !n.pass() || !n.pass() {
		t.Fatalf("%d parcels were sent, want 2", len(n.sent))
	}
	log.flush(n.target)
	second := n.arrived[1]
	n.arrived = n.arrived[:1]
	second.l.Done()
	n.cut()
	settled(q)
	reject(1)
	n.up()
	testwait.Until(t, "the last letter's answer", func() bool {
		settled(q)
		for n.pass() {
			log.flush(n.target)
		}
		return status(t, q).DeadLetters == 0 && len(n.arrived) == 0
	})
	got := newSink()
	consume(t, n.target, got)
	log.flush(n.target)
	equal(t, "at the target", got.taken(), []uint64{0, 2, 1})
}

// sendLetters publishes dead letters of another node, whose ids are their numbers.
func sendLetters(q *Queue, ids ...uint64) *answered {
	a := &answered{completed: make(chan struct{})}
	p := &Publication{SenderRetains: true, Origin: &Origin{Queue: 1, Run: 1, First: ids[0], Open: 1}}
	p.Batch = &Batch{First: 1, Last: uint64(len(ids)), Complete: func(*Batch) { a.done.Store(true); close(a.completed) }}
	for _, id := range ids {
		p.Block.Append(rec(id, 16, true))
	}
	a.batch = p.Batch
	a.batch.Add()
	q.Publish(p)
	settled(q)
	return a
}

// TestLettersForFullQueueComeOnce has a queue keep some dead letters of another node, and pass the
// rest on for want of room. They come again after a crash, because the answer was lost.
func TestLettersForFullQueueComeOnce(t *testing.T) {
	log := newScriptLog()
	o := newPostOffice()
	q := o.queue(log, func(o *Options) { o.Settings.MaxLength, o.Settings.Overflow = 2, RejectPublishDLX })
	a := sendLetters(q, 1, 2, 3, 4)
	if a.done.Load() {
		t.Error("answered before the letters are stored")
	}
	log.flush(q)
	testwait.Until(t, "the answer", a.done.Load)
	if a.batch.Unstored() {
		t.Error("the letters are not stored")
	}
	log.mu.Lock()
	log.off = true
	log.mu.Unlock()
	q.Stop()
	log.off = false

	q = o.queue(log, func(o *Options) { o.Recovered = log.recovered(false); o.Settings.MaxLength = -1 })
	defer q.Stop()
	a = sendLetters(q, 1, 2, 3, 4)
	log.flush(q)
	testwait.Until(t, "the answer", a.done.Load)
	if s := status(t, q); s.Ready != 2 || a.batch.Unstored() {
		t.Errorf("%+v, want two messages", s)
	}
	equal(t, "passed on", o.routed, []uint64{3, 4})
}

// TestOriginsMove moves a queue that has had dead letters whose answers were lost: they come again
// to the new leader, and after a restart of that.
func TestOriginsMove(t *testing.T) {
	q := New(Options{ID: lineTo, Durable: true, Log: newScriptLog()})
	sendLetters(q, 1, 2, 3)
	q.opts.Log.(*scriptLog).flush(q)
	d := q.StartHandoff()
	a, log, err := carry(d, true)
	if err != nil {
		t.Fatal(err)
	}
	next := New(Options{ID: lineTo, LogID: a.LogID(), Durable: true, Log: log, Incoming: a})
	relocate(t, d, next)
	again := func(q, next *Queue, want int) {
		t.Helper()
		a := sendLetters(q, 1, 2, 3, 4)
		log.flush(next)
		testwait.Until(t, "the answer", a.done.Load)
		if s := status(t, next); s.Ready != want || a.batch.Unstored() || a.batch.Lost() {
			t.Errorf("%+v, want %d messages", s, want)
		}
	}
	again(next, next, 4)
	if a := sendLetters(q, 5); !a.batch.Lost() {
		t.Error("the former leader takes letters")
	}
	next.Stop()
	log.flush(next)
	for d := range log.states {
		if d.Size != originLen && d.Base != block.ReservedState {
			t.Errorf("the log has a state of %d bytes", d.Size)
		}
	}
	next = New(Options{ID: lineTo, Durable: true, Log: log, Recovered: log.recovered(true)})
	defer next.Stop()
	again(next, next, 4)
}

// TestUnstoredPublicationAgain has a node ask again, since the answer was lost, for a message that
// is in memory only: it is not confirmed.
func TestUnstoredPublicationAgain(t *testing.T) {
	log := newScriptLog()
	q := New(Options{ID: 1, Durable: true, Log: log})
	defer q.Stop()
	send := func() *Batch {
		p := &Publication{Batch: &Batch{First: 1, Last: 1}, Origin: &Origin{Publisher: true, Queue: 5, Run: 1, First: 1, Open: 1}}
		p.Block.Append(rec(1, 16, true))
		p.Batch.Add()
		q.Publish(p)
		settled(q)
		log.flush(q)
		settled(q)
		return p.Batch
	}
	log.fail = refuseKind(block.OpPut, 0)
	if !send().Unstored() {
		t.Fatal("want the log to refuse the message")
	}
	log.heal()
	if !send().Unstored() {
		t.Error("confirmed at the second attempt, and in memory only")
	}
}
