package queue

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/test/kit/testawkward"
)

// TestGroupModel compares a queue with groups to a plain list of messages. Each delivery must be
// allowed by the list, and after each step no allowed delivery may be left undone.
func TestGroupModel(t *testing.T) {
	for _, kind := range []string{"transient", "durable", "replicated"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			rapid.Check(t, func(t *rapid.T) {
				w := newGroupWorld(t, kind)
				defer func() { w.q.Stop() }()
				w.publish(t)
				w.consume(t)
				t.Repeat(map[string]func(*rapid.T){"": w.check, "publish": w.publish, "consume": w.consume,
					"settle": w.settle, "settle more": w.settle, "settle again": w.settle, "cancel": w.cancel, "get": w.get,
					"wait": w.wait, "operate": w.operate, "crash": w.crash, "restart": w.restart, "move": w.move,
					"die": w.die})
			})
		})
	}
}

type groupMessage struct {
	id, offset    uint64
	key           string
	priority      uint8
	deadline, due int64
	holder        *groupClient
	gone, seen    bool
	// unowned is set if the engine cannot know the holder, and passed once a later message of the
	// group was delivered.
	unowned, passed bool
	failed          int64
	lost            bool // its last consumer was lost
}

type groupClient struct {
	sink
	w         *groupWorld
	c         *Consumer // nil for basic.get, and for a consumer that was cancelled at an earlier engine
	consuming bool
}

type groupWorld struct {
	q       *Queue
	opts    Options
	classic *scriptLog
	raft    *epochLog
	clock   *clockAt
	clients []*groupClient
	keys    []string // of the groups, and the empty one of no group

	mu       sync.Mutex // guards the messages and wrong against the runner
	messages []*groupMessage
	wrong    []string
}

const groupRetry = 30

func pick[T any](t *rapid.T, what string, list ...T) T { return rapid.SampledFrom(list).Draw(t, what) }

func newGroupWorld(t *rapid.T, kind string) *groupWorld {
	w := &groupWorld{clock: newClock(1000), keys: append(testawkward.Rapid(t).Names(4, testawkward.NotEmpty), "")}
	set := byRoutingKey(pick[int32](t, "in flight", 1, 1, 3))
	set.DeadLetters, set.LeastBusy = true, pick(t, "least busy", false, true)
	set.Retry, set.MaxLength = Retry{Failed: true, Min: groupRetry, Max: groupRetry}, pick[int64](t, "length", None, None, 12)
	w.opts = Options{ID: 1, Durable: kind != "transient", Replicated: kind == "replicated", Settings: set, Now: w.clock.now,
		MaxPriority: pick[uint8](t, "priorities", 0, 0, 1), SingleActive: pick(t, "single", false, false, false, true),
		Memory: NewMemory(pick[int64](t, "memory", 0, 1), 0), Router: Router{DeadLetter: w.discarded}}
	w.opts.Memory.floor = 1
	w.opts.Settings.DeliveryLimit = pick[int64](t, "delivery limit", None, 1, 3)
	w.opts.Features.Isolates = func() bool { return true }
	if w.opts.Replicated {
		w.raft = newEpochLog()
		w.opts.Log = w.raft
	} else {
		w.classic = newScriptLog()
		w.opts.Log = w.classic
	}
	w.q = New(w.opts)
	w.q.Begin()
	w.clients = []*groupClient{{w: w}}
	return w
}

func (w *groupWorld) flush() {
	if w.raft != nil {
		w.raft.flush(w.q)
	} else {
		w.classic.flush(w.q)
	}
}

// edit changes the model while the runner cannot deliver.
func (w *groupWorld) edit(fn func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fn()
}

func (w *groupWorld) expect(ok bool, what string, m *groupMessage) {
	if !ok {
		w.wrong = append(w.wrong, fmt.Sprintf("%s: %+v", what, *m))
	}
}

// obstacle says why c must not receive m now, or returns "".
func (w *groupWorld) obstacle(m *groupMessage, c *groupClient) string {
	if m.gone || m.holder != nil || m.due > w.clock.now() {
		return "it is not ready"
	}
	inFlight, grouping := int32(0), w.opts.Settings.Groups
	for _, o := range w.messages {
		switch {
		case o.gone || o.key != m.key || m.key == "" || grouping == nil:
		case o.holder != nil && (o.holder != c || o.unowned):
			return "another client has the group"
		case o.holder != nil:
			if inFlight++; inFlight >= grouping.MaxInFlight {
				return "too many in flight"
			}
		case o.due > w.clock.now():
			return "the group waits for a retry"
		case o.id < m.id && o.priority == m.priority:
			return "out of order"
		}
	}
	return ""
}

