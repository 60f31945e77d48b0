package queue

import "math"

// A classic queue delivers a client's message before it is stored. It must not do so with
// Publication.DeadLetters, whose source sends them again after a crash: they would get new offsets,
// and arrive a second time without the redelivered flag. So subqueue.committed stays before them
// until their write has ended, as in a replicated queue. After a failed write they are delivered
// from memory. The same goes for messages whose deduplication keys outlast them: their publisher
// repeats them, and relies on the queue to notice.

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

// written releases the records that have waited for s.
func (l *subqueue) written(s *segment) {
	s.awaited = false
	l.release(false)
}

// releaseIfFull ends all waits if the limits leave no room for n more messages. Otherwise the queue
// would drop or refuse what its consumers have room for, which is worse than a missing flag.
func (q *Queue) releaseIfFull(n int, bytes int64) {
	if q.backlog.withheld > 0 && q.set.Overflow != BlockPublish && q.backlog.full(n, bytes) {
		for _, l := range q.backlog.subqueues {
			l.release(true)
		}
		q.expiry.expire(q.opts.Now() - 1) // it has not seen the deadlines of withheld records
	}
}

// release makes the records before the first unwritten ones deliverable, or all.
func (l *subqueue) release(all bool) {
	for ; len(l.withheld) > 0; l.withheld = l.withheld[1:] {
		w := &l.withheld[0]
		if !all && w.write != nil && w.write.awaited {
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

// withholds reports whether ready messages may be waiting for a commit.
func (q *Queue) withholds() bool { return q.opts.Replicated || q.backlog.withheld > 0 }
