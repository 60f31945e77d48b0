package journal

import (
	"errors"

	"github.com/hashicorp/raft"
)

// ErrNotMoved says that Log.Move has given up, and the log is where it was.
var ErrNotMoved = errors.New("the log has changed while it was moved, or is not needed any more")

// moveStep is about how many bytes a move copies at a time, for which other logs wait.
const moveStep = 1 << 20

// Move writes all entries once more, so that the files before are not needed for them any more. It is for a log that stands still and cannot be cut,
// and gives up if that changes or stop is closed. The copies count from one last record on, so a crash leaves the log whole in one of the two places.
// Only one Move of a log may run at a time. Errors: ErrNotMoved, and those of GetLog and StoreLogs.
func (l *Log) Move(stop <-chan struct{}) error {
	l.mu.RLock()
	first, last, changes := l.first, l.last(), l.changes
	l.mu.RUnlock()
	if last == 0 {
		return nil
	}
	for index := first; index <= last; {
		select {
		case <-stop:
			return ErrNotMoved
		default:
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

// moved has the copies from first on be the entries. Those before are of a move that was given up. A start may find only the last ones, or none: the
// others were deleted since, with their files. l.mu is held.
func (l *Log) moved(first uint64) {
	c := l.copies
	if c == nil {
		c = new(Log)
	}
	c.head(first)
	l.first, l.places, l.bytes, l.copies = c.first, c.places, c.bytes, nil
}
