package mqttstore

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// queueIDs describes the durable queues of a cluster. Other IDs below deletedQueue are deleted too.
type queueIDs map[string]uint64

var threeQueues = queueIDs{"a": 1, "b": 2, "c": 3}

// store leads a store whose queues take only what the test gives them by Engine.advance.
func (ids queueIDs) store(t *testing.T, l *recorder) *Engine {
	records := []*metav1.SnapshotRecord{{Kind: &metav1.SnapshotRecord_Vhost{Vhost: &metav1.VHost{Name: []byte("/")}}}}
	for name, id := range ids {
		q := &metav1.Queue{Id: id, Vhost: []byte("/"), Name: []byte(name), Type: meta.TypeClassic, Durable: true, Leader: "n"}
		records = append(records, &metav1.SnapshotRecord{Kind: &metav1.SnapshotRecord_Queue{Queue: q}})
	}
	delta := meta.Delta{LastID: deletedQueue}
	for _, r := range records {
		data, err := proto.Marshal(r)
		want(t, "encoding", err, nil)
		delta.Put = append(delta.Put, data)
	}
	state, err := delta.Apply(nil)
	want(t, "the state", err, nil)
	e := New(Options{VHost: "/", Log: l, States: l.states(), Deleted: state.Deleted,
		Budget:      &Budget{Limit: func() int64 { return 0 }},
		Spawn:       func(func()) bool { return false },
		State:       func() *meta.State { return state },
		AwaitsOlder: func() bool { return false }})
	t.Cleanup(e.Stop)
	return e
}

// waitingFor returns the bodies that wait for each of the queues.
func (e *Engine) waitingFor(ids ...uint64) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	bodies := make([]string, len(ids))
	for i, id := range ids {
		if l := e.relay.lines[id]; l != nil {
			for _, p := range l.batchParts {
				p.all(func(_ int, r *block.Record) bool {
					bodies[i] += string(r.Body)
					return true
				})
			}
		}
	}
	return fmt.Sprintf("%q", bodies)
}

// twoVersions returns the log of a store with the batches "xy" and "z" for threeQueues, and what a
// standby has got of it: both batches as they waited for b and c, and after a restart for a and c.
func twoVersions(t *testing.T) (*recorder, *Update) {
	l, all := new(recorder), []uint64{1, 2, 3}
	e := threeQueues.store(t, l)
	e.change(func() {
		l.Submit(e.accept([]Message{{record("x"), all}, {record("y"), all}}))
		l.Submit(e.accept([]Message{{record("z"), all}}))
	})
	u := new(Update)
	for _, served := range []uint64{1, 2} {
		e = threeQueues.store(t, l)
		e.advance(served, 2)
		list, _ := e.OpenFeed(nil).ReadWaiting(e.opts.State(), math.MaxUint64, func(int) bool { return true })
		u.Waiting = append(u.Waiting, list...)
	}
	want(t, "versions", len(u.Waiting), 4)
	return l, u
}

func TestPromotionRelaysEachBatchOnce(t *testing.T) {
	t.Parallel()
	_, u := twoVersions(t)
	l, copies := new(recorder), queueIDs{"a": 11, "b": 12, "c": 13}
	e := copies.store(t, l)
	e.Apply(u)
	e.do(op{Kind: opStats})
	for cut := len(u.Waiting); cut <= len(l.ops); cut++ { // the leader changes after any entry
		next := copies.store(t, &recorder{ops: l.ops[:cut:cut]})
		next.do(op{Kind: opStats})
		want(t, "waiting", next.waitingFor(11, 12, 13), `["xyz" "xyz" "xyz"]`)
		want(t, "parked", len(next.Parked()), 0)
	}
}

func TestHandBackAddsOnlyWhatIsMissing(t *testing.T) {
	t.Parallel()
	adopt := func(e *Engine, u *Update) string {
		for range 2 {
			for _, w := range u.Waiting {
				e.Adopt(&Update{Waiting: []Waiting{w}})
			}
		}
		return e.waitingFor(2, 3, 4)
	}
	l, u := twoVersions(t)
	want(t, "a store without them", adopt(threeQueues.store(t, new(recorder)), u), `["xyz" "xyz" ""]`)
	e := threeQueues.store(t, l)
	want(t, "a restarted store", adopt(e, u), `["xyz" "xyz" ""]`)
	e.advance(2, 2)
	want(t, "after b has taken them", adopt(e, u), `["" "xyz" ""]`)
	want(t, "after a was lost and declared again", adopt(queueIDs{"a": 4, "b": 2, "c": 3}.store(t, l), u), `["xyz" "xyz" "xyz"]`)
}

func TestCopyCountsOnlyWhatItsSourceLacks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // time stands still, so the batches stay parked
		l, u := twoVersions(t)
		lacks := func(source *Engine, versions []Waiting) uint64 {
			e := threeQueues.store(t, new(recorder))
			e.Apply(&Update{Waiting: versions})
			return e.CountBeyond(source.Common(e.BeginCopy()))
		}
		want(t, "a store without them", lacks(threeQueues.store(t, new(recorder)), u.Waiting), 3)
		want(t, "a restarted store", lacks(threeQueues.store(t, l), u.Waiting), 0)
		withoutA := queueIDs{"b": 2, "c": 3}.store(t, l)
		want(t, "a deleted queue for which they waited", lacks(withoutA, u.Waiting), 3)
		want(t, "a deleted queue that had taken them", lacks(withoutA, u.Waiting[:2]), 0)
	})
}
