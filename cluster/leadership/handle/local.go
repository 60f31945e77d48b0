package handle

import (
	"context"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
	"github.com/brokerd/brokerd/internal/tasks"
)

// This file is the fast path for a classic queue that this node leads. Publications go to the
// engine unnumbered, and the engine tracks deliveries. Requests left over from an earlier leader
// stay on the slow path until they are answered.

// enter returns the local engine, or nil. If it returns an engine, the caller must call leave.
// Requests made in between reach the engine before the queue moves away.
func (q *Queue) enter() *queue.Queue {
	if q.local.Load() == nil {
		return nil
	}
	q.localCalls.Add(1)
	e := q.local.Load()
	if e == nil {
		q.leave()
	}
	return e
}

func (q *Queue) leave() { q.localCalls.Add(-1) }

// Leaving is queue.Queue.Leaving for the local engine, and false without one.
func (q *Queue) Leaving() bool {
	e := q.local.Load()
	return e != nil && e.Leaving()
}

// updateDirect enables the fast path for publications if the engine is local and no numbered
// publication is unanswered. mu is held.
func (q *Queue) updateDirect() {
	if q.phase == phaseOpen && q.local.Load() != nil && q.senderSequence.off == len(q.senderSequence.open) {
		q.direct.Store(true)
	}
}

// Yield detaches the local engine because the queue is moving away. New requests wait for Restore.
func (q *Queue) Yield() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.phase.ended() {
		return
	}
	q.lose()
	q.phase = phaseYielded
}

// AwaitIdle waits, after Yield, until the requests in flight have reached the local engine.
func (q *Queue) AwaitIdle() {
	for backoff := (tasks.Backoff{First: 10 * time.Microsecond, Last: time.Millisecond}); q.localCalls.Load() > 0; {
		time.Sleep(backoff.Next())
	}
}

// Restore takes over the consumers, deliveries and waiting requests of the local engine after
// Yield, to pass them to the next leader. e is nil if the engine ended without a handoff.
func (q *Queue) Restore(e *queue.HandoffState) {
	if e == nil {
		e = &queue.HandoffState{}
	}
	defer q.forward() // runs after order is released
	q.order.Lock()
	defer q.order.Unlock()
	q.mu.Lock()
	ended := q.phase.err()
	if ended == nil {
		for _, client := range e.Consumers {
			q.adopt(client)
		}
		addAll(&q.loose, e.Loose)
		q.attempts.note(unknownAttempts, e.Loose...)
	}
	waiting := append(e.Waiting, q.late...)
	q.late = nil
	if q.phase == phaseYielded {
		q.phase = phaseLeaderless
	}
	q.change.Wake()
	q.mu.Unlock()
	if ended != nil {
		for _, client := range e.Consumers {
			client.Receiver.Cancelled(client)
		}
	}
	q.resume(waiting)
}

// resume processes deferred requests. order is held.
func (q *Queue) resume(list []queue.Arrival) {
	for _, a := range list {
		if a.Publication != nil {
			q.publish(a.Publication)
		} else {
			q.settle(a.Settlement, nil)
		}
	}
}

// adopt starts tracking a consumer that the local engine tracked until now. mu is held.
func (q *Queue) adopt(client *queue.Consumer) {
	c := &consumer{q: q, client: client, served: client.Served}
	addAll(&c.held, client.Held)
	q.attempts.note(unknownAttempts, client.Held...)
	client.Held, client.Served = nil, false
	q.keep(c)
}

// Barrier waits until everything published through the handle so far is enqueued or refused. It
// returns queue.ErrUnavailable if ctx ends first.
func (q *Queue) Barrier(ctx context.Context) error {
	q.mu.Lock()
	last := q.senderSequence.last
	q.mu.Unlock()
	for {
		q.mu.Lock()
		s := &q.senderSequence
		answered := s.off == len(s.open) || s.open[s.off].first > last
		over := q.phase.ended() || (answered && q.phase != phaseYielded)
		change := q.change.Next()
		q.mu.Unlock()
		if over {
			return nil
		}
		if !tasks.Await(change, ctx.Done()) {
			return queue.ErrUnavailable
		}
	}
}

// Abandon stops waiting for a lost leader. turn is the result of Lose, and Abandon does nothing if
// the leader has changed since. Consumers are cancelled if their clients can be notified, and
// publications are refused until the next Lead. Settlements are kept for the next leader, unless a
// client waits for their outcome: those fail.
func (q *Queue) Abandon(turn uint64) {
	q.mu.Lock()
	if q.turn != turn || !q.phase.followsLeaders() {
		q.mu.Unlock()
		return
	}
	q.phase = phaseAbandoned
	waiting, settled := q.senderSequence.takeAll(), q.settled.takeAwaited()
	seen := q.loose // deliveries that clients saw and can no longer settle
	q.loose = offsets.Set{}
	for i := range settled {
		addAll(&seen, settled[i].ranges)
	}
	told := make(map[*queue.Consumer]*consumer)
	for client, c := range q.consumers {
		if !client.Patient {
			told[client] = c
			c.mu.Lock()
			c.abandoned = true
			addAll(&seen, c.held.Take())
			c.mu.Unlock()
			q.forget(client)
		}
	}
	if seen.Len() > 0 { // the next leader marks them redelivered
		q.settled.add(&queue.Settlement{Outcome: queue.Cut}, nil, seen.All(), recount{})
	}
	q.change.Wake()
	q.mu.Unlock()
	for _, p := range waiting {
		p.refuse()
	}
	for i := range settled {
		settled[i].end(queue.ErrUnavailable)
	}
	tellCancelled(told)
}
