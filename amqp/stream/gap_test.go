package stream

import (
	"fmt"
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
)

func TestGapHasNoMessages(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(plain("a"))
		w.put(plain("b"))
		w.call(Request{Op: OpStoreOffset, Name: "reader", Offset: 0})
		for range 2 {
			w.equal("error", w.Skip(50), nil)
		}
		w.equal("the last block", w.call(Request{Op: OpResolve, From: queue.Position{Kind: queue.AtLast}}).Offset, 1)
		w.put(plain("c"), plain("d"))
		w.failover(0, 0)

		copied := newWorld(w.t)
		copied.call(Request{Op: OpRestore, Runs: w.call(Request{Op: OpRead, From: at(0), Packed: true}).Runs})
		for _, s := range []*world{w, copied} {
			w.equal("all", s.all(), "0:a 1:b 102:c 103:d")
			w.equal("from within", s.consume(queue.Reading{From: at(7), Packed: true}, plenty).got(), "102:c 103:d")
			w.equal("count", s.Counters().Ready, 4)
		}
		w.equal("lag", w.Describe().Offsets[0].Lag, 3)
		for from, want := range map[queue.PeekFrom]string{{}: "[0 1 102] 103", {Order: queue.PeekBackward}: "[103 102 1] 0"} {
			list, next, err := w.Peek(from, 3)
			w.equal("error", err, nil)
			var offsets []uint64
			for _, m := range list {
				offsets = append(offsets, m.Offset)
			}
			w.equal("peek", fmt.Sprint(offsets, *next), want)
		}

		trimmed := w.call(Request{Op: OpTrim, From: at(9)})
		w.equal("trimmed, and missed", []uint64{trimmed.Offset, trimmed.Stats.Missed(0)}, "[2 1]")
		rest := w.call(Request{Op: OpRead, From: at(0), Packed: true}).Runs[0]
		w.equal("the rest of the gap", []uint64{rest.First, Span(rest.Records)}, "[9 43]")
	})
}

func TestOwedGapsPrecedeTheFirstMessage(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(plain("a"))
		w.Stream.opts.OwedGaps = func() []uint32 { return []uint32{4e9, 4e9} }
		w.Configure(Settings{})
		w.put(plain("b"))
		w.put(plain("c"))
		for _, stored := range []uint64{0, 7, 4e9, 5e9, 8e9} {
			w.call(Request{Op: OpStoreOffset, Name: "reader", Offset: stored})
			w.equal("lag", w.Describe().Offsets[0].Lag, 2)
			from := w.call(Request{Op: OpResolve, Name: "reader"}).Offset
			w.equal("resumed", w.consume(queue.Reading{From: at(from)}, plenty).got(), "8000000001:b 8000000002:c")
		}
	})
}
