package queue

import "fmt"

// Purge implements Handle.
func (q *Queue) Purge() (int, error) { return awaitPurge(q.purgeThen) }

// PurgeForever is Purge without Settings.Undo.
func (q *Queue) PurgeForever() (int, error) {
	return awaitPurge(func(stored func(error)) (int, error) { return q.purgeAs(true, stored) })
}

func awaitPurge(purge func(stored func(error)) (int, error)) (n int, err error) {
	stored := make(chan error, 1)
	if n, err = purge(func(err error) { stored <- err }); err != nil {
		return n, err
	}
	if err = <-stored; err != nil {
		err = fmt.Errorf("%d messages are purged, but a restart may bring them back: %w", n, err)
	}
	return n, err
}

// purgeThen is Purge without the wait. Unless it returns an error, stored is called from any
// goroutine when the purge is durable or the write has failed.
func (q *Queue) purgeThen(stored func(error)) (int, error) { return q.purgeAs(false, stored) }

func (q *Queue) purgeAs(forever bool, stored func(error)) (n int, err error) {
	q.ask(true, func() {
		if q.state != stateOpen {
			err = q.closed()
			return
		}
		q.afterBatch()
		if forever && q.set.Undo {
			q.set.Undo = false
			defer func() { q.set.Undo = true }()
		}
		// After a failed write, this may repeat a purge that is still not stored.
		if n = q.backlog.purge() + q.deadLetters.purge(); n == 0 && len(q.log.undeleted) == 0 && q.log.failures.Load() == 0 || !q.opts.Durable {
			stored(nil)
			return
		}
		q.books.store()
		q.log.commit(stored)
	})
	return n, err
}

// purgeRun removes the records [lo, hi] of b for a purge.
func (q *Queue) purgeRun(b *memBlock, lo, hi uint32) {
	q.books.leave(ExitPurged, run{b, lo, hi})
	q.fates.left(FatePurged, b.offsets(lo, hi))
	q.undo.remove(b, lo, hi, KeptPurged)
}
