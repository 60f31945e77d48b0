package undo

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestFilterLeavesTheOtherMessages(t *testing.T) {
	inWorld(t, func(w *world) {
		n := w.declare("v", "q")
		bin := w.keep(n, "purged", "a1 b1 b2 a2 b3 a3")
		onlyB := Selection{Reasons: Reasons, Match: func(r *block.Record) bool { return r.Body[0] == 'b' }}
		w.equal("restore", w.Restore(w.t.Context(), n, onlyB, confirmAll), nil)
		w.equal("left", w.contents(n), "[a1 a2 a3]")
		w.equal("restore", w.Restore(w.t.Context(), n, everything, confirmAll), nil)
		w.equal("bytes after all is restored", bin.stats().Bytes, 0)
		w.equal("entries", w.list(n), "[]")
	})
}

// keptMessage is a message of the model.
type keptMessage struct {
	id     int
	reason string
	stored time.Time
}

func (m keptMessage) String() string { return strconv.Itoa(m.id) }

func numberOf(r *block.Record) int {
	id, _ := strconv.Atoi(string(r.Body))
	return id
}

// TestModel compares the bins with a list. A restore offers exactly the selected messages, in order,
// and removes exactly those that the queue confirms.
func TestModel(t *testing.T) {
	inWorld(t, func(w *world) {
		r, total := testwait.Rand(t), 0
		names := testawkward.New(r).Names(12, testawkward.NotEmpty)
		for round, name := range names {
			n := w.declare(names[round%2], name)
			var model []keptMessage
			for range 6 {
				for range 1 + r.IntN(8) {
					total++
					m := keptMessage{total, Reasons[r.IntN(1+round%3)], time.Now()}
					w.keep(n, m.reason, m.String())
					model = append(model, m)
				}
				model = w.restoreSome(r, n, model)
				w.equal("left", w.contents(n), model)
				listed, want := map[string]uint64{}, map[string]uint64{}
				for _, e := range w.list(n) {
					listed[e.Reason] = e.Messages
				}
				for _, m := range model {
					want[m.reason]++
				}
				w.equal("listed", listed, want)
			}
			w.equal("restore", w.Restore(w.t.Context(), n, everything, confirmAll), nil)
		}
		w.equal("totals", fmt.Sprint(w.Totals()), fmt.Sprint(0, total, 0))
		w.equal("reported", w.reported, total)
	})
}

// restoreSome restores a random selection to a queue that may refuse messages, and returns the rest.
func (w *world) restoreSome(r *rand.Rand, n Name, model []keptMessage) []keptMessage {
	every, refuses := 1+r.IntN(2), r.IntN(3) == 0
	s := Selection{Reasons: Reasons[r.IntN(4)/3:], Match: func(m *block.Record) bool { return numberOf(m)%every == 0 }}
	for _, bound := range []*time.Time{&s.Since, &s.Until} {
		if r.IntN(3) == 0 {
			*bound = model[r.IntN(len(model))].stored
		}
	}
	want := slices.DeleteFunc(slices.Clone(model), func(m keptMessage) bool {
		late := !s.Until.IsZero() && m.stored.After(s.Until)
		return late || m.stored.Before(s.Since) || m.id%every != 0 || !slices.Contains(s.Reasons, m.reason)
	})
	var offered []int
	w.equal("restore", w.Restore(w.t.Context(), n, s, func(_ string, list []block.Record) (confirmed []bool, _ error) {
		for i := range list {
			id, taken := numberOf(&list[i]), !refuses || r.IntN(3) > 0
			offered, confirmed = append(offered, id), append(confirmed, taken)
			model = slices.DeleteFunc(model, func(m keptMessage) bool { return taken && m.id == id })
		}
		return confirmed, nil
	}), nil)
	w.equal("offered", offered, want)
	return model
}

// What a failing queue has confirmed is recorded, even if the bins are away for a while.
func TestInterruptedRestore(t *testing.T) {
	inWorld(t, func(w *world) {
		n, full := w.declare("v", "q"), errors.New("full")
		w.keep(n, "purged", "a b c")
		w.equal("restore", w.Restore(w.t.Context(), n, everything, func(string, []block.Record) ([]bool, error) {
			write(w, &w.down, true)
			time.AfterFunc(stepTime/2, func() { write(w, &w.down, false) })
			return []bool{true}, full
		}), full)
		w.equal("left", w.contents(n), "[b c]")
	})
}

func TestRestoreSkipsOnlyFinalDamage(t *testing.T) {
	inWorld(t, func(w *world) {
		n := w.declare("v", "q")
		bin := w.keep(n, "purged", "a b c d")
		bin.damage = &block.DamageError{First: 1, Next: 3, Repairable: true}
		w.equal("the restore fails", errors.Is(w.Restore(w.t.Context(), n, everything, confirmAll), records.ErrUnavailable), true)
		bin.damage.Everywhere = true
		w.equal("readable", w.contents(n), "[a d]")
		w.equal("gaps", w.lost(), "[q 2: they were damaged]")
	})
}

func TestOneRestoreAtATime(t *testing.T) {
	inWorld(t, func(w *world) {
		n, ctx := w.declare("v", "q"), w.t.Context()
		oldest := w.keep(n, "purged", "a")
		w.keep(n, "expired", "b")
		w.equal("a restore that loses its claim", w.Restore(ctx, n, everything, func(_ string, list []block.Record) ([]bool, error) {
			pass(2 * claimTime)
			w.equal("a second restore", w.Restore(ctx, n, everything, confirmAll), ErrBusy)
			write(w, &oldest.claim, 7) // by a node that dies at once
			return confirmAll("", list)
		}), ErrOvertaken)
		w.equal("left", w.contents(n), "[b]")
		for _, wait := range []time.Duration{claimTime, 0} {
			began := time.Now()
			w.equal("restore", w.Restore(ctx, n, everything, confirmAll), nil)
			w.equal("wait for the claim", time.Since(began), wait)
		}
	})
}

// A claim cannot be taken from bins that are away, or in one that is erased.
func TestClaimNamesWhyItFails(t *testing.T) {
	inWorld(t, func(w *world) {
		n := w.declare("v", "q")
		w.keep(n, "purged", "a")
		at := binsIn(w.opts.State(), n.is)[0].def
		write(w, &w.down, true)
		for _, want := range []error{records.ErrUnavailable, ErrOvertaken} {
			_, err := w.claim(w.t.Context(), at)
			w.equal("claim", err, want)
			w.equal("erase", w.Erase(w.t.Context(), n), nil)
		}
	})
}

func TestMessagesOfOneMomentInTwoBins(t *testing.T) {
	inWorld(t, func(w *world) {
		n := w.declare("v", "q")
		for _, reason := range []string{"purged", "expired"} {
			w.equal("storing", w.note(w.t.Context(), n, reason, time.Hour, []byte(reason)), nil)
		}
		w.equal("messages", w.contents(n), "[purged expired]")
	})
}
