package stream

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
)

func TestACopyIsAppendedOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(packed("p", 1, "a+b+c", "d"))
		pass(time.Minute)
		w.equal("skip", w.Skip(2), nil)
		w.put(plain("e"))
		w.call(Request{Op: OpTrim, From: at(1)})
		pass(time.Hour)
		saved := w.call(Request{Op: OpRead, From: fromFirst, Packed: true})
		head := Request{Op: OpAppendCopy, Name: "copy", Runs: saved.Runs[:1], Offset: 4}
		all := Request{Op: OpAppendCopy, Name: "copy", Runs: saved.Runs, Offset: saved.Offset, Offsets: []Named{{Name: "reader", Value: 2}}}
		stored := Request{Op: OpQueryOffset, Name: "reader"}

		to := newWorld(w.t)
		to.call(head)
		to.failover(0, 0)
		to.call(all)
		a := to.call(all)
		w.equal("an unused stream", to.all(), "1:b 2:c 3:d 6:e")
		w.equal("its times", []int64{a.Stats.FirstTime, a.Stats.LastTime}, []int64{saved.Stats.FirstTime, saved.Stats.LastTime})
		w.equal("its stored offset", to.call(stored).Offset, 2)

		to = newWorld(w.t)
		to.call(head)
		to.put(plain("new"))
		w.equal("the same offsets", to.call(all).Found, false)
		w.equal("a stream with a publisher", to.all(), "1:b 2:c 3:d 4:new 5:e")
		w.equal("its stored offset", to.call(stored).Found, false)
	})
}

func TestAShelfHasTheWritesInFlight(t *testing.T) {
	inWorld(t, func(w *world) {
		var shelf Caller
		w.opts.OnShelved = func(c Caller) { shelf = c }
		w.put(plain("a"))
		w.call(Request{Op: OpStoreOffset, Name: "reader", Lazy: true})
		w.hold()
		w.send(nil, plain("b"))
		w.Shelve()
		_, err := w.Status()
		w.equal("for clients", err, queue.ErrGone)

		listed := make(chan Response)
		go func() {
			a, _ := shelf.Call(Request{Op: OpList})
			listed <- a
		}()
		pass(0)
		w.log.finish(plenty, nil)
		a := <-listed
		w.equal("messages and stored offsets", []int{int(a.Stats.Next), len(a.Offsets)}, "[2 1]")

		w.StepDown()
		_, err = shelf.Call(Request{Op: OpStats})
		w.equal("after the epoch", err, queue.ErrUnavailable)
	})
}
