package journal_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/journal/disktest"
)

// growing returns the options of a journal whose files grow from first to full bytes.
func growing(d journal.Disk, first, full int64) journal.Options {
	return journal.Options{Disk: d, FileSize: full, Cache: 1 << 10, Logger: slog.New(slog.DiscardHandler),
		Sizes: func() (int64, int64) { return first, full }}
}

func openWithReserve(t *testing.T, o journal.Options) *journal.Journal {
	j, err := journal.Open(o)
	must(t, err)
	t.Cleanup(func() { must(t, j.Close()) })
	j.KeepReserve()
	return j
}

// fileSizes returns the sizes of the journal's files, once it has nothing more to do.
func fileSizes(d *disktest.Disk) (sizes []int64, sum int64) {
	synctest.Wait()
	names, _ := d.List()
	for _, name := range names {
		if strings.HasSuffix(name, ".journal") {
			d.Edit(name, func(b []byte) { sizes = append(sizes, int64(len(b))) })
			sum += sizes[len(sizes)-1]
		}
	}
	return sizes, sum
}

func TestFilesAndReserveGrowWithUse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const first, full = 4 << 10, 32 << 10
		var noSpace atomic.Bool
		d := disktest.New()
		d.FailCreate = func() error {
			if noSpace.Load() {
				return syscall.ENOSPC
			}
			return nil
		}
		j := openWithReserve(t, growing(d, first, full))
		l, next := j.Log(1), uint64(1)
		for ; l.Bytes() < 6*full; next++ {
			fill(t, l, next, 1)
			if sizes, sum := fileSizes(d); sum > 2*first+3*l.Bytes() {
				t.Fatalf("%d bytes of entries take the files %v", l.Bytes(), sizes)
			}
		}
		if sizes, _ := fileSizes(d); slices.Max(sizes) != full {
			t.Errorf("the files are %v, want them to reach %d bytes", sizes, full)
		}

		noSpace.Store(true)
		defer time.AfterFunc(time.Minute, j.StopWaiting).Stop()
		for began := time.Now(); time.Since(began) == 0; next++ { // until a write waits for the reserve
			fill(t, l, next, 1)
		}
		for had := l.Bytes(); l.Bytes() < had+full*9/10; next++ {
			fill(t, l, next, 1)
		}
	})
}

func TestShortLogReusesSmallFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := disktest.New()
		d := &countingDisk{Disk: disk}
		l := openWithReserve(t, growing(d, 4<<10, 256<<10)).Log(1)
		for next := uint64(1); next < 2000; next += 80 {
			fill(t, l, next, 80)
			l.Keep(next + 79)
			must(t, l.DeleteRange(1, next+78))
			time.Sleep(time.Minute) // on synctest's clock
		}
		if sizes, sum := fileSizes(disk); sum > 40<<10 || d.created.Load() > 12 {
			t.Errorf("%d files were created, and %v are left; want the same few small ones", d.created.Load(), sizes)
		}
	})
}

// The reserve is not filled with zeros, so a sync in it takes twice as long.
func TestFlowLeavesTheReserveAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := disktest.New()
		l := openWithReserve(t, growing(d, 8<<10, 8<<10)).Log(1)
		fill(t, l, 1, 1)
		synctest.Wait()
		reserve := func() (content []byte) {
			d.Edit("00000002.journal", func(b []byte) { content = bytes.Clone(b) })
			return content
		}
		before := reserve()
		for next := uint64(2); next < 400; next++ {
			fill(t, l, next, 1)
			l.Keep(next)
			must(t, l.DeleteRange(1, next-1))
			synctest.Wait()
		}
		if len(before) == 0 || !bytes.Equal(reserve(), before) {
			t.Error("the reserve was used on a disk with room")
		}
	})
}

func TestEntryLargerThanTheFiles(t *testing.T) {
	t.Parallel()
	d := disktest.New()
	j := openWithReserve(t, growing(d, 1<<10, 8<<10))
	want := model{first: 1, entries: []raft.Log{{Index: 1, Data: make([]byte, 200)}, {Index: 2, Data: make([]byte, 4000)}}}
	for i := range want.entries {
		must(t, j.Log(1).StoreLog(&want.entries[i]))
	}
	must(t, want.compare(openWithReserve(t, growing(d.Kill(), 1<<10, 8<<10)).Log(1)))
}

func TestSmallFileIsToldFromTruncatedOne(t *testing.T) {
	t.Parallel()
	d := disktest.New()
	j := openWithReserve(t, growing(d, 2<<10, 8<<10))
	fill(t, j.Log(1), 1, 2)
	must(t, j.Close())
	for size, damaged := range map[int]bool{2 << 10: false, 1 << 10: true} {
		disk, cut := d.Kill(), false
		disk.Truncate("00000001.journal", size)
		o := growing(disk, 2<<10, 8<<10)
		o.BeforeCut = func(string) error {
			cut = true
			return nil
		}
		must(t, filled(1, 2).compare(openWithReserve(t, o).Log(1)))
		if cut != damaged {
			t.Errorf("a file of %d bytes counts as damaged: %t, want %t", size, cut, damaged)
		}
	}
}

// Release 0.6 takes a shorter file, or any byte behind the id in its header, for damage.
func TestFilesKeepTheirFormUntilSizesAreGiven(t *testing.T) {
	t.Parallel()
	d := disktest.New()
	j := openWithReserve(t, growing(d, 0, 8<<10))
	fill(t, j.Log(1), 1, 60)
	must(t, j.Close())
	for id := 1; id <= 2; id++ {
		there := d.Edit(fmt.Sprintf("%08d.journal", id), func(b []byte) {
			if len(b) != 8<<10 || !bytes.Equal(b[24:512], make([]byte, 488)) {
				t.Errorf("file %d has %d bytes, and begins with %x", id, len(b), b[:40])
			}
		})
		if !there {
			t.Errorf("there is no file %d", id)
		}
	}
}
