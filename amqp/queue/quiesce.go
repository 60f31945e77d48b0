package queue

import (
	"context"
	"slices"
	"sync"
)

// Quiesce prepares replicated engines for a planned change of leader. It pauses those that pass
// messages on for an exchange, and waits up to drainTime until the targets have answered what is in
// flight. Otherwise the next leader could pass those messages on again. For the same reason, a queue
// delivers nothing more if one of its consumers does not acknowledge, and such a get waits.
//
// The caller must call resume, which has no effect on engines that have ended by then.
func Quiesce(engines ...*Queue) (resume func()) {
	paused, resume := context.WithCancel(context.Background())
	ctx, cancel := context.WithTimeout(paused, drainTime)
	defer cancel()
	pause := func(wanted func(*Queue) bool) {
		var quiet sync.WaitGroup
		for _, q := range engines {
			if !wanted(q) {
				continue
			}
			held, done := context.WithCancel(ctx)
			quiet.Go(func() { <-held.Done() })
			go func() { // Pause outlasts ctx if the queue is already paused
				d := q.StartHandoff()
				_ = d.Pause(ctx) // on an error the leader changes as it does after a crash
				done()
				context.AfterFunc(paused, d.Abort)
			}()
		}
		quiet.Wait()
	}
	pause(func(q *Queue) bool { return q.forwarder != nil }) // first: their targets include the others
	pause(func(q *Queue) bool { return q.opts.Delays })
	for _, q := range engines {
		q.callIfAlive(func() {
			q.life.suspend(quiescing)
			context.AfterFunc(paused, func() { q.post(&item{fn: func() { q.life.resume(quiescing) }}) })
		})
	}
	return resume
}

// muted reports whether Quiesce holds deliveries back.
func (cs *consumers) muted() bool {
	return !cs.q.may(deliverNoAck) && slices.ContainsFunc(cs.list, func(c *Consumer) bool { return c.NoAck })
}

// StopSending prepares classic engines for a shutdown. They send no more numbered dead letters, and
// it waits up to drainTime for the answers to those in flight, which the next start would repeat.
func StopSending(engines ...*Queue) {
	var drained sync.WaitGroup
	for _, q := range engines {
		q.callIfAlive(func() {
			if dl := &q.deadLetters; len(dl.senders) > 0 {
				drained.Go(dl.drain)
			}
		})
	}
	drained.Wait()
}
