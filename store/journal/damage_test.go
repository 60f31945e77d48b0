package journal_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/journal/disktest"
)

const lastWritten = 300

// written returns an open journal with the entries 200 to lastWritten, whose files were reused.
func written(t *testing.T) (*disktest.Disk, *journal.Journal) {
	d := disktest.New()
	j := open(t, d)
	t.Cleanup(func() { must(t, j.Close()) })
	l := j.Log(1)
	fill(t, l, 1, 210)
	l.Keep(200)
	must(t, l.DeleteRange(1, 199))
	fill(t, l, 211, lastWritten-210)
	return d, j
}

func reopen(t *testing.T, d journal.Disk, lastRun uint64) *journal.Journal {
	t.Helper()
	j, err := journal.Open(journal.Options{Disk: d, FileSize: 8 << 10, LastRun: lastRun, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	return j
}

// checkSalvage opens a damaged journal. It must be whole or report a loss, and work from then on.
func checkSalvage(t *testing.T, what string, d *disktest.Disk) (last uint64, loss journal.Loss) {
	t.Helper()
	j := reopen(t, d, 1)
	first, _ := j.Log(1).FirstIndex()
	last, _ = j.Log(1).LastIndex()
	if loss = j.Loss(); (first > 200 || last != lastWritten) && loss != journal.Lost {
		t.Fatalf("%s: entries %d to %d are left, and the loss is %d", what, first, last, loss)
	}
	fill(t, j.Log(1), last+1, 2)
	first = max(first, 1)
	for _, want := range []journal.Loss{loss, journal.Whole} {
		must(t, j.Close())
		j = reopen(t, d, j.Run())
		if err := filled(first, last+3-first).compare(j.Log(1)); err != nil || j.Loss() != want {
			t.Fatalf("%s, at a later start: %v; the loss is %d, want %d", what, err, j.Loss(), want)
		}
		must(t, j.ClearLoss())
	}
	must(t, j.Close())
	return last, loss
}

func TestDamageIsNeverSilent(t *testing.T) {
	t.Parallel()
	d, _ := written(t)
	d = d.Kill()
	names, _ := d.List()
	ends, harmless := map[uint64]bool{}, 0
	for _, name := range names {
		size := 0
		d.Kill().Edit(name, func(data []byte) { size = len(data) })
		for at := 0; at < size; at += 131 {
			for how, damage := range map[string]func(*disktest.Disk){
				"flipped":   func(d *disktest.Disk) { d.Edit(name, func(b []byte) { b[at] ^= 0x10 }) },
				"zeroed":    func(d *disktest.Disk) { d.Edit(name, func(b []byte) { clear(b[at:]) }) },
				"truncated": func(d *disktest.Disk) { d.Truncate(name, at) },
			} {
				broken := d.Kill()
				damage(broken)
				last, loss := checkSalvage(t, fmt.Sprint(name, " ", how, " at ", at), broken)
				if ends[last] = true; loss == journal.Whole {
					harmless++
				}
			}
		}
		gone := d.Kill()
		must(t, gone.Remove(name))
		checkSalvage(t, name+" removed", gone)
	}
	for last := uint64(200); last <= lastWritten; last++ {
		if !ends[last] {
			t.Errorf("damage right behind entry %d takes more than what follows", last)
		}
	}
	if harmless == 0 {
		t.Error("damage to unused space counts as a loss")
	}
}

// spoil flips a bit in an entry of written, and returns the name of its file.
func spoil(d *disktest.Disk, index uint64) (file string) {
	names, _ := d.List()
	for _, name := range names {
		d.Edit(name, func(b []byte) {
			if at := bytes.Index(b, bytes.Repeat([]byte{byte(index)}, 100)); at >= 0 {
				b[at] ^= 1
				file = name
			}
		})
	}
	return file
}

func TestPowerCutWithinSalvage(t *testing.T) {
	d, _ := written(t)
	d = d.Kill()
	spoil(d, 240)
	var cuts []*disktest.Disk
	r := rand.New(rand.NewPCG(1, 1))
	d.OnChange(func() { cuts = append(cuts, d.Cut(r)) })
	must(t, reopen(t, d, 1).Close())
	for i, cut := range cuts {
		if last, _ := checkSalvage(t, fmt.Sprint("power cut ", i), cut); last != 239 {
			t.Errorf("power cut %d leaves entries up to %d, want 239", i, last)
		}
	}
}

func TestWitnessSurvivesPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := written(t)
		time.Sleep(1100 * time.Millisecond) // on synctest's clock: the witness is synced after a second
		for seed := range uint64(8) {
			cut := d.Cut(rand.New(rand.NewPCG(seed, 0)))
			spoil(cut, lastWritten)
			if _, loss := checkSalvage(t, "the last write", cut); loss != journal.Lost {
				t.Errorf("the loss is %d, want Lost", loss)
			}
		}
	})
}

func TestOtherFilesAndCopies(t *testing.T) {
	d, j := written(t)
	must(t, j.Close())
	for _, name := range []string{".DS_Store", "._00000001.journal", "00000001.journal~", "1.journal"} {
		_, err := d.Create(name, []byte("stray"), 5)
		must(t, err)
	}
	earlier := d.Kill()
	must(t, earlier.Remove("synced/witness"))
	for name, c := range map[string]struct {
		disk    *disktest.Disk
		lastRun uint64
		want    journal.Loss
	}{
		"power cut after Close": {d.Cut(rand.New(rand.NewPCG(0, 0))), 1, journal.Whole},
		"an earlier release":    {earlier, 0, journal.Whole},
		"an older copy":         {d.Kill(), 2, journal.Lost},
		"all deleted":           {disktest.New(), 1, journal.Lost},
	} {
		j := reopen(t, c.disk, c.lastRun)
		if j.Loss() != c.want {
			t.Errorf("%s: the loss is %d, want %d", name, j.Loss(), c.want)
		}
		must(t, j.Close())
	}
}

// The damage is in a deleted entry, which only the next start would read.
func TestScrubReplacesFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, j := written(t)
		scrub := func(want int) {
			t.Helper()
			if n, err := j.Scrub(func(int) bool { return true }); n != want || err != nil {
				t.Fatalf("%d damaged files, %v; want %d", n, err, want)
			}
		}
		scrub(0)
		file := spoil(d, 199)
		scrub(1)
		scrub(0)
		if span := j.Log(1).Span(); span < 1<<20 {
			t.Errorf("a span of %d bytes does not make the owner move the log", span)
		}
		must(t, j.Log(1).Move(nil))
		time.Sleep(3 * time.Second) // on synctest's clock: the writer looks once a second
		if names, _ := d.List(); slices.Contains(names, file) {
			t.Errorf("%s is still there", file)
		}
		if _, loss := checkSalvage(t, "after the scrub", d.Kill()); loss != journal.Whole {
			t.Errorf("the loss is %d, want Whole", loss)
		}
	})
}
