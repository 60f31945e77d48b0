package records

import (
	"encoding/json"
	"math"
	"testing"
	"time"

	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

func TestFullBacklogDropsFromItsLargestStream(t *testing.T) {
	for _, batchLen := range []int{1, 7, 1000} {
		q := backlog{limit: 100, batchLen: batchLen, streamOf: func(tenant string) string { return tenant }}
		added := map[string]int{}
		add := func(tenant string, n int) {
			for range n {
				added[tenant]++
				if q.add(tenant, time.Now(), func(b *Batch) { b.Entries = append(b.Entries, 'x') }); q.bytes > q.limit {
					t.Fatalf("%d bytes wait", q.bytes)
				}
			}
		}
		for range 20 {
			add("greedy", 200)
			add("modest", 1)
			add("second", 50)
		}
		for q.holds(q.begun) {
			taken, _ := q.take(header{})
			for _, r := range taken {
				var h header
				if err := json.Unmarshal(r.Header, &h); err != nil || r.Stream == "modest" && h.Loss.Count > 0 {
					t.Errorf("batches of %d: %s has the header %s", batchLen, r.Stream, r.Header)
				}
				added[r.Stream] -= len(r.Entries) + int(h.Loss.Count)
			}
		}
		for tenant, n := range added {
			if n != 0 || q.bytes != 0 {
				t.Errorf("batches of %d: %d entries of %s are neither stored nor lost, and %d bytes wait", batchLen, n, tenant, q.bytes)
			}
		}
	}
}

func TestLevel(t *testing.T) {
	for want, sizes := range map[int64][]int64{math.MaxInt64: {90, 10}, 89: {500, 1, 10}, 45: {60, 10, 500}, 25: {30, 30, 30, 30}} {
		if got := Level(sizes, 100); got != want {
			t.Errorf("%v: got %d, want %d", sizes, got, want)
		}
	}
}