// isolated reports whether m must be delivered alone.
func (w *groupWorld) isolated(m *groupMessage) bool {
	limit := w.opts.Settings.DeliveryLimit
	return limit > 0 && m.lost && 2*m.failed > limit
}

// restrained reports whether c has an isolated message, or has others while one may be next.
func (w *groupWorld) restrained(c *groupClient) bool {
	return len(w.heldBy(c)) > 0 && slices.ContainsFunc(w.messages, func(m *groupMessage) bool {
		return w.isolated(m) && (m.holder == c || w.obstacle(m, c) == "")
	})
}

// count applies the delivery limit to messages that one client has requeued.
func (w *groupWorld) count(how Outcome, list []*groupMessage) {
	limit := w.opts.Settings.DeliveryLimit
	var blamed *groupMessage
	for _, m := range list {
		if len(list) == 1 || (w.isolated(m) && (blamed == nil || m.priority > blamed.priority)) {
			blamed = m
		}
	}
	for _, m := range list {
		if how != Abandon || 2*m.failed <= limit || m == blamed {
			m.failed++
		}
		m.lost, m.gone = how == Abandon, m.failed > limit
	}
}

func (c *groupClient) Deliver(by *Consumer, pieces []Piece) {
	w := c.w
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range pieces {
		for i, id := range ids(p) {
			m := w.messages[id]
			why := w.obstacle(m, c)
			w.expect(why == "", why, m)
			if held := w.heldBy(c); by.Receiver != nil && len(held) > 0 {
				w.expect(!w.isolated(m) && !slices.ContainsFunc(held, w.isolated), "not alone", m)
			}
			w.expect(p.Redelivered || !m.seen, "no redelivered flag", m)
			w.expect(m.deadline == 0 || m.deadline >= w.clock.now(), "expired", m)
			for _, o := range w.messages[:id] {
				o.passed = o.passed || o.gone && o.key == m.key && m.key != ""
			}
			if m.offset, m.seen, m.gone, m.unowned = p.First+uint64(i), true, by.NoAck, c.c == nil; !m.gone {
				m.holder = c
			}
		}
	}
}

func (w *groupWorld) discarded(l *DeadLetterBatch) {
	w.edit(func() {
		for _, r := range l.Records {
			m := w.messages[ids(Piece{Records: r.Record, Tail: r.Tail, Count: 1})[0]]
			due := l.Reason == deadletter.MaxLen && w.opts.Settings.limited() || m.deadline != 0 && m.deadline <= w.clock.now()
			w.expect(m.holder == nil && (m.gone || due), "discarded", m)
			m.gone = true
		}
	})
	l.Done()
}

func (w *groupWorld) heldBy(c *groupClient) (list []*groupMessage) {
	for _, m := range w.messages {
		if m.holder == c {
			list = append(list, m)
		}
	}
	return list
}

// expectServed requires that no message is left for c.
func (w *groupWorld) expectServed(c *groupClient) {
	for _, m := range w.messages {
		w.expect(w.obstacle(m, c) != "", "not delivered", m)
	}
}

func (w *groupWorld) check(t *rapid.T) {
	w.flush()
	w.q.call(w.q.isolation.review)
	w.flush()
	got, _ := w.q.Status()
	w.mu.Lock()
	defer w.mu.Unlock()
	want := Status{Consumers: got.Consumers, Resident: got.Resident}
	for _, m := range w.messages {
		switch {
		case m.gone:
		case m.holder != nil:
			want.Unacked++
		case m.due > w.clock.now():
			want.Delayed++
		default:
			want.Ready++
		}
	}
	for _, c := range w.clients {
		if c.consuming && c.c.Activity() != Waiting && len(w.heldBy(c)) < c.c.Prefetch && !w.restrained(c) {
			w.expectServed(c)
		}
	}
	if len(w.wrong) > 0 || got != want {
		t.Fatalf("%q\nstatus %+v, want %+v", w.wrong, got, want)
	}
}

