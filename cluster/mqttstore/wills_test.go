package mqttstore

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// world is a cluster in which one node has the clients.
type world struct {
	mu          sync.Mutex
	away, ended bool
	stuck       bool // wills cannot be published
	published   []string
}

const clientsJoin = 17

var clientsRun = meta.Owner{Node: "a", Incarnation: 1}

func (w *world) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) Ended(run meta.Owner, listed uint64) (ended, known bool) {
	// A leader that is not told when the node joined takes it for removed.
	w.change(func() { ended = run == clientsRun && (w.ended || listed != clientsJoin) })
	return ended, true
}

func (w *world) Reachable(node string) bool { return node != clientsRun.Node || w.AllReachable() }

func (w *world) AllReachable() (ok bool) {
	w.change(func() { ok = !w.away })
	return ok
}

func (w *world) publish(_ context.Context, _ Author, data []byte) (ok bool) {
	w.change(func() {
		if ok = !w.stuck; ok {
			w.published = append(w.published, string(data))
		}
	})
	return ok
}

// after lets time pass in the bubble, and returns the wills that were published since the last call.
func (w *world) after(d time.Duration) (list []string) {
	time.Sleep(d)
	synctest.Wait()
	w.change(func() { list, w.published = slices.Sorted(slices.Values(w.published)), nil })
	return list
}

func (e *Engine) keep(client uint64, name string, delay time.Duration) Refusal {
	return e.do(op{Kind: opKeepWill, By: Author{client, 1}, Will: Will{Run: clientsRun, Listed: clientsJoin, Delay: delay, Data: []byte(name)}}).Refusal
}

// Each step has another leader.
func TestWillsOfLostNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, l := new(world), new(recorder)
		e := w.lead(t, l, nil)
		step := func(what string, d time.Duration, wills ...string) {
			t.Helper()
			want(t, what, w.after(d), wills)
			e.Stop()
			e = w.lead(t, l, nil)
		}
		succeed := func(client uint64, resumes bool) bool {
			return e.do(op{Kind: opSucceed, By: Author{client, 2}, Will: Will{Resumes: resumes}}).Pending
		}
		check := func(client uint64) Refusal { return e.do(op{Kind: opCheckWill, By: Author{client, 1}}).Refusal }
		for client, name := range []string{1: "plain", 2: "revoked", 3: "moved early", 4: "moved late"} {
			if name != "" {
				want(t, "kept and repeated", e.keep(uint64(client), name, 0)+e.keep(uint64(client), name, 0), "")
			}
		}
		for client, name := range map[uint64]string{5: "delayed", 6: "resumed", 7: "replaced", 8: "gone before"} {
			e.keep(client, name, time.Minute)
		}
		e.do(op{Kind: opRevokeWill, By: Author{2, 1}, IfOwned: true})
		want(t, "a takeover from a running node is pending", succeed(3, false), false)
		step("beside a running node", time.Hour)
		want(t, "for the node to publish", check(1)+check(3), "")

		e.do(op{Kind: opDelayWill, By: Author{8, 1}, Will: Will{Delay: 30 * time.Second}})
		w.change(func() { w.away = true })
		want(t, "a takeover from a silent node is pending", succeed(4, true), true)
		step("beside a silent node", time.Second, "moved early", "moved late")
		want(t, "checks after a takeover", []Refusal{check(1), check(4)}, []Refusal{"", ErrClaimed})

		w.change(func() { w.ended, w.stuck = true, true })
		step("by a leader that cannot publish", time.Second)
		w.change(func() { w.stuck = false })
		step("after the run", time.Second, "plain")
		want(t, "a late will", e.keep(9, "late", 0), ErrRunEnded)
		want(t, "a late retained will", e.do(op{Kind: opRetain, Topic: "t", Record: record("x"), By: Author{5, 1}, IfOwned: true}).Refusal, ErrClaimed)
		succeed(6, true)
		succeed(7, false)
		step("after a clean start", time.Second, "replaced")
		step("after a delay that the node began", 30*time.Second, "gone before")
		step("just before the delay ends", 26*time.Second)
		step("after the delay", 2*time.Second, "delayed")
		want(t, "states", len(l.states()), 0)
	})
}

// A node that is told of a takeover does not publish the will.
func TestTakenWillOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	for _, silentFirst := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w, l := &world{away: silentFirst, stuck: true}, new(recorder)
			e := w.lead(t, l, nil)
			check := op{Kind: opCheckWill, By: Author{1, 1}}
			e.keep(1, "moved", 0)
			e.do(op{Kind: opSucceed, By: Author{1, 2}})
			w.change(func() { w.away = true })
			w.after(time.Second)
			w.change(func() { w.away = false })
			want(t, "the first leader's answer to the node", e.do(check).Refusal, ErrClaimed)
			e.do(op{Kind: opRevokeWill, By: check.By, IfOwned: true})

			e.Stop()
			e = w.lead(t, l, nil)
			want(t, "the next leader's answer", e.do(check).Refusal, ErrClaimed)
			w.change(func() { w.stuck = false })
			want(t, "published", w.after(time.Second), []string{"moved"})
			want(t, "states", len(l.states()), 0)
		})
	}
}

func TestWillsAreBounded(t *testing.T) {
	t.Parallel()
	e, half := lead(t, new(recorder), nil), strings.Repeat("x", 2000)
	e.stats.Limit = 4000
	want(t, "two wills", []Refusal{e.keep(1, half, 0), e.keep(2, half, 0)}, []Refusal{"", ErrWillsFull})
	e.do(op{Kind: opRevokeWill, By: Author{1, 1}})
	want(t, "in the room of a revoked one", e.keep(2, half, 0), "")
}

func TestEarlierConnectionUndoesNoDeletion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, l := &world{away: true}, new(recorder)
		e := w.lead(t, l, nil)
		retain := func(topic string, by Author, record []byte) Refusal {
			return e.do(op{Kind: opRetain, Topic: topic, Record: record, By: by}).Refusal
		}
		earlier, later, x := Author{1, 1}, Author{1, 2}, record("x")
		retain("own", earlier, x)
		retain("own", later, nil)
		retain("missing", later, nil)
		retain("by an operator", later, x)
		retain("by an operator", Author{}, nil)
		retain("by another", later, x)
		retain("by another", Author{2, 1}, nil)
		e.Stop()
		e = w.lead(t, l, nil)
		w.after(time.Hour)
		for _, topic := range []string{"own", "missing", "by an operator", "by another"} {
			want(t, topic, retain(topic, earlier, x), ErrClaimed)
		}
		want(t, "other connections", retain("own", later, x)+retain("missing", Author{3, 1}, x), "")
		w.change(func() { w.away = false })
		w.after(quietSweeps * sweepPause)
		want(t, "states once all nodes are back", len(l.states()), 2)
	})
}
