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
	testmust.Succeed(w.t, w.Preview(w.t.Context(), n, found.Selection, func(list []block.Record) ([]bool, error) {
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