func (w *groupWorld) publish(t *rapid.T) {
	size := pick(t, "size", 8, 9000, 8, 33_000)
	for range pick(t, "blocks", 1, 3, 12) {
		p := &Publication{}
		for range min(pick(t, "count", 1, 4, 2), 40_000/size) {
			m := &groupMessage{id: uint64(len(w.messages)), key: pick(t, "key", w.keys...),
				priority: pick(t, "priority", 0, w.opts.MaxPriority), deadline: pick(t, "deadline", 0, 0, 0, w.clock.now()+45)}
			r := rec(m.id, size, w.opts.Durable)
			r.RoutingKey, r.Priority, r.Deadline = []byte(m.key), m.priority, m.deadline
			p.Block.Append(r)
			w.edit(func() { w.messages = append(w.messages, m) })
		}
		w.q.Publish(p)
	}
}

func (w *groupWorld) consume(t *rapid.T) {
	c := &groupClient{w: w, sink: sink{room: -1}, consuming: true}
	c.c = &Consumer{Receiver: c, Tracked: true, Prefetch: pick(t, "prefetch", 1, 2, 9), NoAck: rapid.IntRange(0, 9).Draw(t, "no ack") == 7}
	w.clients = append(w.clients, c)
	if err := w.q.Consume(c.c); err != nil {
		t.Fatal(err)
	}
	if c.c.NoAck { // it would leave nothing for later steps
		w.check(t)
		w.q.Cancel(c.c)
		c.consuming = false
	}
}

// answer settles messages that c holds.
func (w *groupWorld) answer(c *groupClient, how Outcome, list ...*groupMessage) {
	s := &Settlement{Consumer: c.c, Outcome: how}
	w.edit(func() {
		for _, m := range list {
			s.Ranges = appendRange(s.Ranges, Range{m.offset, m.offset})
			m.holder, m.gone, m.passed, m.seen = nil, how == Ack || how == Drop, false, how != Return
			if w.opts.Settings.Retry.delays(how) {
				m.due = w.clock.now() + groupRetry
			}
		}
		if w.opts.Settings.DeliveryLimit != None && how.Requeues() && how.byClient() {
			w.count(how, list)
		}
		w.expire()
	})
	w.q.Settle(s)
}

// expire removes the messages that are due. Their dead letters may follow later deliveries.
func (w *groupWorld) expire() {
	for _, m := range w.messages {
		m.gone = m.gone || m.holder == nil && m.deadline != 0 && m.deadline < w.clock.now()
	}
}

// anyHeld returns an unacknowledged message, or nil.
func (w *groupWorld) anyHeld(t *rapid.T) *groupMessage {
	var held []*groupMessage
	w.edit(func() {
		held = slices.DeleteFunc(slices.Clone(w.messages), func(m *groupMessage) bool { return m.holder == nil })
	})
	if len(held) == 0 {
		return nil
	}
	return held[rapid.IntRange(0, len(held)-1).Draw(t, "message")]
}

func (w *groupWorld) settle(t *rapid.T) {
	if m := w.anyHeld(t); m != nil {
		w.answer(m.holder, pick(t, "outcome", Ack, Requeue, Ack, Release, Drop, Return), m)
	}
}

func (w *groupWorld) cancel(t *rapid.T) {
	c := w.clients[rapid.IntRange(0, len(w.clients)-1).Draw(t, "client")]
	if c.consuming {
		c.consuming = false
		w.q.Cancel(c.c)
	}
	if w.check(t); pick(t, "dies", true, false) {
		w.answer(c, pick(t, "outcome", Abandon, Cut), w.heldBy(c)...)
	}
}

// die replaces a client that holds messages with a new consumer, which finds them ready.
func (w *groupWorld) die(t *rapid.T) {
	m := w.anyHeld(t)
	if m == nil {
		return
	}
	c := m.holder
	if c.consuming {
		c.consuming = false
		w.q.Cancel(c.c)
	}
	w.check(t)
	w.answer(c, Abandon, w.heldBy(c)...)
	for range 2 {
		w.check(t)
		w.wait(t)
	}
	w.consume(t)
}

func (w *groupWorld) get(t *rapid.T) {
	var end func()
	if w.raft != nil {
		end = keepCommitting(w.raft)
	} else {
		end = keepCommitting(w.classic)
	}
	defer end()
	by := &Consumer{NoAck: pick(t, "no ack", false, true)}
	if p, _, ok, _ := w.q.Get(by.NoAck); ok {
		w.clients[0].Deliver(by, []Piece{p})
	} else {
		w.edit(func() { w.expectServed(w.clients[0]) })
	}
}

