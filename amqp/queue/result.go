package queue

import (
	"errors"

	"github.com/brokerd/brokerd/internal/tasks"
)

// Result is what has become of the messages of a Batch. If they have fared differently, it is the
// highest value that applies. A sender may forget its own copies only after Stored.
type Result uint8

const (
	// Stored means that every queue has confirmed every message.
	Stored Result = iota
	// Refused means that a queue has declined those in Batch.Refused, for example because it is full.
	// It has confirmed the others.
	Refused
	// Unavailable means that no leader has answered for those in Batch.Refused. They may have arrived,
	// so sending them again can repeat them, unless they have an Origin.
	Unavailable
	// InDoubt means that any of the messages may be delivered, and none is known to be durable: a
	// write has failed, a link has broken, or the sender has stopped waiting.
	InDoubt
	// Deleted means that the queue is gone, see ErrGone. A deleted queue confirms, as clients expect,
	// so only PublishAndWait and Receipt.WaitAndVerify return this.
	Deleted
)

// Result sums up the answers so far. It is final once the batch is complete.
func (b *Batch) Result() Result {
	switch {
	case b.Unstored():
		return InDoubt
	case b.Lost():
		return Unavailable
	case len(b.Refused()) > 0:
		return Refused
	}
	return Stored
}

// Target is the part of a Handle that the broker's own publishers need.
type Target interface {
	Publish(*Publication)
	Status() (Status, error)
}

// PublishAndWait publishes list, whose publications have no Batch, and waits for the result. That
// is InDoubt if stop is closed first.
func PublishAndWait(stop <-chan struct{}, to Target, list ...*Publication) Result {
	r := NewReceipt(1, 1) // like a transaction, the list counts as one message
	for _, p := range list {
		to.Publish(r.Track(p))
	}
	return r.WaitAndVerify(stop, to)
}

// Receipt is PublishAndWait in steps, for a sender that has several targets, paces its blocks, or
// must know which messages were refused. One goroutine calls Track for each publication, and then
// waits once.
type Receipt struct {
	Batch
	answered chan struct{}
}

// NewReceipt returns a receipt for the messages with the sequence numbers [first, last].
func NewReceipt(first, last uint64) *Receipt {
	r := &Receipt{answered: make(chan struct{})}
	r.First, r.Last = first, last
	r.Complete = func(*Batch) { close(r.answered) }
	r.Add() // until Wait, so that an early answer does not complete the batch
	return r
}

// Track makes p a part of the receipt, and returns it. The caller must publish it.
func (r *Receipt) Track(p *Publication) *Publication {
	r.Add()
	p.Batch = &r.Batch
	return p
}

// Wait returns the result when all publications are answered, or InDoubt if stop is closed first.
// It takes the confirm of a deleted queue for Stored, as a client does.
func (r *Receipt) Wait(stop <-chan struct{}) Result {
	r.Done()
	if !tasks.Await(r.answered, stop) {
		return InDoubt
	}
	return r.Result()
}

// WaitAndVerify is Wait for a sender that must not count on a deleted queue. It asks the queue's
// leader, because this node's metadata may not show the deletion yet. That costs a round trip. If
// the leader is lost meanwhile, its confirms stand.
func (r *Receipt) WaitAndVerify(stop <-chan struct{}, to Target) Result {
	result := r.Wait(stop)
	if result == InDoubt {
		return result
	}
	answer := make(chan error, 1)
	go func() { // Status cannot be cancelled, but a handle bounds its wait for a leader
		_, err := to.Status()
		answer <- err
	}()
	select {
	case err := <-answer:
		if errors.Is(err, ErrGone) {
			return Deleted
		}
		return result
	case <-stop:
		return InDoubt
	}
}
