package journal

import (
	"cmp"
	"math/bits"
	"slices"
)

// A journal begins with a small file, and its files grow with what its logs keep. So the zeros that it
// writes and the space that it takes stay in proportion to its use. They get smaller again only on a
// full disk (reserve.go).

// growthShare divides the bytes in use, and gives the size of a new file.
const growthShare = 4

// sizes returns the bounds for the size of a new file.
func (o *Options) sizes() (first, largest int64) {
	if o.Sizes != nil {
		first, largest = o.Sizes()
	}
	if first == 0 {
		return o.FileSize, o.FileSize
	}
	return min(first, o.FileSize), min(max(floorPowerOfTwo(largest), first), o.FileSize)
}

// sizeFor returns the size of the smallest new file that takes n bytes, and at most FileSize.
func (o *Options) sizeFor(n int64) int64 {
	size, _ := o.sizes()
	for size < n {
		size *= 2
	}
	return min(size, o.FileSize)
}

func floorPowerOfTwo(n int64) int64 { return 1 << bits.Len64(uint64(n)) >> 1 }

// FileSize returns the most bytes by which the journal usually grows at a time.
func (j *Journal) FileSize() int64 {
	_, largest := j.opt.sizes()
	return largest
}

// resize sets the size of new files from the files in use, and that of the reserve.
func (w *writer) resize() {
	size, largest := w.j.opt.sizes()
	for _, f := range w.files {
		size = max(size, f.size)
	}
	size = max(size, floorPowerOfTwo(totalSize(w.files)/growthShare))
	w.newSize = min(max(size, w.newSize), largest)
	w.reserveSize = max(w.newSize, min(w.j.opt.sizeFor(w.j.owed.Load()), largest))
}

func totalSize(files []*file) (bytes int64) {
	for _, f := range files {
		bytes += f.size
	}
	return bytes
}

// addFree adds files to the free ones, and orders those by size. The small ones are thus reused or
// removed first, and the largest is left as the reserve. Among equals that is one which was created
// for it: it may not be filled, and its syncs would then take twice as long.
func (w *writer) addFree(files ...*file) {
	rank := func(f *file) int64 {
		if f.forReserve {
			return f.size + 1
		}
		return f.size
	}
	w.free = append(w.free, files...)
	slices.SortStableFunc(w.free, func(a, b *file) int { return cmp.Compare(rank(a), rank(b)) })
}

// roomFor returns the size that the next file needs to take a record of n bytes.
func (w *writer) roomFor(n int) int64 {
	checkpoint := recordLen(len(w.checkpoint(0, 0)))
	return min(int64(fileHead+checkpoint+n+endLen), w.j.opt.FileSize)
}
