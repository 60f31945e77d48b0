package store

import (
	"errors"
	"sync"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
)

// janitor works in the background on one goroutine: it deletes dropped queues, and keeps the disk
// bounded (thin.go, bodies.go, reclaim.go).
type janitor struct {
	mu    sync.Mutex
	tasks []task // guarded by mu

	uncounted []uncounted // only the janitor uses it, once it runs

	wake    chan struct{} // capacity 1
	stop    chan struct{} // ends the pager, too
	stopped chan struct{}
}

// task is a background deletion. After an error it is called again and resumes.
type task func() error

func (j *janitor) init() {
	j.wake, j.stop, j.stopped = make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
}

// start begins the janitor's work. void are keys to delete first.
func (j *janitor) start(s *Store, void [][]byte) {
	j.add(func() (err error) {
		void, err = s.deleteKeys(void)
		return err
	})
	j.add(s.sweepSpilled)
	go func() {
		defer close(j.stopped)
		j.run(s)
	}()
}

// end stops the janitor and waits for it; the committer must still run.
func (j *janitor) end() {
	close(j.stop)
	<-j.stopped
}

// add schedules t.
func (j *janitor) add(t task) {
	j.mu.Lock()
	j.tasks = append(j.tasks, t)
	j.mu.Unlock()
	tasks.Signal(j.wake)
}

func (j *janitor) run(s *Store) {
	tick := clock.NewTicker(s.opt.tick)
	defer tick.Stop()
	r, t := reclaim{s: s}, thinner{s: s}
	for {
		select {
		case <-j.stop:
			return
		case <-j.wake:
			s.reportTrouble(j.work())
		case <-tick.C():
			err := errors.Join(j.work(), t.step(), s.sweepBodies(), r.step())
			s.reportTrouble(err)
			if err == nil {
				s.clearTrouble()
			}
		}
	}
}

// work runs the tasks. A failed task, as on a full disk, moves to the end of the list, and the rest
// wait for the next tick.
func (j *janitor) work() error {
	for {
		j.mu.Lock()
		if len(j.tasks) == 0 {
			j.tasks = nil
			j.mu.Unlock()
			return nil
		}
		t := j.tasks[0]
		j.tasks = j.tasks[1:]
		j.mu.Unlock()
		if err := t(); err != nil {
			j.mu.Lock()
			j.tasks = append(j.tasks, t)
			j.mu.Unlock()
			return err
		}
	}
}
