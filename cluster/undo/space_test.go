package undo

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

func TestQuotaTakesTheLeastValuableFirst(t *testing.T) {
	inWorld(t, func(w *world) {
		n, other := w.declare("v", "q"), w.declare("other", "q")
		w.keep(other, Acknowledged, "x")
		w.keep(n, "purged", "p1 p2")
		w.keep(n, "expired", "e1 e2")
		w.keep(n, "rejected", "r1")
		w.keep(n, Acknowledged, "a1 a2")
		w.Watch()
		for _, want := range []string{"p1 p2 e1 e2 r1 a2", "p1 p2 e2 r1", "p1 p2 r1", "p2", ""} {
			before, left := w.contents(n), strings.Fields(want)
			write(w, &w.allowances, map[string]int64{"v": int64(len(left)) * messageSize})
			pass((quotaTicks - 1) * tick)
			w.equal("while the excess may pass", w.contents(n), before)
			pass(tick)
			w.equal("within the quota", w.contents(n), left)
			pass(tick)
		}
		w.equal("the other vhost", w.contents(other), "[x]")
		w.equal("gaps", w.lost(), "[q 7: the vhost reached its max-stored-bytes]")
		pass(time.Minute)
		w.equal("an empty bin stays while its queue exists", n.Age(w.opts.State()), time.Hour)
	})
}

func TestDiskTakesFromTheLargestVHost(t *testing.T) {
	inWorld(t, func(w *world) {
		large, small := w.declare("large", "q"), w.declare("small", "q")
		w.keep(small, "purged", "1 2 3")
		w.keep(large, "purged", "1 2 3 4 5 6 7 8 9")
		w.Watch()
		// The disk is tight below 3200 free bytes, full below 2400, and critical below 1500.
		for _, step := range []struct {
			room int64
			want string // the messages of both vhosts, and Short
		}{
			{4400, "9 3 false"},
			{4100, "6 3 false"},
			{2800, "2 2 false"},
			{2799, "2 2 true"},
			{999, "2 2 true"}, // erasing all would not end the alarm
			{1900, "2 2 true"},
			{1700, "1 1 true"},
			{1000, "0 0 true"},
		} {
			write(w, &w.disk, Disk{Free: step.room, Alarm: 1000, Floor: 1600})
			pass(2 * reclaimTicks * tick)
			w.equal(fmt.Sprint("with room for ", step.room), fmt.Sprint(len(w.contents(large)), len(w.contents(small)), w.Short()), step.want)
		}
	})
}

func TestTidyKeepsWhatCanBeRestored(t *testing.T) {
	inWorld(t, func(w *world) {
		filled, emptied, orphan := w.declare("v", "filled"), w.declare("v", "emptied"), w.declare("gone", "q")
		for _, n := range []Name{filled, emptied, orphan} {
			w.keep(n, "purged", "a")
			w.keep(n, "expired", "b")
			w.deleteQueue(n, 0)
		}
		w.equal("restore", w.Restore(w.t.Context(), emptied, everything, confirmAll), nil)
		w.propose(meta.DeleteVHost{Name: "gone"})
		write(w, &w.down, true)
		w.Watch()
		pass(tidyTicks * tick)
		w.equal("bins, while none is known to be empty", len(binsIn(w.opts.State(), anyName)), 4)
		write(w, &w.down, false)
		pass(tidyTicks * tick)
		w.equal("names", Names(w.opts.State()), []Name{filled})
		w.equal("messages", w.contents(filled), "[a b]")
		w.equal("erase", w.Erase(w.t.Context(), filled), nil)
		pass(tick)
		w.equal("watching without bins", w.watching.Load(), false)
	})
}

func TestGapsAreBounded(t *testing.T) {
	inWorld(t, func(w *world) {
		n := w.declare("v", "q")
		for i := range maxGaps + 1 {
			w.miss(n, 1, fmt.Sprint(i))
		}
		w.equal("gaps", len(w.Gaps()), maxGaps)
		w.gaps[0].Last = time.Now().Add(-gapAge - 1)
		w.equal("the oldest", w.lost()[0], "q 1: 2")
	})
}
