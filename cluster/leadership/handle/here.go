package handle

import (
	"context"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
)

// A classic queue that this node leads is used straight: the engine gets publications as they are, and keeps account of what consumers have. What the session
// has from another time goes by way of it, until that is answered.

// enter returns the engine if this node leads the queue. What it is given until leave is there before the queue moves away.
func (q *Queue) enter() *queue.Queue {
	if q.here.Load() == nil {
		return nil
	}
	q.users.Add(1)
	e := q.here.Load()
	if e == nil {
		q.leave()
	}
	return e
}

func (q *Queue) leave() { q.users.Add(-1) }

// straighten has publications go straight to the engine if this node has it and nothing else is on its way there. mu is held.
func (q *Queue) straighten() {
	if q.open && q.here.Load() != nil && q.senderSequence.off == len(q.senderSequence.open) {
		q.straight.Store(true)
	}
}

// Yield takes away the engine of this node, whose queue goes on elsewhere. What comes from now on waits for Inherit.
func (q *Queue) Yield() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended != nil {
		return
	}
	q.lose()
	q.turning = true
}

// Quiet returns, after Yield, when the engine has everything that was on its way to it.
func (q *Queue) Quiet() {
	for pause := 10 * time.Microsecond; q.users.Load() > 0; pause = min(2*pause, time.Millisecond) {
		time.Sleep(pause)
	}
}

// Restore takes over what the engine of this node has left, nil if it ended in another way. The next leader gets it.
func (q *Queue) Restore(e *queue.HandoffState) {
	if e == nil {
		e = &queue.HandoffState{}
	}
	defer q.forward() // order is released by then
	q.order.Lock()
	defer q.order.Unlock()
	q.mu.Lock()
	ended := q.ended
	if ended == nil {
		for _, client := range e.Consumers {
			q.adopt(client)
		}
		for _, r := range e.Loose {
			q.loose.Add(r)
		}
	}
	waiting := append(e.Waiting, q.late...)
	q.turning, q.late = false, nil
	q.signal()
	q.mu.Unlock()
	if ended != nil {
		for _, client := range e.Consumers {
			client.Receiver.Cancelled(client)
		}
	}
	q.resume(waiting)
}

// resume takes what has waited. order is held.
func (q *Queue) resume(list []queue.Arrival) {
	for _, a := range list {
		if a.Publication != nil {
			q.publish(a.Publication)
		} else {
			q.settle(a.Settlement)
		}
	}
}

// adopt keeps account of what a consumer has from now on. mu is held.
func (q *Queue) adopt(client *queue.Consumer) {
	c := &consumer{q: q, client: client, served: client.Served}
	for _, r := range client.Held {
		c.held.Add(r)
	}
	client.Held, client.Served = nil, false
	q.keep(c)
}

// Barrier returns when everything that was published by way of the session is in the queue, or refused. The error is queue.ErrUnavailable if ctx ends
// before.
func (q *Queue) Barrier(ctx context.Context) error {
	q.mu.Lock()
	last := q.senderSequence.last
	q.mu.Unlock()
	for {
		q.mu.Lock()
		s := &q.senderSequence
		over := q.ended != nil || !q.turning && (s.off == len(s.open) || s.open[s.off].first > last)
		change := q.changed()
		q.mu.Unlock()
		if over {
			return nil
		}
		select {
		case <-change:
		case <-ctx.Done():
			return queue.ErrUnavailable
		}
	}
}

// Abandon says that nobody is to wait any more for the leader that Lose has taken away, which has returned turn. Publications are refused, and consumers
// told that they have ended, but for those that cannot be told. So it is until there is a leader again, which is told what was settled.
func (q *Queue) Abandon(turn uint64) {
	q.mu.Lock()
	if q.turn != turn || q.ended != nil || q.turning {
		q.mu.Unlock()
		return
	}
	q.away = true
	waiting, settled := q.senderSequence.takeAll(), q.settled.takeAwaited()
	seen := q.loose // by clients, and given up
	q.loose = offsets.Set{}
	for i := range settled {
		for _, r := range settled[i].ranges {
			seen.Add(r)
		}
	}
	told := make(map[*queue.Consumer]*consumer)
	for client, c := range q.consumers {
		if !client.Patient {
			told[client] = c
			c.mu.Lock()
			for _, r := range c.held.Take() {
				seen.Add(r)
			}
			c.mu.Unlock()
			q.forget(client)
		}
	}
	if seen.Len() > 0 { // the next leader has them as redelivered
		q.settled.add(&queue.Settlement{Outcome: queue.Cut}, nil, seen.All())
	}
	q.signal()
	q.mu.Unlock()
	for _, p := range waiting {
		p.refuse()
	}
	for i := range settled {
		settled[i].end(queue.ErrUnavailable)
	}
	tellCancelled(told)
}
