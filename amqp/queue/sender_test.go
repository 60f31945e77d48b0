package queue

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// postOffice takes the dead letters of a queue: they are for queues of other nodes, which answer
// when the test says so.
type postOffice struct {
	mu       sync.Mutex
	to       []uint64                      // ids of the targets
	down     map[uint64]bool               // targets that cannot be reached
	sent     map[uint64][]*DeadLetterBatch // not answered, by target
	got      map[uint64][]uint64
	again    map[uint64]func() // from Reach
	inFlight int
	most     int // that were in flight at a time
	routed   []uint64
}

func newPostOffice(to ...uint64) *postOffice {
	return &postOffice{to: to, down: map[uint64]bool{}, sent: map[uint64][]*DeadLetterBatch{}, got: map[uint64][]uint64{}, again: map[uint64]func(){}}
}

func (o *postOffice) deadLetter(l *DeadLetterBatch) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if l.To == 0 {
		for i, r := range l.Records {
			o.routed = append(o.routed, ids(Piece{Records: r.Record, Tail: r.Tail, Count: 1})...)
			for _, to := range o.to {
				l.SendLater(to, i)
			}
		}
		l.Done()
		return
	}
	if o.down[l.To] {
		l.Failed(true)
		return
	}
	o.sent[l.To] = append(o.sent[l.To], l)
	o.inFlight += len(l.Records)
	o.most = max(o.most, o.inFlight)
}

func (o *postOffice) reach(to uint64, again func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.again[to] = again
}

// answer has the first n of what was sent to a target arrive and loses the rest.
func (o *postOffice) answer(to uint64, n int) {
	o.mu.Lock()
	list := o.sent[to]
	o.sent[to] = nil
	for i, l := range list {
		o.inFlight -= len(l.Records)
		if i < n {
			for _, r := range l.Records {
				o.got[to] = append(o.got[to], ids(Piece{Records: r.Record, Tail: r.Tail, Count: 1})...)
			}
		}
	}
	o.mu.Unlock()
	for i, l := range slices.Backward(list) { // answers come in any order
		if i < n {
			l.Done()
		} else {
			l.Failed(true)
		}
	}
}

// up has the queue try again.
func (o *postOffice) up(to uint64) {
	o.mu.Lock()
	again := o.again[to]
	delete(o.again, to)
	o.down[to] = false
	o.mu.Unlock()
	if again != nil {
		again()
	}
}

// queue returns a queue that gives up every message at once.
func (o *postOffice) queue(log block.Log, change func(*Options)) *Queue {
	opts := Options{ID: 1, Durable: true, Log: log, Memory: NewMemory(1<<20, 256<<10), Router: Router{DeadLetter: o.deadLetter, WhenReachable: o.reach}, Settings: NoSettings}
	opts.Settings.MaxLength, opts.Settings.DeadLetters = 0, true
	if change != nil {
		change(&opts)
	}
	return New(opts)
}

// TestLettersForNodeThatIsDown gives up many times what may be in memory, for a queue that cannot
// be reached. All of it is counted, waits in the log, and arrives in order when the other node is
// there, though links are lost on the way.
func TestLettersForNodeThatIsDown(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Options){
		"messages": nil,
		"bytes":    func(o *Options) { o.Settings.MaxLength, o.Settings.MaxBytes = -1, 0 },
	} {
		t.Run(name, func(t *testing.T) {
			const count = 12_000
			log := newScriptLog()
			o := newPostOffice(7)
			o.down[7] = true
			q := o.queue(log, change)
			defer q.Stop()
			for id := uint64(0); id < count; id += 40 {
				publish(q, id, id+40, 1000, true)
				log.flush(q)
			}
			s := status(t, q)
			if s.DeadLetters != count || s.Ready != 0 || s.Unacked != 0 {
				t.Errorf("%+v, want %d letters", s, count)
			}
			if limit := int64(2 << 20); s.Resident > limit {
				t.Errorf("%d bytes in memory, want at most %d", s.Resident, limit)
			}
			if _, err := q.PrepareDelete(false, true); !errors.Is(err, ErrNotEmpty) {
				t.Errorf("delete if empty: %v, want %v", err, ErrNotEmpty)
			}
			o.up(7)
			for turn := 0; status(t, q).DeadLetters > 0 || o.inFlight > 0; turn++ {
				if turn > 10*count {
					t.Fatalf("%d messages have arrived", len(o.got[7]))
				}
				if turn%5 == 4 {
					o.answer(7, 1)
					settled(q)
					o.up(7)
				} else {
					o.answer(7, 1<<30)
				}
				log.flush(q)
			}
			equal(t, "at the target", o.got[7], span(0, count))
			if o.most > maxLetters || o.most*1000 > 2*maxLetterBytes {
				t.Errorf("%d messages were in flight at a time", o.most)
			}
			q.call(q.log.flushAcked)
			log.flush(q)
			if s := status(t, q); s.Resident != 0 || len(log.blocks) > 0 {
				t.Errorf("%+v, and the log has %d blocks, want nothing", s, len(log.blocks))
			}
		})
	}
}

