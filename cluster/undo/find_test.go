package undo

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// lossNow returns a loss that happens now, and lets a millisecond pass.
func lossNow(n Name, reason string, messages uint64) *losses.Entry {
	defer pass(time.Millisecond)
	return &losses.Entry{Source: losses.Source{Place: n.Place(), Reason: reason}, Messages: messages, First: time.Now(), Last: time.Now()}
}

// offered returns the bodies that the selection for a loss has after a further purge.
func (w *world) offered(loss *losses.Entry, all ...*losses.Entry) (bodies []string) {
	w.t.Helper()
	found, err := w.NewFinder(all).Find(w.t.Context(), loss)
	testmust.Succeed(w.t, err)
	n := NameOfLoss(loss.Source)
	w.keep(n, "purged", "afterwards")
	found.Match = everything.Match
	testmust.Succeed(w.t, w.Preview(w.t.Context(), n, found.Selection, func(_ string, list []block.Record) ([]bool, error) {
		for _, r := range list {
			bodies = append(bodies, string(r.Body))
		}
		return nil, nil
	}))
	w.equal("the count", found.Messages, len(bodies))
	return bodies
}

func TestALossSelectsItsOwnMessages(t *testing.T) {
	inWorld(t, func(w *world) {
		n := w.declare("/", "between others")
		before := lossNow(n, "removed", 1)
		w.keep(n, "purged", "poison")
		loss := lossNow(n, "purged", 2)
		w.keep(n, "rejected", "unwanted")
		w.keep(n, "purged", "a b")
		after := lossNow(n, "removed", 1)
		w.keep(n, "purged", "poison")
		w.equal(n.Queue, w.offered(loss, before, loss, after), "[a b]")

		n = w.declare("/", "stored after the next loss")
		loss, after = lossNow(n, "purged", 2), lossNow(n, "removed", 1)
		w.keep(n, "purged", "a b poison")
		w.equal(n.Queue, w.offered(loss, loss, after), "[a b]")

		n = w.declare("/", "not kept")
		before = lossNow(n, "removed", 1)
		w.keep(n, "purged", "poison")
		loss, after = lossNow(n, "purged", 2), lossNow(n, "removed", 1)
		w.keep(n, "purged", "poison")
		w.equal(n.Queue, w.offered(loss, before, loss, after), "[]")

		n = w.declare("/", "the clock of the bin is behind")
		w.keep(n, "purged", "old")
		pass(time.Minute)
		w.keep(n, "purged", "a b")
		pass(time.Second)
		loss = lossNow(n, "purged", 2)
		w.equal(n.Queue, w.offered(loss, loss), "[a b]")

		n = w.declare("/", "dead letters")
		before = lossNow(n, "rejected", 1)
		w.keep(n, "rejected", "unwanted")
		loss = lossNow(n, "dead-letter-unroutable", 2)
		w.keep(n, "expired", "a")
		w.keep(n, "rejected", "b")
		w.equal(n.Queue, w.offered(loss, before, loss), "[a b]")
	})
}

func TestPausesDivideBursts(t *testing.T) {
	inWorld(t, func(w *world) {
		n, began := w.declare("/", "jobs"), time.Now()
		var found []Found
		sizes := func(since time.Time) (list []uint64) {
			var err error
			found, err = w.NewFinder(nil).Bursts(w.t.Context(), n, Selection{Reasons: Reasons, Since: since, Until: time.Now()})
			testmust.Succeed(w.t, err)
			for _, burst := range found {
				list = append(list, burst.Messages)
			}
			return list
		}
		w.keep(n, "rejected", "a")
		pass(3 * time.Second)
		w.equal("one burst", sizes(began), "[]")
		w.keep(n, "rejected", "b c")
		pass(time.Minute)
		w.keep(n, "rejected", "d")
		pass(3 * time.Second) // too short for what follows
		for range 10 {
			for _, reason := range []string{"rejected", "expired"} {
				w.keep(n, reason, "e")
				pass(1500 * time.Millisecond)
			}
		}
		pass(time.Second)
		late := time.Now()
		w.keep(n, "expired", "f g h")
		w.equal("a period that begins within a burst", sizes(late.Add(-5*time.Second)), "[3 2]")
		w.equal("the last three", sizes(began), "[3 21 2]")

		found[1].Match = everything.Match
		testmust.Succeed(w.t, w.Restore(w.t.Context(), n, found[1].Selection, confirmAll))
		w.equal("what a restore leaves", w.contents(n), "[a b c f g h]")
		w.equal("after it", sizes(began), "[3 2 1]")
	})
}

func TestUnlistedCountsNoListedLoss(t *testing.T) {
	inWorld(t, func(w *world) {
		n, began := w.declare("/", "pay"), time.Now()
		listed := lossNow(n, "purged", 2)
		unlisted := func() []*losses.Entry {
			return w.NewFinder([]*losses.Entry{listed}).Unlisted(w.t.Context(), anyName, began, time.Now())
		}
		pass(time.Minute)
		w.keep(n, "purged", "stored late")
		w.equal("entries", len(unlisted()), 0)
		w.keep(n, Deleted, "a b c")
		found := unlisted()
		w.equal("entries", len(found), 1)
		w.equal("messages", found[0].Messages, 3)
		w.equal("the offer", w.offered(found[0], listed, found[0]), "[a b c]")
	})
}
