package queue

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// journey is a queue whose messages clients had in part, and what says so.
type journey struct {
	t    *testing.T
	q    *Queue
	log  *scriptLog
	opts Options
	had  map[uint64]bool // by id: a client got the message
	last uint64
}

func newJourney(t *testing.T, priorities uint8) *journey {
	j := &journey{t: t, log: newScriptLog(), had: map[uint64]bool{}}
	j.opts = Options{ID: 1, Name: "q", Durable: true, Log: j.log, MaxPriority: priorities, Settings: NoSettings}
	j.q = New(j.opts)
	return j
}

// add has n more messages, each with another priority than the one before.
func (j *journey) add(n int) {
	for range n {
		j.last++
		p := &Publication{}
		r := rec(j.last, 16, true)
		r.Priority = uint8(j.last % 3)
		p.Block.Append(r)
		j.q.Publish(p)
	}
	j.log.flush(j.q)
}

// restore adds a message from a backup.
func (j *journey) restore(redelivered bool) {
	j.last++
	p := &Publication{Batch: &Batch{First: 1, Last: 1}}
	p.Batch.Add()
	p.Block.Append(rec(j.last, 16, true))
	j.q.Restorer().Add(p, SavedRun{Redelivered: redelivered}, false)
	j.had[j.last] = redelivered
	j.log.flush(j.q)
}

// get has a client take n messages. It acknowledges one of three and gives the next one back, and
// keeps the third one if it should.
func (j *journey) get(n int, keep bool) {
	for i := range n {
		var p Piece
		var ok bool
		committing(j.log, j.q, func() { p, _, ok, _ = j.q.Get(false) })
		if !ok {
			j.t.Fatal("nothing to get")
		}
		id := ids(p)[0]
		if p.Redelivered != j.had[id] {
			j.t.Errorf("message %d: redelivered is %v", id, p.Redelivered)
		}
		j.had[id] = true
		switch r := []Range{{p.First, p.First}}; {
		case i%3 == 0:
			j.q.Settle(&Settlement{Ranges: r})
		case i%3 == 1 || !keep:
			defer j.q.Settle(&Settlement{Outcome: Requeue, Ranges: r})
		}
	}
}

// check has a client take everything, and compares what it is told.
func (j *journey) check(what string) {
	j.t.Helper()
	j.log.flush(j.q)
	s := newSink()
	consume(j.t, j.q, s)
	testwait.Until(j.t, "all is delivered", func() bool {
		j.log.flush(j.q)
		return status(j.t, j.q).Ready == 0
	})
	if len(s.got) == 0 {
		j.t.Fatalf("%s: nothing was delivered", what)
	}
	for i, id := range s.got {
		if s.again[i] != j.had[id] {
			j.t.Errorf("%s: message %d: redelivered is %v, had by a client: %v", what, id, s.again[i], j.had[id])
		}
	}
}

// convertQueue makes the queue a replicated one.
func (j *journey) convertQueue(noted bool) {
	log := newEpochLog()
	end := keepCommitting(log)
	a := NewIncomingQueue(log, 1, true, nil)
	a.StoreTransient(noted)
	d := j.q.StartHandoff()
	if err := d.Pause(j.t.Context()); err != nil {
		j.t.Fatal(err)
	}
	if err := finish(d, a); err != nil {
		j.t.Fatal(err)
	}
	end()
	d.Complete()
	log.mark = max(log.mark, implicitMark) // as in the state of a group
	j.log, j.opts.Replicated = log.scriptLog, true
	j.restarted(false)
}

// move has another node lead the queue, which is a classic one there.
func (j *journey) move() {
	d := j.q.StartHandoff()
	a, log, err := carry(d, true)
	if err != nil {
		j.t.Fatal(err)
	}
	if j.opts.Replicated {
		j.q.StepDown()
	} else {
		d.Complete()
	}
	j.log, j.opts.Replicated = log, false
	o := j.opts
	o.Log, o.LogID, o.Incoming = log, a.LogID(), a
	j.q = New(o)
	j.q.Begin()
}

// stop ends the engine gracefully.
func (j *journey) stop() {
	j.q.Stop()
	j.log.claim(1 << 30)
	j.log.finish()
	j.restarted(true)
}

// restarted has an engine begin with what the log has.
func (j *journey) restarted(clean bool) {
	o := j.opts
	o.Log = j.log
	if j.log = j.log.crashed(); o.Replicated {
		j.log.mark = max(j.log.mark, implicitMark)
		clean = false
	}
	o.Log, o.Recovered = j.log, j.log.recovered(clean)
	j.q = New(o)
	j.q.Begin()
}