// TestLettersForSeveralNodes has one of two targets down: the other one gets everything at once,
// and the messages stay in the log until both have them, whatever happens to the node.
func TestLettersForSeveralNodes(t *testing.T) {
	log := newScriptLog()
	o := newPostOffice(7, 8)
	o.down[8] = true
	q := o.queue(log, nil)
	publish(q, 0, 3000, 16, true)
	log.flush(q)
	for range 4 {
		settled(q)
		o.answer(7, 1<<30)
	}
	equal(t, "at the target that can be reached", o.got[7], span(0, 3000))
	if s := status(t, q); s.DeadLetters != 3000 {
		t.Errorf("%+v, want 3000 letters", s)
	}
	q.call(q.log.flushAcked)
	log.flush(q)
	q.Stop()
	log.flush(q)

	o = newPostOffice(8)
	q = o.queue(log, func(o *Options) { o.Recovered = log.recovered(true) })
	defer q.Stop()
	for range 5 {
		settled(q)
		o.answer(8, 1<<30)
	}
	equal(t, "after a restart", o.got[8], span(0, 3000))
}

// TestLettersOutliveUse checks that a queue which goes when nobody uses it stays until its dead
// letters have left it, and that one which is deleted sends first what can be sent.
func TestLettersOutliveUse(t *testing.T) {
	o := newPostOffice(7)
	o.down[7] = true
	unused, expired := make(chan struct{}, 1), make(chan struct{}, 1)
	q := o.queue(newScriptLog(), func(opts *Options) {
		opts.AutoDelete = true
		opts.Events.OnUnused = func() { unused <- struct{}{} }
		opts.Events.OnExpired = func(*Queue) { expired <- struct{}{} }
	})
	c := consume(t, q, &sink{})
	set := q.opts.Settings
	set.Expires = 1
	q.Configure(set)
	publish(q, 0, 3000, 16, false)
	settled(q)
	q.Cancel(c)
	for range 20 { // longer than it expires
		settled(q)
	}
	select {
	case <-unused:
		t.Error("the queue goes for want of consumers, with its dead letters")
	case <-expired:
		t.Error("the queue expires, with its dead letters")
	default:
	}
	o.up(7)
	for range 4 {
		settled(q)
		o.answer(7, 1<<30)
	}
	equal(t, "at the target", o.got[7], span(0, 3000))
	testwait.Returned(t, "end of the unused queue", func() { <-unused; <-expired })

	publish(q, 3000, 6000, 16, false)
	settled(q)
	q.Drop()
	settled(q)
	o.answer(7, 1<<30)
	equal(t, "at the target", o.got[7], span(0, 6000))
}

// TestLettersExpireInOrder has many messages expire in the same millisecond.
func TestLettersExpireInOrder(t *testing.T) {
	o := newPostOffice()
	var clock atomic.Int64
	clock.Store(1)
	q := o.queue(newScriptLog(), func(o *Options) { o.Settings.MaxLength, o.Now, o.Memory = -1, clock.Load, nil })
	defer q.Stop()
	for id := range uint64(3000) {
		r := rec(id, 1000, false)
		r.Deadline = 100
		p := &Publication{}
		p.Block.Append(r)
		q.Publish(p)
	}
	clock.Store(100)
	if s := status(t, q); s.Ready != 0 {
		t.Errorf("%+v after the deadline", s)
	}
	equal(t, "dead-lettered", o.routed, span(0, 3000))
}

