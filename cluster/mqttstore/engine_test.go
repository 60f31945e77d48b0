package mqttstore

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// recorder is a log that commits at once, and can be recovered after any of its ops.
type recorder struct {
	block.Log
	mu  sync.Mutex
	ops []*block.Op
}

func (l *recorder) Submit(op *block.Op) {
	l.mu.Lock()
	if op.Kind != block.OpBarrier {
		l.ops = append(l.ops, op)
	}
	l.mu.Unlock()
	if op.Owner != nil && op.Owner.Claim(op) {
		op.Owner.Done(op, nil)
	}
}

func (l *recorder) states() (list []block.State) {
	all := map[uint64]block.State{}
	for _, entry := range l.ops {
		for _, op := range append([]*block.Op{entry}, entry.With...) {
			for _, d := range op.Remove {
				delete(all, d.Base)
			}
			if len(op.Records) > 0 {
				all[op.Desc.Base] = block.State{Desc: op.Desc, Value: op.Records}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list = append(list, all[name])
	}
	return list
}

func (l *recorder) State(_, name uint64) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, op := range slices.Backward(l.ops) {
		if op.Desc.Base == name {
			return string(op.Records)
		}
	}
	return ""
}

// deletedQueue is the ID of a queue that no longer exists.
const deletedQueue = 99

func lead(t *testing.T, l *recorder, targets map[uint64]*queue.Queue) *Engine {
	return new(world).lead(t, l, targets)
}

func (w *world) lead(t *testing.T, l *recorder, targets map[uint64]*queue.Queue) *Engine {
	e := New(Options{Nodes: w, PublishWill: w.publish, ID: 7, Log: l, States: l.states(), Logger: slog.New(slog.DiscardHandler),
		Budget:      &Budget{Limit: func() int64 { return 0 }},
		Spawn:       func(task func()) bool { go task(); return true },
		State:       func() *meta.State { return new(meta.State) },
		AwaitsOlder: func() bool { return false },
		Deleted:     func(id uint64) bool { return id == deletedQueue },
		Target: func(id uint64) *routing.Queue {
			if q := targets[id]; q != nil {
				return &routing.Queue{Def: &meta.Queue{ID: id}, Handle: q}
			}
			return nil
		}})
	t.Cleanup(e.Stop)
	return e
}

func (e *Engine) do(o op) result { return e.Serve([]op{o}).([]result)[0] }

func record(body string) []byte { return block.AppendRecord(nil, &block.Record{Body: []byte(body)}) }

func (e *Engine) topics(filter string) (list []string) {
	for p := (Page{}); ; {
		budget := 3 * stepCost
		p, _ = e.match(filter, p.Next, &budget)
		for _, m := range p.Messages {
			list = append(list, m.Topic)
		}
		if p.Next == "" {
			return slices.Sorted(slices.Values(list))
		}
	}
}

func want(t *testing.T, what string, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func TestMatchAgreesWithModel(t *testing.T) {
	t.Parallel()
	rng := testwait.Rand(t)
	awkward := testawkward.New(rng)
	// "a" is a prefix of "a!", which sorts before "a/".
	literals := append(awkward.Names(3, testawkward.UTF8, testawkward.Without("/+#\x00")), "", "a", "a!", "$x")
	restart := awkward.Restarts()
	name := func(more ...string) string {
		words, levels := append(more, literals...), make([]string, 1+rng.IntN(4))
		for i := range levels {
			levels[i] = words[rng.IntN(len(words))]
		}
		return strings.Join(levels, "/")
	}
	l, model := new(recorder), map[string]bool{}
	e := lead(t, l, nil)
	for step := range 2000 {
		if topic := name(); topic == "" || rng.IntN(2) == 0 {
			e.do(op{Kind: opRetain, Topic: topic})
			delete(model, topic)
		} else {
			e.do(op{Kind: opRetain, Topic: topic, Record: record("x")})
			model[topic] = true
		}
		if step%500 == 499 || (step < 200 && restart()) { // a restart replays all steps
			before := e.Stats()
			e = lead(t, l, nil)
			want(t, "stats of the next leader", e.Stats(), before)
		}
		if filter := name("+", "+", "+", "#"); filter == "" || wiremqtt.ValidFilter(filter) {
			want(t, filter, e.topics(filter), slices.DeleteFunc(slices.Sorted(maps.Keys(model)),
				func(topic string) bool { return filter != "" && !wiremqtt.Match(filter, topic) }))
		}
	}
}

func TestMatchSkipsOtherTopics(t *testing.T) {
	t.Parallel()
	e := lead(t, new(recorder), nil)
	for i := range 3000 {
		e.do(op{Kind: opRetain, Topic: fmt.Sprintf("site%d/device%d/state", i%3, i/3), Record: record("x")})
	}
	budget := 20 * stepCost
	p, _ := e.match("+/device500/#", "", &budget)
	want(t, "messages and rest after 20 steps", []any{len(p.Messages), p.Next}, []any{3, ""})
}

func TestLargeValueIsReplacedAtomically(t *testing.T) {
	t.Parallel()
	l, values := new(recorder), [][]byte{record(strings.Repeat("a", partLen)), record(strings.Repeat("b", 3*partLen))}
	e := lead(t, l, nil)
	for _, v := range values {
		e.do(op{Kind: opRetain, Topic: "t", Record: v})
	}
	for cut := 2; cut <= len(l.ops); cut++ {
		rest, value := &recorder{ops: slices.Clone(l.ops[:cut])}, values[cut/len(l.ops)]
		got := lead(t, rest, nil).do(op{Kind: opMatch, Topic: "t"}).Page.Messages[0].Record
		want(t, "intact", bytes.Equal(got, value), true)
		want(t, "stored parts", len(rest.states()), len(value)/partLen+1)
	}
}

func TestLimitExpiryAndSweep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := new(recorder)
		e, brief := lead(t, l, nil), record("x")
		block.SetDeadline(brief, time.Now().Add(5*time.Second).UnixMilli())
		e.stats.Limit = 2 * entryOverhead // too little for a tombstone
		retain := func(topic string) Refusal {
			return e.do(op{Kind: opRetain, Topic: topic, Record: brief, By: Author{1, 1}}).Refusal
		}
		want(t, "first, second, replaced", []Refusal{retain("a"), retain("b"), retain("a")}, []Refusal{"", ErrFull, ""})
		time.Sleep(5 * time.Second) // in the bubble's time
		want(t, "after the expiry", len(e.topics("#")), 0)
		want(t, "in the room of an expired one", retain("b"), "")
		e.do(op{Kind: opClaim, Write: Write{Session: deletedQueue, Owner: 1}})
		time.Sleep(sweepPause) // likewise
		synctest.Wait()
		want(t, "states", len(l.states()), 0)
		want(t, "a restore", e.do(op{Kind: opRetain, Topic: "r", Record: record(strings.Repeat("x", 1000))}).Refusal, "")
	})
}