// TestOnlyWhatClientsHadIsRedelivered takes queues to another type, node or run. Clients had some
// of their messages, among fresh ones.
func TestOnlyWhatClientsHadIsRedelivered(t *testing.T) {
	ways := map[string]func(*journey){
		"to a quorum queue":            func(j *journey) { j.convertQueue(true) },
		"to a quorum queue, and again": func(j *journey) { j.convertQueue(true); j.restarted(false) },
		"to a quorum queue and back":   func(j *journey) { j.convertQueue(true); j.move() },
		"to another node":              (*journey).move,
		"restart":                      (*journey).stop,
		"two restarts":                 func(j *journey) { j.stop(); j.stop() },
		"restart, move, restart":       func(j *journey) { j.stop(); j.move(); j.stop() },
		"quorum queue, restart":        func(j *journey) { j.convertQueue(true); j.get(5, true); j.stop() },
		"quorum queue, back, restart":  func(j *journey) { j.convertQueue(true); j.get(5, true); j.move(); j.stop() },
		"used between restarts":        func(j *journey) { j.stop(); j.get(5, true); j.add(5); j.stop() },
	}
	uses := map[string]func(*journey){
		"never used": func(j *journey) { j.add(20) },
		"requeued":   func(j *journey) { j.add(20); j.get(8, false); j.add(3) },
		"held":       func(j *journey) { j.add(20); j.get(8, true) },
		"last one is gone": func(j *journey) {
			j.add(20)
			j.q.call(func() { // as if it had expired
				l := j.q.backlog.subqueues[0]
				l.withdraw(l.tail, l.tail.count-1, l.tail.count-1)
				j.q.consumeIn(l.tail, l.tail.count-1, l.tail.count-1)
			})
			j.log.flush(j.q)
		},
		"restored": func(j *journey) {
			j.add(3)
			for i := range 9 {
				j.restore(i%3 == 1)
			}
			j.add(3)
		},
	}
	for _, way := range slices.Sorted(maps.Keys(ways)) {
		for _, use := range slices.Sorted(maps.Keys(uses)) {
			for _, priorities := range []uint8{0, 2} {
				t.Run(way+"/"+use+map[uint8]string{2: " with priorities"}[priorities], func(t *testing.T) {
					j := newJourney(t, priorities)
					uses[use](j)
					ways[way](j)
					j.check(way)
					j.q.Drop()
				})
			}
		}
	}
}

// TestSeenIsRedelivered has the leader of a converted queue fail after deliveries, and members of
// the group that do not know notes.
func TestSeenIsRedelivered(t *testing.T) {
	for _, noted := range []bool{false, true} {
		j := newJourney(t, 2)
		j.add(20)
		j.get(8, true)
		j.restore(true)
		j.convertQueue(noted)
		for range 2 {
			s := newSink()
			s.room = 5
			consume(t, j.q, s)
			j.log.flush(j.q)
			if len(s.got) != 5 {
				t.Fatalf("got %v, want 5 messages", s.got)
			}
			for i, id := range s.got {
				if j.had[id] && !s.again[i] {
					t.Errorf("message %d comes again as if nobody had had it", id)
				}
				j.had[id] = true
			}
			j.restarted(false)
		}
		got, again := newSink(), 0
		consume(t, j.q, got)
		j.log.flush(j.q)
		for i, id := range got.got {
			if j.had[id] && !got.again[i] {
				t.Errorf("message %d comes again as if nobody had had it", id)
			}
			again++
		}
		if again == 0 {
			t.Error("nothing comes")
		}
		j.q.Drop()
	}
}

func TestDeliveredNote(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		var want []Range
		for next, n := uint64(0), r.IntN(20); len(want) < n; {
			first := next + r.Uint64N(1<<r.IntN(50))
			next = first + r.Uint64N(300)
			want = append(want, Range{first, next})
			next += 2
		}
		value := encodeNote(7000, want)
		mark, got, ok := decodeNote(value)
		if mark != 7000 || !ok || !slices.Equal(got, want) {
			t.Fatalf("%v, %v, %d; want %v", got, ok, mark, want)
		}
	}
	for _, bad := range [][]byte{nil, {1, 2}, {1, 0x80}, {1, 5, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1}} {
		if _, _, ok := decodeNote(bad); ok {
			t.Errorf("%v is taken for a note", bad)
		}
	}
	if isSequence(block.State{Desc: block.Desc{Base: block.DeliveredState}}) {
		t.Error("a note is taken for a sender sequence")
	}
}
