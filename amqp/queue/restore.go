package queue

// Restorer adds messages that have a past: those of a backup, and those rescued from a former primary
// cluster (adopt.go). Its exported methods are safe for concurrent use.
type Restorer struct {
	q    *Queue
	only *Batch // if not nil, no other batch may add messages; the runner owns it
}

// Restorer returns the side of the queue that takes saved messages.
func (q *Queue) Restorer() *Restorer { return &q.restorer }

// Begin empties a frozen queue, which holds only what an earlier attempt has restored. Add
// then refuses all batches but b, because blocks of that attempt may still be in flight.
func (rs *Restorer) Begin(b *Batch) {
	q := rs.q
	q.post(&item{waits: true, fn: func() {
		rs.only = nil
		if !q.may(beginRestore) {
			return
		}
		rs.only = b
		q.backlog.purge(refilled)
		dl := &q.deadLetters
		dl.routeFound()
		for _, d := range dl.drops {
			for _, r := range d.ranges {
				q.backlog.of(r.First).eachBlock(r, dl.safe)
			}
		}
		dl.drops = nil
	}})
}

// Add publishes messages from a backup, with the redelivered flag, delivery counts and retry
// delay of run. A full queue neither refuses nor drops them, and none counts as a duplicate. With
// keysFollow their keys are left to Restorer.AddKeys. p must have a Batch. Dead letters wait for
// End. As in a restart, the messages keep their deadlines whatever the queue's TTL is now.
func (rs *Restorer) Add(p *Publication, run SavedRun, keysFollow bool) {
	q := rs.q
	q.post(&item{waits: true, fn: func() {
		if q.life.ended() || q.forwarder != nil {
			q.publish(p)
			return
		}
		if only := rs.only; only != nil && p.Batch != only {
			p.Answer(ErrGone)
			return
		}
		rs.add(p, run, keysFollow)
	}})
}

func (rs *Restorer) add(p *Publication, run SavedRun, keysFollow bool) {
	q := rs.q
	p.restored = true
	if q.opts.Replicated {
		makePersistent(&p.Block)
	}
	var before []uint64
	for _, l := range q.backlog.subqueues {
		before = append(before, l.next)
	}
	switch d := q.deduplicator; {
	case d == nil:
		q.accept(p)
	case keysFollow && !d.opts.Held:
		q.acceptUnique(p)
	default:
		d.restoring = true
		q.accept(p)
		d.restoring = false
	}
	for i, l := range q.backlog.subqueues {
		if run.past() != (SavedRun{}) && i < len(before) && l.next > before[i] {
			l.restoreHistory(Range{before[i], l.next - 1}, run)
		}
	}
	q.backlog.surplus = q.backlog.beyondLimits()
}

// OverLimit reports whether a restore has left more in a DropHead queue than its limits allow. The
// next engine of the queue enforces them, as it does for messages that were unacknowledged.
func (rs *Restorer) OverLimit() (over bool) {
	rs.q.call(func() { over = rs.q.backlog.surplus != surplus{} })
	return over
}

// End starts to route the restored dead letters. It calls done, from any goroutine, when the
// state of all restored messages is durable or a write has failed.
func (rs *Restorer) End(done func(error)) {
	q := rs.q
	q.post(&item{waits: true, fn: func() {
		if q.life.ended() {
			done(q.life.refusal())
			return
		}
		q.deadLetters.routeFound()
		q.log.commit(done)
	}})
}

// restoreHistory applies past to the newly restored messages in r.
func (l *subqueue) restoreHistory(r Range, past SavedRun) {
	q := l.q
	counts := attempts{failed: past.Failures, free: past.Returns, correction: past.Correction}
	l.eachLive(r, func(b *memBlock, lo, hi uint32) {
		if counts != (attempts{}) { // a dead letter carries them, too
			for i := lo; i <= hi; i++ {
				b.setAttempts(i, counts)
			}
			q.log.markDirty(b)
		}
		if past.Reason != 0 && q.set.DeadLetters {
			l.unready(b, lo, int(hi-lo+1))
			q.books.leave(ExitDeadLettered, run{b, lo, hi})
			q.deadLetters.mark(run{b, lo, hi})
			q.deadLetters.adopt(b, death{lo, hi, past.Reason, past.Order})
			q.log.markDirty(b)
			return
		}
		if past.Redelivered {
			b.touch()
			b.redelivered.setRange(lo, hi, b.count)
		}
		if past.RetryDelay > 0 && counts.total() > 0 && q.countsAttempts() {
			delay := past.RetryDelay
			if longest := q.set.Retry.Max; longest > 0 { // a clock that was behind has saved more
				delay = min(delay, longest)
			}
			for i := lo; i <= hi; i++ {
				if q.retries.restore(b, uint64(newRetryTime(q.opts.Now()+delay, i))) {
					l.unready(b, i, 1)
				}
			}
			q.log.markDirty(b)
		}
	})
	if past.Redelivered {
		q.mark.cover(r.Last) // after a restart all below the mark count as delivered before
	}
}
