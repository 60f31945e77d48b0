package store

import (
	"os"
	"testing"
)

func TestSmallCommitsAllocateNothing(t *testing.T) {
	t.Parallel()
	s, _ := openOnPlatter(t, t.TempDir())
	names, err := numbered(s.values, ".vlog")
	must(t, err)
	lengths := map[int]bool{} // up to the hole at the end
	for base := range uint64(100) {
		must(t, do(t, s, put(1, base, 1, 1, 1024)))
		must(t, withFile(names[0], func(b []byte) error { lengths[len(b)] = true; return nil }))
	}
	if len(lengths) != 1 {
		t.Errorf("the value log has grown: %v", lengths)
	}
}

// TestZerosSpareEntries prepares a log whose entries the activeLog was not told of.
func TestZerosSpareEntries(t *testing.T) {
	t.Parallel()
	s, _ := openOnPlatter(t, t.TempDir())
	l, err := openActiveLog(s.values, valueLogName)
	must(t, err)
	defer l.close()
	before, err := os.Stat(l.path(l.id))
	must(t, err)
	for i, size := range []int{300, 4000, 200 << 10, 300, 1 << 20} {
		op := put(1, uint64(i), 1, 1, size)
		must(t, do(t, s, op))
		must(t, l.fill(1024))
		if got, err := s.Load(1, op.Desc); err != nil || string(got) != content(op) {
			t.Fatalf("a block of %d bytes is overwritten: %v", size, err)
		}
	}
	must(t, l.fill(before.Size()))
	after, err := os.Stat(l.path(l.id))
	if must(t, err); after.Size() != before.Size() {
		t.Errorf("the file has %d bytes instead of %d", after.Size(), before.Size())
	}
}

// TestOnlyPreparedPagesAreTouched ends transactions at all distances from the end of a page.
func TestOnlyPreparedPagesAreTouched(t *testing.T) {
	t.Parallel()
	s, _ := openOnPlatter(t, t.TempDir())
	l, err := openActiveLog(s.values, valueLogName)
	must(t, err)
	defer l.close()
	for n := int64(smallWrite + 1); n < smallWrite+2*pageSize; n += 7 {
		l.guess = l.end
		if l.prepare(n); l.reach() > l.ready {
			t.Fatalf("%d bytes touch the file up to %d, and zeros end at %d", n, l.reach(), l.ready)
		}
	}
}
