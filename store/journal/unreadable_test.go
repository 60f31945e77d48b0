package journal_test

import (
	"errors"
	"log/slog"
	"slices"
	"syscall"
	"testing"

	"github.com/brokerd/brokerd/store/journal"
)

func TestReadErrorCutsNothing(t *testing.T) {
	t.Parallel()
	running, _ := written(t)
	killed := running.Kill()
	names, _ := killed.List()
	for _, name := range names {
		d := killed.Kill()
		d.FailReads(name, true)
		j, err := tryOpen(d)
		if err == nil {
			must(t, j.Close())
		}
		if !errors.Is(err, syscall.EIO) || errors.Is(err, journal.ErrDamaged) {
			t.Errorf("opening while %s cannot be read: %v", name, err)
		}
		d.FailReads(name, false)
		if last, loss := checkSalvage(t, name, d); last != lastWritten || loss != journal.Whole {
			t.Errorf("after a read error of %s, the last entry is %d, and the loss %d", name, last, loss)
		}
	}
}

func TestScrubGivesUpNoUnreadableEntry(t *testing.T) {
	t.Parallel()
	d, j := written(t)
	d.FailReads("", true)
	if damaged, err := j.Scrub(func(int) bool { return true }); damaged > 0 || err != nil {
		t.Errorf("%d damaged files, %v", damaged, err)
	}
	d.FailReads("", false)
	must(t, filled(200, lastWritten-199).compare(j.Log(1)))
}

func TestFileThatCannotBeKeptIsNotCut(t *testing.T) {
	t.Parallel()
	d, _ := written(t)
	d = d.Kill()
	spoil(d, 250)
	before, _ := d.List()
	_, err := journal.Open(journal.Options{Disk: d, FileSize: 8 << 10, Logger: slog.New(slog.DiscardHandler),
		BeforeCut: func(string) error { return syscall.ENOSPC }})
	if after, _ := d.List(); !errors.Is(err, syscall.ENOSPC) || !slices.Equal(before, after) {
		t.Errorf("%v; the files were %v, and are %v", err, before, after)
	}
}
