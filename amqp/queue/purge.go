package queue

import "fmt"

// purgeMode says whether Settings.Undo applies to a purge, and whether that is a loss.
type purgeMode uint8

const (
	undoable purgeMode = iota
	forever
	refilled // undoable, but no loss: a restore adds the messages again
)

// Purge implements Handle.
func (q *Queue) Purge() (int, error) { return awaitPurge(q.purgeThen) }

// PurgeForever is Purge without Settings.Undo.
func (q *Queue) PurgeForever() (int, error) {
	return awaitPurge(func(stored func(error)) (int, error) { return q.purgeAs(forever, stored) })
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
func (q *Queue) purgeThen(stored func(error)) (int, error) { return q.purgeAs(undoable, stored) }

func (q *Queue) purgeAs(mode purgeMode, stored func(error)) (n int, err error) {
	q.ask(true, func() {
		if !q.may(operate) {
			err = q.life.refusal()
			return
		}
		if q.opts.Refilling && q.set.Frozen { // the messages would come back afterwards
			err = ErrUnavailable
			return
		}
		q.afterBatch()
		n = q.backlog.purge(mode) + q.deadLetters.purge(mode)
		// After a failed write, this may repeat a purge that is still not stored.
		unchanged := n == 0 && len(q.log.undeleted) == 0 && q.log.failures.Load() == 0
		if unchanged || !q.opts.Durable {
			stored(nil)
			return
		}
		q.books.store()
		q.log.commit(stored)
	})
	return n, err
}

// purgeRun removes the records [lo, hi] of b for a purge.
func (q *Queue) purgeRun(b *memBlock, lo, hi uint32, mode purgeMode) {
	how := ExitPurged
	if mode == refilled {
		how = ExitConsumed
	}
	q.books.leave(how, run{b, lo, hi})
	q.fates.left(FatePurged, b.offsets(lo, hi))
	if mode == forever {
		q.settleIn(b, lo, hi)
	} else {
		q.undo.remove(b, lo, hi, KeptPurged)
	}
}
