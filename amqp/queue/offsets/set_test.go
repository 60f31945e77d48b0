package offsets_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
	_ "github.com/brokerd/brokerd/test/kit/testwait" // seeds rapid
)

// TestSet compares the set with a map.
func TestSet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var o offsets.Set
		model := map[uint64]bool{}
		offset := rapid.OneOf(rapid.Uint64Range(0, 2000), rapid.Uint64Range(1<<56, 1<<56+300))
		draw := func() queue.Range {
			first := offset.Draw(t, "first")
			return queue.Range{First: first, Last: first + rapid.Uint64Range(0, 700).Draw(t, "n")}
		}
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				r := draw()
				for i := r.First; i <= r.Last; i++ {
					if !model[i] {
						o.Add(queue.Range{First: i, Last: min(i+2, r.Last)})
						for j := i; j <= min(i+2, r.Last); j++ {
							model[j] = true
						}
					}
				}
			},
			"remove": func(t *rapid.T) {
				ranges := []queue.Range{draw(), draw()}
				var want, got []uint64
				for _, r := range ranges {
					for i := r.First; i <= r.Last; i++ {
						if model[i] {
							want = append(want, i)
							delete(model, i)
						}
					}
				}
				for _, r := range o.Remove(ranges) {
					for i := r.First; i <= r.Last; i++ {
						got = append(got, i)
					}
				}
				if !slices.Equal(got, want) {
					t.Fatalf("removed %v, want %v", got, want)
				}
			},
			"": func(t *rapid.T) {
				n := 0
				for _, r := range o.All() {
					for i := r.First; i <= r.Last; i++ {
						if !model[i] {
							t.Fatalf("%d is in the set", i)
						}
						n++
					}
				}
				if n != len(model) || o.Len() != n {
					t.Fatalf("%d offsets, counted %d, want %d", n, o.Len(), len(model))
				}
			},
		})
	})
}
