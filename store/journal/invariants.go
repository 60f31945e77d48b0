package journal

import (
	"errors"
	"slices"

	"github.com/brokerd/brokerd/internal/invariant"
)

// checkedPerRound is the average number of logs and entries that checkInvariants visits in a round.
// It skips rounds of a larger journal, so that tests do not take quadratic time.
const checkedPerRound = 128

// checkInvariants panics if the files and the logs are inconsistent. The writer calls it after Open
// and between rounds if invariant.Checking is set.
func (w *writer) checkInvariants() {
	if w.uncheckedRounds--; w.uncheckedRounds >= 0 || w.failed != nil { // a failure may interrupt a roll
		return
	}
	assert(len(w.buf) == 0, "a round leaves nothing unwritten")
	assert(fileHead < w.pos && w.pos <= w.files[len(w.files)-1].size, "pos is within the last file")
	assert(w.witness.Write < w.write, "the witness names only finished writes")
	for i, f := range w.files {
		assert(i == 0 || w.files[i-1].number < f.number && w.files[i-1].ordinal < f.ordinal, "files are in order of use")
		assert(!slices.Contains(w.free, f), "a file in use is not free")
	}
	size := 0
	for _, l := range w.j.all() {
		size += 1 + l.check(w)
	}
	w.uncheckedRounds = size / checkedPerRound
}

// check returns the number of entries.
func (l *Log) check(w *writer) int {
	l.mu.RLock()
	defer l.mu.RUnlock()
	var bytes, cachedBytes int64
	files, end := w.files, int64(fileHead) // of the entry before, in files[0]
	for _, p := range l.places {
		for len(files) > 0 && files[0] != p.file {
			files, end = files[1:], fileHead
		}
		// Files are freed by the first entry of each log, so no other may be older.
		assert(len(files) > 0 && end <= int64(p.at), "entries follow each other in the files in use")
		end = int64(p.at) + int64(p.size)
		assert(end <= p.file.size && (len(files) > 1 || end <= w.pos), "a visible entry is written")
		bytes += int64(p.size)
	}
	assert(bytes == l.bytes, "bytes is the sum of the entries")
	assert(len(l.cached) <= len(l.places), "only stored entries are cached")
	for i := range l.cached {
		assert(l.cached[i].Index == l.last()-uint64(len(l.cached)-1-i), "the cache has the last indexes without a gap")
		cachedBytes += footprint(&l.cached[i])
	}
	assert(cachedBytes == l.cachedBytes && cachedBytes <= l.j.opt.Cache, "cachedBytes is the sum of the cache, and within its limit")
	return len(l.places)
}

func assert(holds bool, rule string) {
	if !holds {
		invariant.Broken("the journal breaks an invariant", errors.New(rule))
	}
}
