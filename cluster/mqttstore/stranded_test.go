package mqttstore

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/cluster/meta"
)

// dropAll tells a copy that its source has none of its batches.
func (e *Engine) dropAll(lost ...uint64) {
	e.Apply(&Update{Stale: slices.Sorted(slices.Values(e.Parked())), LostTargets: lost})
}

func TestBatchesStayOnlyForLostQueues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // time stands still, so the batches stay parked
		_, u := twoVersions(t)
		l := new(recorder)
		e := threeQueues.store(t, l)
		e.Apply(u)
		e.dropAll(3)
		e.dropAll(3)
		want(t, "parked", len(e.Parked()), 2)
		for cut := len(u.Waiting); cut <= len(l.ops); cut++ { // the leader changes after any entry
			next := threeQueues.store(t, &recorder{ops: l.ops[:cut:cut]})
			counts, err := next.CountStranded([]uint64{3})
			want(t, "counts", fmt.Sprint(counts, err), "map[3:3] <nil>")

			back, primary := new(Update), queueIDs{"a": 1, "b": 2, "c": 4}.store(t, new(recorder))
			_, _, err = next.OpenStranded([]uint64{3}).Read(back, math.MaxInt, false)
			want(t, "reading", err, nil)
			primary.Adopt(back)
			want(t, "after a hand-back", primary.waitingFor(1, 2, 4), `["" "" "xyz"]`)

			next.dropAll(3)
			next.do(op{Kind: opStats})
			want(t, "after a promotion", next.waitingFor(1, 2, 3), `["" "" "xyz"]`)
		}
		e.dropAll()
		want(t, "states after the release", len(l.states()), 0)
	})
}

func TestBatchIsNotStaleAheadOfItsQueuesDeletion(t *testing.T) {
	t.Parallel()
	l, _ := twoVersions(t)
	e := threeQueues.store(t, l)
	f := e.OpenFeed(nil)
	stale := func(told *meta.State) int {
		u := new(Update)
		f.ReadWaiting(told, math.MaxUint64, func(int) bool { return true })
		_, _, err := f.Read(u, math.MaxInt, false)
		want(t, "reading", err, nil)
		return len(u.Stale)
	}
	before, after := e.opts.State(), queueIDs{"a": 1, "b": 2}.store(t, new(recorder)).opts
	want(t, "stale at first", stale(before), 0)
	e.change(func() { e.opts.State, e.opts.Deleted = after.State, after.Deleted })
	want(t, "stale in the round of the deletion", stale(before), 0)
	want(t, "stale in the next", stale(after.State()), 2)
}
