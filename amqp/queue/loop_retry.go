package queue

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/wire"
)

// RetryLoop is a message that keeps coming back after the queue has dead-lettered it. The queue takes
// it for a new message each time, so no delivery limit applies, and only its x-death shows the loop.
// A RetryLoop is immutable.
type RetryLoop struct {
	MessageID, RoutingKey string
	// Republished says that the message expires here and was never rejected, so a client must be
	// publishing it again. Otherwise this queue's consumers fail on it.
	Republished bool
	Rounds      int64 // before the last one
	last, until int64 // when it was seen, and when it counts as ended; Unix milliseconds
}

const (
	// loopRounds is how often an application may retry a message before that counts as a loop.
	loopRounds = 10
	// The queue does not see the end of a loop. It assumes one after three times the usual length of a
	// round, within these bounds in milliseconds.
	minLoopPause, maxLoopPause = 30_000, 3 * 3600_000
	// loopTurn is for how many milliseconds a looping message gives way only to one with more rounds.
	loopTurn = 1000
)

// watchRetries looks for a RetryLoop among dead letters that are about to be routed.
func (q *Queue) watchRetries(l *DeadLetterBatch) {
	if q.opts.Delays || l.Reason == deadletter.MaxLen {
		return
	}
	expired := l.Reason == deadletter.Expired
	for _, letter := range l.Records {
		var r block.Record
		var v wire.PropertyView
		if _, err := block.Parse(letter.Record, letter.Tail, &r); err != nil {
			continue
		}
		if !deadletter.MayHaveDied(r.Properties) || wire.ScanProperties(r.Properties, &v) != nil {
			continue
		}
		past := deadletter.PastOf(v.Headers, q.opts.Name, l.Reason)
		if past.Count < loopRounds || (expired && past.Failed) { // the queue in which it fails reports it
			continue
		}
		now, known := q.opts.Now(), q.waits.loop.Load()
		if known != nil && known.Rounds >= past.Count && now-known.last < loopTurn {
			continue
		}
		pause := int64(minLoopPause)
		if past.First > 0 && past.First <= now/1000 {
			round := (now - past.First*1000) / past.Count
			pause = min(max(3*round, minLoopPause), maxLoopPause)
		}
		q.waits.loop.Store(&RetryLoop{MessageID: string(v.MessageID), RoutingKey: string(r.RoutingKey),
			Republished: expired, Rounds: past.Count, last: now, until: now + pause})
	}
}

// Fails reports whether l is a loop of the queue's own consumers. l may be nil.
func (l *RetryLoop) Fails() bool { return l != nil && !l.Republished }