// TestLettersLostOnDisk has the log lose what waits for a node that is down: the queue gives it up,
// instead of reading it again and again.
func TestLettersLostOnDisk(t *testing.T) {
	log := newScriptLog()
	o := newPostOffice(7)
	o.down[7] = true
	down := func() bool {
		o.mu.Lock()
		defer o.mu.Unlock()
		return o.down[7]
	}
	q := o.queue(log, func(opts *Options) {
		opts.Router.DeadLetter = func(l *DeadLetterBatch) {
			if l.To == 0 || down() {
				o.deadLetter(l)
				return
			}
			l.Done()
		}
	})
	defer q.Stop()
	for id := uint64(0); id < 4000; id += 40 {
		publish(q, id, id+40, 1000, true)
		log.flush(q)
	}
	log.mu.Lock()
	lost, loads := len(log.blocks), log.loads
	clear(log.blocks)
	log.mu.Unlock()
	o.up(7)
	testwait.Until(t, "the end of what is lost", func() bool {
		n := status(t, q).DeadLetters
		log.mu.Lock()
		defer log.mu.Unlock()
		if log.loads-loads > 100*lost {
			t.Fatalf("%d blocks were read %d times", lost, log.loads-loads)
		}
		return n == 0
	})
}

// TestLettersExpireInOrderFromDisk has messages expire of which some are in memory and the others
// are read from the log, which takes its time: none overtakes another, and consumers go on
// meanwhile.
func TestLettersExpireInOrderFromDisk(t *testing.T) {
	const count = 4000
	log := newScriptLog()
	o := newPostOffice()
	var clock atomic.Int64
	clock.Store(1)
	q := o.queue(log, func(o *Options) { o.Settings.MaxLength, o.Now, o.Memory = -1, clock.Load, NewMemory(1<<30, 1<<20) })
	defer q.Stop()
	put := func(id uint64, deadline int64) {
		p := &Publication{}
		r := rec(id, 1000, true)
		r.Deadline = deadline
		p.Block.Append(r)
		q.Publish(p)
	}
	put(count, 0)
	for id := range uint64(count) {
		put(id, 100+int64(id)/10)
		if id%500 == 499 {
			log.flush(q)
		}
	}
	gate := make(chan struct{})
	read := sync.OnceFunc(func() { close(gate) })
	defer read()
	log.mu.Lock()
	log.gate = gate
	log.mu.Unlock()
	clock.Store(100 + count)
	s := newSink()
	consume(t, q, s)
	q.call(func() {})
	equal(t, "consumed", s.taken(), []uint64{count})
	read()
	testwait.Until(t, "the last dead letter", func() bool {
		log.flush(q)
		o.mu.Lock()
		defer o.mu.Unlock()
		return len(o.routed) >= count
	})
	equal(t, "dead-lettered", o.routed, span(0, count))
}

// TestExpiredIsReadOnce has many times what may be in memory expire at once, behind messages that
// take all of it: no block is read more than once.
func TestExpiredIsReadOnce(t *testing.T) {
	const kept, count = 1000, 8000
	log := newScriptLog()
	o := newPostOffice()
	var clock atomic.Int64
	clock.Store(1)
	q := o.queue(log, func(o *Options) { o.Settings.MaxLength, o.Now = -1, clock.Load })
	defer q.Stop()
	for id := range uint64(count) {
		p := &Publication{}
		r := rec(id, 1000, true)
		if id >= kept {
			r.Deadline = 100
		}
		p.Block.Append(r)
		q.Publish(p)
		if id%40 == 39 {
			log.flush(q)
		}
	}
	blocks, loads := 0, 0
	q.call(func() { blocks, loads = q.backlog.subqueues[0].idx.len(), log.loads })
	clock.Store(100)
	testwait.Until(t, "the last dead letter", func() bool {
		log.flush(q)
		o.mu.Lock()
		defer o.mu.Unlock()
		return len(o.routed) >= count-kept
	})
	equal(t, "dead-lettered", o.routed, span(kept, count))
	log.mu.Lock()
	defer log.mu.Unlock()
	if n := log.loads - loads; n == 0 || n > blocks {
		t.Errorf("the log was read %d times for %d blocks", n, blocks)
	}
}

