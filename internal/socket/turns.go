package socket

import (
	"runtime"
	"sync/atomic"
	"time"
)

// pollEvery is how long readers handle what they have read before they let the network be polled.
// Go polls it when a processor has nothing to run, and otherwise every 10 ms only. Readers that
// always find something to read would have all others wait for that.
const pollEvery = 100 * time.Microsecond

// longRead is longer than it takes to copy what a read buffer holds.
const longRead = 50 * time.Microsecond

// rushing counts the readers of the process that always find something to read.
var rushing atomic.Int32

// Crowded reports whether readers that always have input may be occupying all processors.
func Crowded() bool { return int(rushing.Load()) >= runtime.GOMAXPROCS(0) }

// Turns tracks how long a reader has run without waiting for its socket. It belongs to the reader's
// goroutine. The zero value is ready for use.
type Turns struct {
	began   time.Duration // when the reader had something to handle, by its clock
	busy    time.Duration // since it waited, or had the network polled
	rested  bool          // since it began
	rushing bool          // counted
}

// Rest says that the reader has found nothing to read and is about to wait, or ends.
func (t *Turns) Rest() {
	t.rested = true
	if t.rushing {
		t.rushing = false
		rushing.Add(-1)
	}
}

// Begin says that the reader has been held up since Next, and begins to handle what it has only
// now.
func (t *Turns) Begin(now time.Duration) { t.began = now }

// took is for readers that cannot tell whether they wait: a read took so long.
func (t *Turns) took(reading time.Duration) {
	if reading > longRead {
		t.Rest()
	}
}

// Next says that the reader has something to handle again; now is by any clock that does not jump.
// It returns how long it was busy with what it had before, 0 if it has waited since. If all
// processors are busy with such readers, it lets the others that have something to read by now go
// first.
func (t *Turns) Next(now time.Duration) (took time.Duration) {
	took = now - t.began
	t.began = now
	if t.rested {
		t.rested, t.busy = false, 0
		return 0
	}
	if t.busy += took; t.busy < pollEvery {
		return took
	}
	t.busy = 0
	if !t.rushing {
		t.rushing = true
		rushing.Add(1)
	}
	if Crowded() {
		begin := time.Now()
		network.poll()
		t.began += time.Since(begin) // waiting is no work
	}
	return took
}