func (w *groupWorld) wait(*rapid.T) {
	w.q.call(func() { w.edit(func() { w.clock.Add(20); w.expire() }) })
}

// operate purges the queue or changes its policy.
func (w *groupWorld) operate(t *rapid.T) {
	set := w.opts.Settings
	switch n := pick[int32](t, "in flight", 1, 2, 0, -1); {
	case n < 0:
		_, _ = w.q.purgeThen(func(error) {}) // check finds a failure
		w.edit(func() {
			for _, m := range w.messages {
				m.gone = m.holder == nil
			}
		})
		return
	case n == 0:
		set.Groups = nil
	case set.Groups != nil && set.Groups.MaxInFlight == n:
		return
	default:
		set.Groups = byRoutingKey(n).Groups
	}
	set.LeastBusy = !set.LeastBusy
	w.edit(func() {
		w.opts.Settings = set
		for _, m := range w.messages {
			m.unowned = true
		}
	})
	w.q.Configure(set)
}

// crash loses an acknowledgement, and then the engine. Clients outlive only a replicated one.
func (w *groupWorld) crash(t *rapid.T) {
	if !w.opts.Durable {
		return
	}
	w.q.FlushGone()
	w.flush()
	acked := w.anyHeld(t)
	if acked != nil {
		w.answer(acked.holder, Ack, acked)
		settled(w.q)
		if g := w.opts.Settings.Groups; g != nil && g.MaxInFlight == 1 {
			w.edit(func() { w.expect(!acked.passed, "comes back after its successor", acked) })
		}
	}
	o := w.opts
	if w.raft != nil {
		w.raft = w.raft.end(0)
		w.q.StepDown()
		o.Log, o.Recovered = w.raft, w.raft.recovered(false)
	} else {
		w.q.Stop()
		old := w.classic
		w.classic = newScriptLog()
		w.classic.blocks, w.classic.gone, w.classic.states, w.classic.mark = old.blocks, old.gone, old.states, old.mark
		o.Log, o.Recovered = w.classic, w.classic.recovered(false)
	}
	if acked != nil {
		acked.gone = false
	}
	w.resume(t, o, w.raft != nil)
}

// restart stops a classic queue gracefully.
func (w *groupWorld) restart(t *rapid.T) {
	if w.raft != nil || !w.opts.Durable {
		return
	}
	w.q.Stop()
	w.classic.claim(1 << 30)
	w.classic.finish()
	o := w.opts
	o.Log, o.Recovered = w.classic, w.classic.recovered(true)
	w.resume(t, o, false)
}

func (w *groupWorld) move(t *rapid.T) {
	if w.raft != nil {
		return
	}
	d, o := w.q.StartHandoff(), w.opts
	var err error
	if o.Incoming, w.classic, err = carry(d, o.Durable); err != nil {
		t.Fatal(err)
	}
	d.Complete()
	o.Log = w.classic
	w.resume(t, o, true)
}

// resume starts the next engine. If clients survive, most of them claim their deliveries.
func (w *groupWorld) resume(t *rapid.T, o Options, survive bool) {
	held := map[*groupClient][]Range{}
	for _, c := range w.clients {
		stays := survive && pick(t, "stays", true, true, false)
		c.consuming = c.consuming && stays
		for _, m := range w.heldBy(c) {
			if m.unowned = !c.consuming; stays {
				held[c] = append(held[c], Range{m.offset, m.offset})
			} else {
				m.holder = nil
			}
		}
		slices.SortFunc(held[c], byFirst)
	}
	for _, m := range w.messages { // a group can have several holders from before it was one
		m.unowned = m.unowned || slices.ContainsFunc(w.messages, func(o *groupMessage) bool {
			return o.key == m.key && o.holder != nil && o.holder != m.holder
		})
	}
	w.expire()
	w.q = New(o)
	for _, c := range w.clients {
		var void []Range
		var err error
		if c.consuming {
			c.c = &Consumer{Receiver: c, Tracked: true, Prefetch: c.c.Prefetch, Returning: true, Held: held[c]}
			err = w.q.Consume(c.c)
			void = c.c.Void
		} else {
			c.c = nil
			void, _, err = w.q.Claim(held[c])
		}
		if err != nil || len(void) > 0 {
			t.Fatalf("claim of %v: %v are void, error %v", held[c], void, err)
		}
	}
	w.q.Begin()
}