func TestEarlierConnectionReplacesNoRetainedMessage(t *testing.T) {
	t.Parallel()
	l, now := new(recorder), time.Now()
	retain := func(client uint64, connected time.Duration, record []byte) Refusal {
		return lead(t, l, nil).do(op{Kind: opRetain, Topic: "t", Record: record, By: Author{client, uint64(now.Add(connected).UnixNano())}}).Refusal
	}
	x := record("x")
	want(t, "the same connection", retain(1, 0, x)+retain(1, 0, x), "")
	want(t, "an earlier one", retain(1, -time.Second, x), ErrClaimed)
	want(t, "its deletion", retain(1, -time.Second, nil), ErrClaimed)
	want(t, "another client", retain(2, -time.Hour, x), "")
	want(t, "after a wrong clock", retain(2, time.Hour, x)+retain(2, 0, x), "")
}

func TestClaimFencesEarlierOwner(t *testing.T) {
	t.Parallel()
	l := new(recorder)
	e, w := lead(t, l, nil), Write{Session: 1, Owner: 1, Number: 1, State: []byte("s")}
	e.do(op{Kind: opClaim, Write: w})
	e.do(op{Kind: opWrite, Write: w})
	want(t, "state", lead(t, l, nil).do(op{Kind: opClaim, Write: Write{Session: 1, Owner: 2}}).State, w.State)
	w.Number++
	want(t, "late write", lead(t, l, nil).do(op{Kind: opWrite, Write: w}).Refusal, ErrClaimed)
}

// Each leader dies before its deletions are committed, and some cannot reach one of the targets.
func TestRelayDeliversOnceAcrossLeaders(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		all := map[uint64]*queue.Queue{1: queue.New(queue.Options{ID: 1, Log: new(recorder)}), 2: queue.New(queue.Options{ID: 2, Log: new(recorder), Replicated: true})}
		all[2].Begin()
		l, w := new(recorder), Write{Session: 1, Owner: 1}
		for turn, lost := range []uint64{1, 2, 0, 0} {
			reachable := maps.Clone(all)
			delete(reachable, lost)
			e := lead(t, l, reachable)
			e.do(op{Kind: opClaim, Write: w})
			e.do(op{Kind: opWrite, Write: w}) // its answer was lost
			w.Number, w.Messages = w.Number+1, []Message{{record(fmt.Sprint("a", turn)), []uint64{1, deletedQueue}}, {record(fmt.Sprint("b", turn)), []uint64{1, 2}}}
			e.do(op{Kind: opWrite, Write: w})
			synctest.Wait()
			want(t, "nothing waits", e.Stats().Waiting == 0, lost == 0)
			e.Stop()
			l.ops = slices.DeleteFunc(l.ops, func(op *block.Op) bool { return op.Lazy })
		}
		for id, bodies := range map[uint64]string{1: "a0b0a1b1a2b2a3b3", 2: "b0b1b2b3"} {
			list, _, err := all[id].Peek(queue.PeekFrom{}, 100)
			var got []byte
			for _, m := range list {
				got = append(got, m.Record.Body...)
			}
			want(t, "queue", []any{string(got), err}, []any{bodies, nil})
			all[id].Stop()
		}
	})
}

