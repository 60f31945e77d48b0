package queue

import (
	"time"

	"github.com/brokerd/brokerd/internal/planted"
)

// lettersPause is how often PrepareDelete polls for dead letters that are not stored yet.
const lettersPause = 10 * time.Millisecond

// PrepareDelete implements Handle. It waits up to quietTime for dead letters, see pendingDeadLetters.
func (q *Queue) PrepareDelete(ifUnused, ifEmpty bool) (n int, err error) {
	return q.prepare(conditions{unused: ifUnused, empty: ifEmpty})
}

// PrepareExpiry is PrepareDelete on the condition that the queue was not used since it called
// Events.OnExpired.
func (q *Queue) PrepareExpiry() (n int, err error) {
	return q.prepare(conditions{unused: true, expired: !planted.On(planted.ExpireInUse)})
}

// conditions say what a queue must be for a deletion.
type conditions struct{ unused, empty, expired bool }

// AskedToDelete reports whether a deletion of this engine was ever attempted.
func (q *Queue) AskedToDelete() bool { return q.asked.Load() }

func (q *Queue) prepare(c conditions) (n int, err error) {
	q.asked.Store(true)
	var owed pendingDeadLetters
	for began := time.Now(); ; time.Sleep(lettersPause) {
		if n, ready, err := q.prepareDelete(c, &owed, time.Since(began) < quietTime); ready {
			return n + owed.purged, err
		}
	}
}

// prepareDelete is one attempt of PrepareDelete. ready is false if the caller must try again.
func (q *Queue) prepareDelete(c conditions, owed *pendingDeadLetters, patient bool) (n int, ready bool, err error) {
	var sealed <-chan error
	q.ask(true, func() {
		q.afterBatch()
		ready = true
		switch {
		case !q.may(operate):
			err = q.life.refusal()
		case c.empty && q.opts.Refilling && q.set.Frozen: // it only seems to be empty
			err = ErrUnavailable
		case c.unused && (q.consumers.inUse() || (q.opts.Host.Needed != nil && q.opts.Host.Needed())),
			c.expired && (!q.idle.expired || q.deadLetters.pending()):
			err = ErrInUse
		case c.empty && (q.backlog.readyN+q.retries.count > 0 || q.deadLetters.stuck()):
			err = ErrNotEmpty
		default:
			ready, err = owed.settle(q, c, patient)
		}
		switch {
		case !ready || err != nil:
		case c != conditions{}:
			n, sealed = q.backlog.readyN, q.condemn()
		default:
			n = q.backlog.readyN
			q.life.becomePrepared()
		}
	})
	if sealed != nil {
		err = <-sealed
	}
	return n, ready, err
}

// Resume implements Handle.
func (q *Queue) Resume() {
	q.post(&item{fn: func() {
		if q.life.is(statePrepared) {
			q.reopen()
		}
	}})
}

// reopen resumes a paused queue.
func (q *Queue) reopen() {
	q.life.becomeOpen()
	q.idle.restart() // the timer may have fired during the pause
	q.unpark()
	if len(q.log.dirty) > 0 {
		q.log.tick()
	}
	if q.may(operate) {
		q.consumers.checkUnused()
	}
}

// Drop implements Handle.
func (q *Queue) Drop() {
	q.post(&item{fn: func() {
		if q.life.emptied() {
			return
		}
		q.endForDeletion(stateGone)
		q.log.answerAll(nil) // a deleted queue confirms them (docs/behaviour.md 10.4)
		if q.opts.Replicated {
			q.log.deleteSpilled(q.pager.spilled())
		}
		q.forgetMessages()
		q.log.drop()
	}})
}

// endForDeletion is what Drop and Shelve share. Both may call it for one queue.
func (q *Queue) endForDeletion(final state) {
	if q.deadLetters.resume() {
		q.deadLetters.serveDrops()
	}
	q.dismissClients(final, func(*Consumer) bool { return true })
	q.deadLetters.sendRest()
	q.fates.deleted()
	q.books.deleted()
}

// dismissClients enters a final state, answers all waiting calls and detaches the consumers.
func (q *Queue) dismissClients(final state, tell func(*Consumer) bool) {
	q.life.becomeEnded(final)
	q.source.feed.stir()
	q.transfer.end()
	q.pager.ending.Store(true)
	q.log.dropped.Store(final != stateShelved)
	q.unpark()
	q.gets.fail()
	q.consumers.detachAll(tell)
}

// drop deletes the queue from the log.
func (lw *logWriter) drop() {
	q := lw.q
	if q.forwarder != nil {
		q.forwarder.sequencer.End()
	}
	q.opts.Log.DropQueue(q.opts.LogID)
}

