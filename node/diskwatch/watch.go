package diskwatch

import (
	"fmt"
	"time"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/machine"
)

// Options configure Run.
type Options struct {
	// Dirs are the directories to watch, parents first. They need not exist.
	Dirs []string
	// Timeout is how long a write may take before its disk counts as hung.
	Timeout time.Duration
	// Writers reports on the node's own writes, which may fail or hang in one file while the rest of
	// the disk works. It must not block.
	Writers func() []Writer
	// Report is called at least once a second with what is wrong, or nil. It must not block.
	Report func(error)
	// Wrote, if set, gets the longest write of each successful probe, and the number of the first
	// file system.
	Wrote   func(device uint64, took time.Duration)
	Machine machine.Machine
}

// Writer is the state of a part of the node that writes to a directory.
type Writer struct {
	Dir     string
	Stalled time.Duration // how long its current write has been waiting
	Broken  error         // why it has given up writing, or nil
}

// Times are counted in ticks, so that a pause of the process is not taken for one of the disk.
const (
	tick = time.Second
	// A disk must pass minProof probes in a row before it counts as working again. Each relapse
	// within forgiveTicks doubles that, up to maxProof, so that a node with a disk that is about as
	// slow as the timeout does not keep joining and leaving.
	minProof, maxProof = 2, 32
	forgiveTicks       = 60
)

// Run watches the disks until stop is closed. It returns when its last write has ended.
func Run(o Options, stop <-chan struct{}) {
	p := &prober{dirs: o.Dirs, machine: o.Machine, wrote: o.Wrote}
	ticker := clock.NewTicker(tick)
	defer ticker.Stop()
	var (
		v       verdict
		result  chan error    // nil unless a probe is under way
		waited  time.Duration // for that probe
		stalled bool          // a writer was beyond the timeout at the last tick
		ticks   []time.Time   // the latest, as many as fit the timeout
	)
	for {
		select {
		case <-stop:
			if result != nil {
				<-result
			}
			return
		case err := <-result:
			switch result = nil; {
			case err != nil:
				v.fail(failing(p.dir(), err))
			case waited > o.Timeout/2 || stalled:
				v.passed = 0
			default:
				v.pass()
			}
		case <-ticker.C():
			if result == nil {
				done := make(chan error, 1)
				result, waited = done, 0
				go func() { done <- p.run() }()
			} else if waited += tick; waited >= o.Timeout {
				v.fail(hanging(p.dir(), o.Timeout))
			}
			if ticks = append(ticks, time.Now()); len(ticks) > max(int(o.Timeout/tick), 1) {
				ticks = ticks[1:]
			}
			err := o.faultOfWriters(max(o.Timeout, time.Since(ticks[0])))
			if err != nil && stalled {
				v.fail(err)
			}
			stalled = err != nil
		}
		o.Report(v.fault)
	}
}

// faultOfWriters takes a write for hung after limit, which exceeds the timeout after a pause.
func (o *Options) faultOfWriters(limit time.Duration) error {
	for _, w := range o.Writers() {
		switch {
		case w.Broken != nil:
			return failing(w.Dir, w.Broken)
		case w.Stalled >= limit:
			return hanging(w.Dir, o.Timeout)
		}
	}
	return nil
}

func failing(dir string, err error) error { return fmt.Errorf("the disk of %s fails: %w", dir, err) }

func hanging(dir string, timeout time.Duration) error {
	return fmt.Errorf("the disk of %s hangs: a write has not finished within %v", dir, timeout)
}

// verdict is what is held against the disks.
type verdict struct {
	fault  error // the first of the current failure; nil while they work
	proof  int   // passes that end a fault
	passed int   // probes in a row
}

func (v *verdict) fail(err error) {
	if v.fault == nil {
		v.fault, v.proof = err, min(max(2*v.proof, minProof), maxProof)
	}
	v.passed = 0
}

func (v *verdict) pass() {
	if v.passed++; v.passed >= v.proof {
		v.fault = nil
	}
	if v.passed >= v.proof+forgiveTicks {
		v.proof = 0
	}
}
