package queue

import "math"

// A classic queue delivers a client's message before it is stored. It must not do so with
// Publication.SenderRetains, whose source sends them again after a crash: they would get new offsets,
// and arrive a second time without the redelivered flag. So subqueue.committed stays before them
// until they are stored, as in a replicated queue; refused.go has the exception. The same goes for
// messages whose deduplication keys outlast them: their publisher repeats them, and relies on the
// queue to notice. A length limit does not count those for which consumers have room (Queue.leaving).

// withheld describes the records of one append that lie beyond subqueue.committed.
type withheld struct {
	blk      *memBlock
	first    uint64   // offset
	deadline int64    // the earliest, or 0; expiry starts at their release
	write    *segment // nil if they only wait for earlier records
}

// withhold notes the latest records of l.
func (l *subqueue) withhold(w withheld) {
	if w.write != nil {
		w.write.awaited = true
	}
	l.withheld = append(l.withheld, w)
	l.stopAtWithheld()
	l.q.backlog.withheld++
}

// written ends the wait for s. It makes the records before the first unwritten ones deliverable.
func (l *subqueue) written(s *segment) {
	s.awaited = false
	for ; len(l.withheld) > 0; l.withheld = l.withheld[1:] {
		w := &l.withheld[0]
		if w.write != nil && w.write.awaited {
			break
		}
		l.q.expiry.watch(w.blk, w.deadline)
		l.q.backlog.withheld--
		*w = withheld{}
	}
	l.stopAtWithheld()
}

// stopAtWithheld sets committed to the first withheld record that was not dropped or purged.
func (l *subqueue) stopAtWithheld() {
	if len(l.withheld) == 0 {
		l.withheld, l.committed = nil, math.MaxUint64
	} else {
		l.committed = max(l.withheld[0].first, l.curOff)
	}
}

// expose lets take reach the withheld records until hide is called, in order to drop them.
func (bl *backlog) expose() (hide func()) {
	for _, l := range bl.subqueues {
		l.committed = math.MaxUint64
	}
	return func() {
		for _, l := range bl.subqueues {
			l.stopAtWithheld()
		}
	}
}

// uncommitted returns how many ready messages wait for a write, at most.
func (bl *backlog) uncommitted() (n int) {
	for _, l := range bl.subqueues {
		n += min(l.ready, int(l.next-min(l.committed, l.next)))
	}
	return n
}

// withholds reports whether ready messages may be waiting for a commit.
func (q *Queue) withholds() bool { return q.opts.Replicated || q.backlog.withheld > 0 }