// answerAll cancels all segments that the log has not claimed, and answers their publishers with
// err.
func (lw *logWriter) answerAll(err error) {
	for _, l := range lw.q.backlog.subqueues {
		for i := range l.idx.len() {
			for _, s := range l.idx.at(i).segs {
				s.end(err)
			}
		}
	}
}

// forgetMessages forgets all messages in memory.
func (q *Queue) forgetMessages() {
	if q.opts.Service != nil {
		q.opts.Service.Stop()
	}
	q.transfer.endCopy()
	for i := range q.pager.held {
		q.pager.held[i].done(nil)
	}
	q.books.close()
	q.releaseShares()
	q.pager.held, q.groups = nil, nil
	q.undo.reset()
	q.pager.account(-q.pager.resident)
	for i, l := range q.backlog.subqueues {
		q.backlog.subqueues[i] = newSubqueue(q, i)
		q.backlog.subqueues[i].next, q.backlog.subqueues[i].curOff = l.next, l.next
	}
	q.log.dirty, q.log.deletes, q.log.undeleted, q.expiry.deadlines, q.deadLetters.drops = nil, nil, nil, nil, nil
	q.backlog.readyN, q.backlog.unackedN, q.backlog.readyBytes, q.deadLetters.count, q.deadLetters.senders = 0, 0, 0, 0, nil
	q.deadLetters.bytes, q.deadLetters.unrouted, q.deadLetters.found = 0, nil, nil
	q.retries, q.log.returned, q.suspect = retries{q: q}, nil, suspect{}
	q.isolation.worst, q.isolation.waiting = nil, nil
	if q.expiry.alarm != nil {
		q.expiry.alarm.Stop()
	}
	q.idle.restart()
	if _, listed := q.pager.mem.queues.LoadAndDelete(q); listed {
		q.pager.mem.count.Add(-1)
	}
}

// Stop ends the engine gracefully and leaves its messages in the log. It submits pending
// acknowledgements and the exact delivered mark, and waits for loads in progress. The caller
// flushes the log by closing it. Consumers are not notified.
func (q *Queue) Stop() {
	if (q.opts.Delays || q.forwarder != nil) && !q.opts.Replicated { // see Quiesce for those
		q.deadLetters.drain()
	}
	q.call(func() { q.stop(false) })
	q.pager.loads.Wait()
}

// Retire is Stop for a replicated queue that continues in another engine while this node keeps
// running. Consumers are notified as by StepDown.
func (q *Queue) Retire() {
	defer Quiesce(q)()
	q.call(func() { q.stop(true) })
	q.pager.loads.Wait()
}

func (q *Queue) stop(retire bool) {
	if q.life.emptied() {
		return
	}
	for q.life.is(statePrepared) || q.life.is(stateIncoming) { // what is parked may prepare once more
		q.life.becomeOpen()
		q.unpark()
	}
	if q.opts.Durable {
		q.log.flushAcked()
		q.log.writeAgain()
		q.log.deleteAgain()
		q.log.flushDeletes()
		q.books.store()
		if op := q.mark.last(); op != nil {
			q.opts.Log.Submit(op)
		}
	}
	q.books.losses.finish()
	if retire {
		q.log.deleteSpilled(q.pager.spilled())
	}
	q.source.feed.stir()
	if q.opts.Replicated {
		q.life.becomeEnded(stateSteppedDown) // what waits goes to the next engine
	} else {
		q.life.becomeEnded(stateStopped)
	}
	q.gets.fail() // with the error of that state
	q.pager.ending.Store(true)
	q.consumers.detachAll(func(*Consumer) bool { return retire })
	q.forgetMessages()
	q.transfer.end()
	q.unpark() // refuses what a handoff has parked, which may belong to the new leader
}

// FlushGone submits the acknowledgements and deletions that the queue is still batching.
func (q *Queue) FlushGone() {
	q.call(func() {
		if !q.life.ended() && q.opts.Durable {
			q.log.flushAcked()
			q.log.flushDeletes()
			q.books.store()
			if q.books.losses.pending() {
				q.log.commit(func(error) {})
			}
		}
	})
}

// deliveredTo returns the exact delivered mark: the lowest serial number above all deliveries. used
// is false if the queue is empty and has never delivered.
func (bl *backlog) deliveredTo() (mark uint64, used bool) {
	mark = max(bl.q.mark.redelivered, bl.q.mark.found)
	for _, l := range bl.subqueues {
		used = used || l.idx.len() > 0
		mark = max(mark, l.seen&serialMask)
	}
	return mark, used || mark > 0
}
