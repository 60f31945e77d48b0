package journal

import (
	"errors"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/tasks"
)

// ErrNotMoved reports that Log.Move was abandoned and had no effect.
var ErrNotMoved = errors.New("the log has changed while it was moved, or is not needed any more")

// moveStep is roughly how many bytes Move copies in one write, which delays other logs.
const moveStep = 1 << 20

// Move rewrites all entries at the end of the journal, so that they no longer pin old files. It is
// meant for an idle log that cannot be truncated, and returns ErrNotMoved if the log changes or
// stop is closed. One final record switches to the copies, so a crash leaves the log complete in
// either place. Only one Move of a log may run at a time.
func (l *Log) Move(stop <-chan struct{}) error {
	l.mu.RLock()
	first, last, changes := l.first, l.last(), l.changes
	l.mu.RUnlock()
	if last == 0 {
		return nil
	}
	for index := first; index <= last; {
		if tasks.Closed(stop) {
			return ErrNotMoved
		}
		step := &job{kind: kindCopy, log: l, after: changes}
		for size := int64(0); index <= last && size < min(moveStep, l.j.opt.FileSize/4); index++ {
			e := new(raft.Log)
			if err := l.read(index, e); errors.Is(err, raft.ErrLogNotFound) {
				return ErrNotMoved
			} else if err != nil {
				return err
			}
			step.entries, size = append(step.entries, e), size+footprint(e)
		}
		if err := l.j.submit(step); err != nil {
			return err
		}
	}
	return l.j.submit(&job{kind: kindMoved, log: l, index: first, after: changes})
}

// copied notes where the copy of an entry is. l.mu is held.
func (l *Log) copied(index uint64, p place) {
	if l.copies == nil {
		l.copies = new(Log)
	}
	l.copies.append(index, p)
}

// moved replaces the entries with their copies from first on. Earlier copies belong to an abandoned
// Move. Recovery may find only the last copies, or none, if the others were deleted with their
// files. l.mu is held.
func (l *Log) moved(first uint64) {
	c := l.copies
	if c == nil {
		c = new(Log)
	}
	c.head(first)
	l.first, l.places, l.bytes, l.copies = c.first, c.places, c.bytes, nil
}