func TestUnreachableQueueStopsOnlyItsPublishers(t *testing.T) {
	t.Parallel()
	e, w := lead(t, new(recorder), nil), Write{Session: 1, Owner: 1}
	e.do(op{Kind: opClaim, Write: w})
	write := func(size int, target uint64) Refusal {
		w.Number, w.Messages = w.Number+1, []Message{{record(strings.Repeat("x", size)), []uint64{target}}}
		return e.do(op{Kind: opWrite, Write: w}).Refusal
	}
	want(t, "refusals", []Refusal{write(maxLine, 1), write(1, 1), write(1, 2)}, []Refusal{"", ErrBusy, ""})
}

func TestManyStuckQueuesLeaveRoomForOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e, w, large := lead(t, new(recorder), nil), Write{Session: 1, Owner: 1}, record(strings.Repeat("x", 1<<20))
		e.do(op{Kind: opClaim, Write: w})
		write := func(target uint64) Refusal {
			defer synctest.Wait()
			w.Number, w.Messages = w.Number+1, []Message{{large, []uint64{target}}}
			return e.do(op{Kind: opWrite, Write: w}).Refusal
		}
		for i := range uint64(200) {
			_ = write(1 + i%20) // the later ones are refused
		}
		want(t, "stuck and other", []Refusal{write(1), write(21)}, []Refusal{ErrBusy, ""})
	})
}

// fullDisk is a log that refuses messages while full is set.
type fullDisk struct {
	block.Log
	full   atomic.Bool
	stored atomic.Uint32
}

func (d *fullDisk) Submit(op *block.Op) {
	switch {
	case op.Owner == nil || !op.Owner.Claim(op):
	case op.Kind == block.OpPut && d.full.Load():
		op.Owner.Done(op, syscall.ENOSPC)
	default:
		d.stored.Add(op.Desc.Count)
		op.Owner.Done(op, nil)
	}
}

// writesOnce is a queue that does not repeat a refused write, as those of older releases.
type writesOnce struct{ *queue.Queue }

func (q writesOnce) Publish(p *queue.Publication) {
	p.SenderRetains = false
	q.Queue.Publish(p)
}

func TestRelayKeepsWhatAQueueCannotWrite(t *testing.T) {
	t.Parallel()
	relayToFullDisk(t, 0, func(q *queue.Queue) queue.Handle { return q })
	relayToFullDisk(t, 9, func(q *queue.Queue) queue.Handle { return writesOnce{q} })
}

func relayToFullDisk(t *testing.T, resent int, handle func(*queue.Queue) queue.Handle) {
	synctest.Test(t, func(t *testing.T) {
		disk, l := new(fullDisk), new(recorder)
		disk.full.Store(true)
		targets := map[uint64]*queue.Queue{1: queue.New(queue.Options{ID: 1, Durable: true, Log: disk})}
		defer targets[1].Stop()
		e, persistent := lead(t, l, targets), record("x")
		e.opts.Target = func(id uint64) *routing.Queue {
			return &routing.Queue{Def: &meta.Queue{ID: id}, Handle: handle(targets[id])}
		}
		block.SetPersistent(persistent)
		w := Write{Session: 1, Owner: 1, Number: 1, Messages: []Message{{persistent, []uint64{1}}}}
		e.do(op{Kind: opClaim, Write: w})
		e.do(op{Kind: opWrite, Write: w})
		time.Sleep(time.Hour) // in the bubble's time
		want(t, "waiting, resent and in memory", []any{e.Stats().Waiting, e.Stats().Resent, targets[1].Counters().Ready}, []any{1, resent, resent + 1})
		e.Stop()
		disk.full.Store(false)
		e = lead(t, l, targets)
		time.Sleep(time.Minute) // likewise
		want(t, "waiting and stored", []any{e.Stats().Waiting, disk.stored.Load()}, []any{0, 1})
	})
}
