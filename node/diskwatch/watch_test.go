package diskwatch

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/internal/machine"
)

// disk is a directory under watch, on fake time. Its writes take what delay returns.
type disk struct {
	machine.Simulator
	dir   string
	began time.Time
	delay func(second int) time.Duration

	mu      sync.Mutex
	writer  Writer
	fault   error
	changes []string // of the verdict, with their times
}

func (d *disk) second() int { return int(time.Since(d.began) / time.Second) }
func (d *disk) AwaitDisk()  { time.Sleep(d.delay(d.second())) }

func (d *disk) set(w Writer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.writer = w
}

// watch returns the changes of the verdict while script runs.
func watch(t *testing.T, delay func(second int) time.Duration, script func(*disk)) (changes []string) {
	dir := t.TempDir()
	synctest.Test(t, func(*testing.T) {
		d := &disk{dir: dir, began: time.Now(), delay: delay}
		o := Options{Dirs: []string{dir, filepath.Join(dir, "not yet")}, Timeout: 8 * time.Second, Machine: machine.Machine{Simulator: d}}
		o.Writers = func() []Writer {
			d.mu.Lock()
			defer d.mu.Unlock()
			return []Writer{d.writer}
		}
		o.Report = func(err error) {
			if err != d.fault {
				what, _, _ := strings.Cut(strings.ReplaceAll(fmt.Sprint(err), dir, "DIR"), ":")
				d.fault, d.changes = err, append(d.changes, fmt.Sprint(d.second(), " ", what))
			}
		}
		stop := make(chan struct{})
		var running sync.WaitGroup
		running.Go(func() { Run(o, stop) })
		time.Sleep(tick / 2)
		script(d)
		close(stop)
		running.Wait()
		changes = d.changes
	})
	return changes
}

func want(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("verdicts %q, want %q", got, want)
	}
}

func quick(int) time.Duration { return time.Millisecond }

func lasting(d time.Duration) func(*disk) { return func(*disk) { time.Sleep(d) } }

// hangs makes the writes that begin at the given seconds take 10 s.
func hangs(at ...int) func(int) time.Duration {
	return func(second int) time.Duration {
		if slices.Contains(at, second) {
			return 10*time.Second + time.Millisecond
		}
		return time.Millisecond
	}
}

func TestSlowDiskIsNotHung(t *testing.T) {
	want(t, watch(t, func(int) time.Duration { return 7900 * time.Millisecond }, lasting(2*time.Minute)))
}

// TestRelapses requires that each relapse doubles the time to return, and that this is forgotten.
func TestRelapses(t *testing.T) {
	const hung = " the disk of DIR hangs"
	want(t, watch(t, hangs(3, 20, 40, 130), lasting(150*time.Second)),
		"11"+hung, "15 <nil>", "28"+hung, "34 <nil>", "48"+hung, "58 <nil>", "138"+hung, "142 <nil>")
}

// TestDiskAroundTheTimeout requires one verdict for a disk whose writes take 6 and 9 s by turns.
func TestDiskAroundTheTimeout(t *testing.T) {
	writes := 0
	delay := func(int) time.Duration {
		writes++
		return time.Duration(6+writes%2*3)*time.Second + time.Millisecond
	}
	want(t, watch(t, delay, lasting(5*time.Minute)), "9 the disk of DIR hangs")
}

func TestErrors(t *testing.T) {
	want(t, watch(t, quick, func(d *disk) {
		inTheWay := filepath.Join(d.dir, probeName)
		made := os.Mkdir(inTheWay, 0o700)
		time.Sleep(5 * time.Second)
		if err := errors.Join(made, os.Remove(inTheWay)); err != nil {
			t.Error(err)
		}
		time.Sleep(5 * time.Second)
	}), "1 the disk of DIR fails", "7 <nil>")
}

func TestWriters(t *testing.T) {
	want(t, watch(t, quick, func(d *disk) {
		for _, step := range []struct {
			Writer
			seconds time.Duration
		}{
			{Writer{Dir: "slow", Stalled: 7 * time.Second}, 5},
			{Writer{Dir: "paused", Stalled: time.Hour}, 1}, // as after SIGCONT
			{Writer{}, 4},
			{Writer{Dir: "journal", Stalled: 8 * time.Second}, 10},
			{Writer{}, 10},
			{Writer{Dir: "store", Broken: errors.New("broken")}, 100},
		} {
			d.set(step.Writer)
			time.Sleep(step.seconds * time.Second)
		}
	}), "12 the disk of journal hangs", "22 <nil>", "32 the disk of store fails")
}

// TestPauseDuringAWrite stops the watch from second 10 to 30. A write that was under way counts as
// hung only if it also outlasts the timeout afterwards.
func TestPauseDuringAWrite(t *testing.T) {
	for end, hung := range map[time.Duration]bool{34 * time.Second: false, 40 * time.Second: true} {
		synctest.Test(t, func(t *testing.T) {
			began, stop, blamed := time.Now(), make(chan struct{}), false
			time.AfterFunc(end, func() { close(stop) })
			Run(Options{
				Dirs: []string{t.TempDir()}, Timeout: 8 * time.Second,
				Writers: func() []Writer { return []Writer{{Stalled: time.Since(began) - 10*time.Second}} },
				Report: func(err error) {
					if blamed = blamed || err != nil; time.Since(began)/time.Second == 10 {
						time.Sleep(20 * time.Second)
					}
				},
			}, stop)
			if blamed != hung {
				t.Errorf("a write until %v: hung is %t, want %t", end, blamed, hung)
			}
		})
	}
}
