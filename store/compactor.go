package store

import (
	"time"

	"github.com/brokerd/brokerd/internal/clock"
)

// compactor merges the tables that Badger makes of full memtables into the last level of the tree. Badger's own compactors would look for work 40
// times a second, which is a third to two thirds of an idle node's CPU time; the committer knows when there is some.
type compactor struct {
	wake    chan struct{} // has room for one
	stop    chan struct{}
	stopped chan struct{}
}

// flushPause is the time that Badger is given to make a table of a memtable. One that takes longer is found at the next look.
const flushPause = 50 * time.Millisecond

// start begins the work, which must go on as long as anything is written: writes stall when tables pile up.
func (c *compactor) start(s *Store) {
	c.wake, c.stop, c.stopped = make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(c.stopped)
		c.run(s)
	}()
}

// end stops the compactor and waits for it; nothing may be written any more.
func (c *compactor) end() {
	close(c.stop)
	<-c.stopped
}

// expect says that a table is being made.
func (c *compactor) expect() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *compactor) run(s *Store) {
	tick := clock.NewTicker(s.opt.look)
	defer tick.Stop()
	for {
		select {
		case <-c.stop:
			return
		case <-tick.C():
		case <-c.wake:
			select {
			case <-c.stop:
				return
			case <-time.After(flushPause):
			}
		}
		if s.db.Levels()[0].NumTables > 0 {
			_ = s.db.Flatten(1) // Badger has logged the error, and the tables stay for the next look
		}
	}
}
