package sorted

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestTreesKeepTheirContent(t *testing.T) {
	t.Parallel()
	random, names := testwait.Rand(t), testawkward.All()
	trees, models := []Tree[int]{{}}, []map[string]int{{}}
	for i := range 60 {
		from := max(i-random.IntN(2), 0)
		txn, model := trees[from].Txn(), maps.Clone(models[from])
		for range 100 {
			if k := names[random.IntN(len(names))] + names[random.IntN(10)]; random.IntN(60) < i {
				txn.Delete([]byte(k))
				delete(model, k)
			} else {
				model[k] = random.Int()
				txn.Insert([]byte(k), model[k])
			}
		}
		trees, models = append(trees, txn.Tree), append(models, model)
	}
	for i, model := range models {
		for _, prefix := range append(testawkward.New(random).Names(2), "", "a") {
			var want []int
			for _, k := range slices.Sorted(maps.Keys(model)) {
				if strings.HasPrefix(k, prefix) {
					want = append(want, model[k])
				}
			}
			if got := slices.Collect(Under(trees[i], []byte(prefix))); !slices.Equal(got, want) {
				t.Fatalf("tree %d under %q: %v, want %v", i, prefix, got, want)
			}
		}
	}
}