// TestLettersCostNoMemory has messages wait for one node: nothing is kept for each of them.
func TestLettersCostNoMemory(t *testing.T) {
	log := newScriptLog()
	o := newPostOffice(7)
	o.down[7] = true
	q := o.queue(log, nil)
	defer q.Stop()
	publish(q, 0, 3000, 16, true)
	log.flush(q)
	if s := status(t, q); s.DeadLetters != 3000 {
		t.Fatalf("%+v, want 3000 letters", s)
	}
	q.call(func() {
		for i := range q.backlog.subqueues[0].idx.len() {
			if b := q.backlog.subqueues[0].idx.at(i); b.owed != nil {
				t.Errorf("%d records are noted one by one at offset %d", len(b.owed), b.base)
			}
		}
	})
}

// TestRefusedLettersWait has a full queue refuse many times what may be in memory, for a node that
// is down: the messages wait like others, and are not there after a restart, because their
// publishers were told.
func TestRefusedLettersWait(t *testing.T) {
	const count = 8000
	log := newScriptLog()
	o := newPostOffice(7)
	o.down[7] = true
	set := func(o *Options) { o.Settings.MaxLength, o.Settings.Overflow = 1, RejectPublishDLX }
	q := o.queue(log, set)
	for id := uint64(0); id < count; id += 40 {
		b := publish(q, id, id+40, 1000, true)
		log.flush(q)
		if id > 0 && len(b.Refused()) != 40 {
			t.Fatalf("%d of 40 messages are refused", len(b.Refused()))
		}
	}
	if s := status(t, q); s.DeadLetters != count-1 || s.Ready != 1 || s.Resident > 2<<20 {
		t.Errorf("%+v, want %d letters and at most 2 MiB", s, count-1)
	}
	o.up(7)
	for turn := 0; len(o.got[7]) < 4000; turn++ {
		if turn > count {
			t.Fatalf("%d messages have arrived", len(o.got[7]))
		}
		o.answer(7, 1<<30)
		log.flush(q)
	}
	equal(t, "at the target", o.got[7], span(1, uint64(len(o.got[7])+1)))
	q.Stop()
	log.flush(q)

	q = New(Options{ID: 1, Durable: true, Log: log, Recovered: log.recovered(true)})
	defer q.Stop()
	if s := status(t, q); s.Ready != 1 {
		t.Errorf("%+v after a restart, want one message", s)
	}
}

// TestLettersDeletedAreLogged deletes a queue with dead letters for a node that is down.
func TestLettersDeletedAreLogged(t *testing.T) {
	o := newPostOffice(7)
	o.down[7] = true
	var text strings.Builder
	q := o.queue(newScriptLog(), func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&text, nil)) })
	publish(q, 0, 30, 16, false)
	settled(q)
	q.Drop()
	q.call(func() {})
	if !strings.Contains(text.String(), "messages=30") {
		t.Errorf("the log says %q, want 30 messages", text.String())
	}
}

// TestRefusedLettersAreVoid has a queue refuse messages between those that it keeps, in one block
// whose parts the log merges: a restart brings back only what it has kept.
func TestRefusedLettersAreVoid(t *testing.T) {
	const count = 2 * maxSegments
	log := newScriptLog()
	o := newPostOffice(7)
	o.down[7] = true
	q := o.queue(log, func(o *Options) { o.Settings.Overflow = RejectPublishDLX })
	set := q.opts.Settings
	for id := range uint64(count) {
		set.MaxLength = int64(id + 1)
		q.Configure(set)
		publish(q, 2*id, 2*id+1, 16, true)
		log.flush(q)
		if b := publish(q, 2*id+1, 2*id+2, 16, true); status(t, q).Ready != int(id+1) || len(b.Refused()) != 1 {
			t.Fatalf("%+v after %d messages, the last of which is to be refused", status(t, q), 2*id+2)
		}
		log.flush(q)
	}
	q.Stop()
	log.flush(q)
	q = New(Options{ID: 1, Durable: true, Log: log, Recovered: log.recovered(true)})
	defer q.Stop()
	if len(log.blocks) >= maxSegments {
		t.Errorf("%d blocks in the log, want merged ones", len(log.blocks))
	}
	if s := status(t, q); s.Ready != count {
		t.Errorf("%+v after a restart, want %d messages", s, count)
	}
}
