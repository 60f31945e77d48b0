package meta

import (
	"slices"
	"testing"
)

func queuesAt(index uint64, n int) *Revision {
	return revisionOf(index, slices.Repeat([]Change{{After: &Queue{VHost: "/", Name: "q"}}}, n))
}

func indexesOf(list []*Revision) (indexes []uint64) {
	for _, r := range list {
		indexes = append(indexes, r.Index)
	}
	return indexes
}

func TestHistoryHasOnlyTheTopology(t *testing.T) {
	hidden := []Change{{After: &User{Name: "u"}}, {After: &Node{Name: "n"}}, {After: &Queue{Name: "amq.delayed.x", Type: TypeStore}}}
	if r := revisionOf(1, hidden); r != nil {
		t.Errorf("the history has %v", r.Changes)
	}
}

func TestHistoryEndsAtTheVisibleState(t *testing.T) {
	h := history{limit: defaultHistoryBytes}
	h.add([]*Revision{queuesAt(2, 1), queuesAt(4, 1), queuesAt(6, 1), queuesAt(8, 1)})
	for _, c := range []struct {
		after, applied uint64
		most           int
		want           []uint64
		through        uint64
	}{
		{after: 0, applied: 9, most: 9, want: []uint64{2, 4, 6, 8}, through: 9},
		{after: 2, applied: 7, most: 9, want: []uint64{4, 6}, through: 7},
		{after: 3, applied: 9, most: 2, want: []uint64{4, 6}, through: 6},
		{after: 8, applied: 9, most: 9, through: 9},
		{after: 8, applied: 5, most: 9, through: 8},
	} {
		list, through, ok := h.after(c.after, c.applied, c.most)
		if !ok || through != c.through || !slices.Equal(indexesOf(list), c.want) {
			t.Errorf("%+v: got %v through %d, %v", c, indexesOf(list), through, ok)
		}
	}
}

func TestHistoryIsBounded(t *testing.T) {
	each := queuesAt(1, 1).cost
	h := history{limit: 10 * each}
	h.add([]*Revision{queuesAt(1, 1000)})
	for index := uint64(2); index <= 100; index++ {
		if _, _, ok := h.after(0, index-1, 1); ok != (index <= 11) {
			t.Fatalf("before entry %d, the large change is known: %v", index, ok)
		}
		h.add([]*Revision{queuesAt(index, 1)})
	}
	if _, since, ok := h.after(89, 100, 1); ok || since != 90 || h.bytes != 10*each {
		t.Errorf("the history begins at %d with %d bytes, want 90 and %d", since, h.bytes, 10*each)
	}
	h.reset(200)
	if _, since, ok := h.after(199, 200, 1); ok || since != 200 {
		t.Errorf("after a snapshot, the history begins at %d", since)
	}
}
