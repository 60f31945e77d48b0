package journal

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/test/kit/testchecks"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestInvariantsCanFail(t *testing.T) {
	t.Parallel()
	disk, err := Dir(t.TempDir(), 0)
	testmust.Succeed(t, err)
	j, err := Open(Options{Disk: disk, FileSize: 8 << 10})
	testmust.Succeed(t, err)
	defer func() { testmust.Succeed(t, j.Close()) }()
	l := j.Log(1)
	for index := range uint64(4) { // in two files
		testmust.Succeed(t, l.StoreLog(&raft.Log{Index: 1 + index, Data: make([]byte, 3000)}))
	}
	for rule, spoil := range map[string]func(*writer){
		"nothing unwritten":          func(w *writer) { w.buf = []byte{0} },
		"within the last file":       func(w *writer) { w.pos = 0 },
		"only finished writes":       func(w *writer) { w.witness.Write = w.write },
		"in order of use":            func(w *writer) { w.files = []*file{w.files[1], w.files[0]} },
		"is not free":                func(w *writer) { w.free = w.files[:1] },
		"in the files in use":        func(w *writer) { w.files = w.files[1:] },
		"entries follow each other":  func(*writer) { l.places[1] = l.places[0] },
		"a visible entry is written": func(w *writer) { w.pos-- },
		"the sum of the entries":     func(*writer) { l.places[0].size-- },
		"only stored entries":        func(*writer) { l.cached = append(l.cached, raft.Log{}) },
		"without a gap":              func(*writer) { l.cached[0].Index++ },
		"the sum of the cache":       func(*writer) { l.cached = l.cached[1:] },
	} {
		testmust.Succeed(t, j.call(func(w *writer) {
			spoiled, places, cached := *w, slices.Clone(l.places), slices.Clone(l.cached)
			spoil(&spoiled)
			testchecks.Breaks(t, rule, spoiled.checkInvariants)
			l.places, l.cached = places, cached
		}))
	}
}
