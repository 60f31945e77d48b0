package journal_test

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/journal/disktest"
)

// filled is the model of a log that has what fill stores.
func filled(from, n uint64) *model {
	m := &model{first: from}
	for i := from; i < from+n; i++ {
		m.entries = append(m.entries, raft.Log{Index: i, Term: 1, Data: bytes.Repeat([]byte{byte(i)}, 100)})
	}
	return m
}

// churn has a log write some files, of which it needs none afterwards.
func churn(t *testing.T, l *journal.Log, round uint64) {
	fill(t, l, 1+round*200, 200)
	l.Keep(math.MaxUint64)
	must(t, l.DeleteRange(1, math.MaxUint64-1))
}

// TestMoveFreesFiles has a log stand still beside a busy one, and reads it all the while.
func TestMoveFreesFiles(t *testing.T) {
	d := disktest.New()
	j := open(t, d)
	still, want := j.Log(1), filled(1, 100) // of two or three files
	fill(t, still, 1, 100)
	done := make(chan struct{})
	var reading sync.WaitGroup
	reading.Go(func() {
		for {
			if err := want.compare(still); err != nil {
				t.Error(err)
				return
			}
			select {
			case <-done:
				return
			default:
			}
		}
	})
	for round := range uint64(30) {
		churn(t, j.Log(2), round)
		must(t, still.Move(nil))
	}
	close(done)
	reading.Wait()
	must(t, j.Close())
	if names, _ := d.List(); len(names) > 25 {
		t.Errorf("%d files are left", len(names))
	}
	j = open(t, d)
	must(t, want.compare(j.Log(1)))
	must(t, j.Close())
}

// TestMoveThatIsCutOff cuts the power at each write of a move. Later the log loses its beginning,
// and with it the first files.
func TestMoveThatIsCutOff(t *testing.T) {
	d := disktest.New()
	j := open(t, d)
	fill(t, j.Log(1), 1, 100)
	var cuts []*disktest.Disk
	r := rand.New(rand.NewPCG(1, 1))
	d.OnChange(func() {
		cuts = append(cuts, d.Cut(r))
	})
	must(t, j.Log(1).Move(nil))
	d.OnChange(nil)
	must(t, j.Close())
	if len(cuts) < 10 {
		t.Fatalf("the move was cut off %d times", len(cuts))
	}
	for i, cut := range append(cuts, d) {
		j := open(t, cut)
		l := j.Log(1)
		must(t, filled(1, 100).compare(l))
		l.Keep(90)
		must(t, l.DeleteRange(1, 89))
		churn(t, j.Log(2), 0)
		if i%2 == 1 {
			must(t, l.Move(nil))
			churn(t, j.Log(2), 1)
		}
		must(t, j.Close())
		j = open(t, cut)
		must(t, filled(90, 11).compare(j.Log(1)))
		must(t, j.Close())
	}
}

// TestMoveGivesUp: copies must not take the place of a log that has got more meanwhile.
func TestMoveGivesUp(t *testing.T) {
	d := disktest.New()
	j := open(t, d)
	l := j.Log(1)
	fill(t, l, 1, 100)
	stopped := make(chan struct{})
	close(stopped)
	if err := l.Move(stopped); !errors.Is(err, journal.ErrNotMoved) {
		t.Errorf("a move that is stopped: %v", err)
	}
	var once sync.Once
	l.Keep(11)
	d.OnChange(func() { // within the first write of the move; nobody waits for this deletion
		once.Do(func() {
			if err := l.DeleteRange(1, 10); err != nil {
				t.Error(err)
			}
		})
	})
	if err := l.Move(nil); !errors.Is(err, journal.ErrNotMoved) {
		t.Errorf("a move of a log that changes: %v", err)
	}
	fill(t, l, 101, 1)
	for range 2 {
		must(t, filled(11, 91).compare(j.Log(1)))
		must(t, j.Log(1).Move(nil))
		must(t, j.Close())
		j = open(t, d)
	}
	must(t, j.Close())
}
