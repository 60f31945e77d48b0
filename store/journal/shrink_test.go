package journal_test

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/journal/disktest"
)

// The sleeps in this file are on synctest's clock.

// crampedJournal returns a journal of ten files on a disk that takes no other. Log 1 has a term, and
// keeps its entries from first to last.
func crampedJournal(t *testing.T, keep uint64) (d *disktest.Disk, j *journal.Journal, first, last uint64) {
	var full atomic.Bool
	d = disktest.New()
	d.FailCreate = func() error {
		if full.Load() {
			return syscall.ENOSPC
		}
		return nil
	}
	j = open(t, d)
	t.Cleanup(func() { must(t, j.Close()) })
	l := j.Log(1)
	must(t, l.SetUint64([]byte("CurrentTerm"), 7))
	for l.Span() < 9*j.FileSize() {
		last++
		fill(t, l, last, 1)
	}
	full.Store(true)
	first = last + 1 - keep
	l.Keep(first)
	must(t, l.DeleteRange(1, first-1))
	return d, j, first, last
}

func TestShrinkNeedsNoSpaceAndSurvivesPowerCuts(t *testing.T) {
	t.Parallel()
	for keep, files := range []int{1, 2} {
		t.Run(fmt.Sprint(keep, " entries"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, j, first, last := crampedJournal(t, uint64(keep))
				time.Sleep(3 * time.Second)
				var cuts []*disktest.Disk
				r := rand.New(rand.NewPCG(1, 2))
				d.OnChange(func() {
					cuts = append(cuts, d.Cut(r), d.Cut(r))
				})
				j.Shrink()
				d.OnChange(nil)
				if left, _ := d.List(); len(left) != files+1 {
					t.Errorf("Shrink has left %v, want %d files and the witness", left, files)
				}
				for i, cut := range append(cuts, d.Cut(r)) {
					j := open(t, cut)
					if term, _ := j.Log(1).GetUint64([]byte("CurrentTerm")); term != 7 || j.Loss() == journal.Lost {
						t.Errorf("power cut %d: term %d, loss %d", i, term, j.Loss())
					}
					for index := first; index <= last; index++ {
						must(t, j.Log(1).GetLog(index, new(raft.Log)))
					}
					fill(t, j.Log(1), last+1, 1)
					must(t, j.Close())
				}
			})
		})
	}
}

func TestIdleJournalFreesFilesWithoutWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, _, _, _ := crampedJournal(t, 1)
		time.Sleep(2 * time.Minute)
		if left, _ := d.List(); len(left) != 5 {
			t.Errorf("%v are left, want two files in use, two free ones and the witness", left)
		}
	})
}

func TestFullDiskReusesFilesThatNoLogNeeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, j, _, last := crampedJournal(t, 1)
		defer time.AfterFunc(time.Second, j.StopWaiting).Stop()
		fill(t, j.Log(1), last+1, 200)
	})
}
