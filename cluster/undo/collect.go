package undo

import (
	"cmp"
	"context"
	"errors"
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/slots"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// gatherTime lets single departures grow to a batch. It also gives batches with different reasons
	// different times, by which a restore orders them.
	gatherTime = 100 * time.Millisecond
	// patience is how long the definition of a deleted queue waits for disk space.
	patience = time.Hour
)

// Source describes a queue to its collection.
type Source interface {
	// Ages returns its current values of undo and replay, or 0.
	Ages() (undo, replay time.Duration)
}

// collection copies the kept messages of one engine. One worker at a time runs it.
type collection struct {
	*Bins
	name   Name
	source Source
	engine *queue.Queue

	undoAge, replayAge time.Duration // the last that were set; 0 if unknown

	more, done, shelved bool      // see queue.UndoBuffer.Next
	emptied             time.Time // when the shelf had no more messages

	retry     tasks.Backoff
	postponed bool        // the last step was; see share.go
	excused   int64       // bytes; see excuse
	urgent    atomic.Bool // see Hurry
}

// Collect implements queue.Bin for the engine of a queue with a name.
func (b *Bins) Collect(n Name, s Source, engine *queue.Queue) {
	c := &collection{Bins: b, name: n, source: s, engine: engine, retry: tasks.Backoff{Last: time.Second}}
	c.noteAges()
	b.collecting.Store(c, nil)
	c.schedule(gatherTime)
}

// noteAges follows the queue's settings. Messages that wait keep their age when a key is removed.
func (c *collection) noteAges() {
	undo, replay := c.source.Ages()
	c.undoAge, c.replayAge = cmp.Or(undo, c.undoAge), cmp.Or(replay, c.replayAge)
}

// step does the next piece of work, and returns the pause before the following one.
func (c *collection) step(ctx context.Context) (pause time.Duration, over bool) {
	var err error
	if c.done {
		err = c.clearShelf(ctx, c.name, c.engine.ID(), c.emptied)
		over = err == nil
	} else {
		err = c.copyOrGiveWay(ctx)
		c.emptied = time.Now()
		over = c.done && !c.shelved
	}
	c.postponed = errors.Is(err, errPostponed)
	if c.postponed {
		return postponeTime, false
	}
	if err != nil {
		return c.retry.Next(), over
	}
	c.retry.Reset()
	if c.more || c.done {
		return 0, over
	}
	return gatherTime, false
}

// copyOrGiveWay is copyBatch. While that fails, the queue holds its kept messages for any time, unless
// they take space that a disk needs.
func (c *collection) copyOrGiveWay(ctx context.Context) error {
	err := c.copyBatch(ctx)
	if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, errPostponed) && c.burdens(c.engine.ID(), c.engine.Undo().Bytes, c.excuse) {
		c.miss(c.name, c.engine.Undo().Drop(), diskShort)
	}
	if c.excused > 0 && (err == nil || c.done) {
		c.excuse(0, 0)
	}
	return err
}

// copyBatch stores and releases the next batch.
func (c *collection) copyBatch(ctx context.Context) error {
	if c.Short() && c.engine.Undo().Bytes() > 0 {
		return errNoRoom
	}
	if c.postponed && c.mayPostpone() {
		return errPostponed
	}
	turn := c.turns.Take(ctx, slots.Owner{Name: c.name.VHost.Name}, 1)
	if turn == nil {
		return ctx.Err()
	}
	defer turn.Release()
	batch, shelved, err := c.engine.Undo().Next(ctx)
	if c.done, c.shelved = batch == nil, shelved; c.done || err != nil {
		return err
	}
	c.noteAges()
	age := c.undoAge
	if shelf := c.opts.State().Shelf(c.engine.ID()); batch.Reason == queue.KeptAcked {
		age = c.replayAge
	} else if shelf != nil {
		age = time.Duration(shelf.Shelved.Age) * time.Millisecond
	}
	reason := Reasons[batch.Reason-1]
	if c.opts.State().RecordStream(c.name.stream(reason)) == nil && c.mayPostpone() {
		return errPostponed
	}
	to, err := c.ensure(ctx, c.name, reason, age)
	if err != nil {
		return err
	}
	list, messages := publications(c.engine.ID(), batch, c.name.Kind() == KindExchange)
	if err := c.store.Publish(ctx, to, list...); err != nil {
		return err
	}
	c.engine.Undo().Release(batch)
	c.kept.Add(messages)
	c.miss(c.name, batch.Damaged, "they were damaged")
	c.more = batch.More
	return nil
}

// publications numbers the messages of a batch, in a run that depends on all of them. A bin thus
// takes the same batch only once, also from the queue's next engine, and any other in full.
func publications(from uint64, batch *queue.KeptBatch, delayed bool) (list []*queue.Publication, messages uint64) {
	var run uint64
	mix := func(n uint64) { run = bits.RotateLeft64((run^n)*0x9e3779b97f4a7c15, 29) }
	var p *queue.Publication
	for i := range batch.Pieces {
		for offset, r := range batch.Pieces[i].All {
			if len(r.Properties) == 0 { // a filler, which the queue has put in the place of a damaged record
				batch.Damaged++
				continue
			}
			if delayed {
				packDue(&r)
			}
			if messages++; p == nil || !p.Block.Fits(&r) {
				p = &queue.Publication{SenderRetains: true, Origin: &queue.Origin{Queue: from, First: messages, Open: 1}}
				p.Block.Records = block.GetArena(min(len(batch.Pieces[i].Records)*(len(batch.Pieces)-i), block.TargetLen))
				list = append(list, p)
			}
			p.Block.Append(&r)
			mix(offset)
			mix(uint64(r.Arrived)) // a restart can reuse an offset
		}
	}
	for _, p := range list {
		p.Origin.Run = run | 1
	}
	return list, messages
}

var errEarly = errors.New("the deletion is still taking effect")

// clearShelf stores the definition of a deleted queue whose messages are in the bins, and ends it.
func (b *Bins) clearShelf(ctx context.Context, n Name, id uint64, emptied time.Time) error {
	s := b.opts.State()
	shelf := s.Shelf(id)
	if !s.Deleted(id) {
		return errEarly
	} else if shelf == nil {
		return nil
	}
	data, err := meta.MarshalQueue(shelf)
	if short := b.Short(); short && time.Since(emptied) < patience {
		return errNoRoom
	} else if err == nil && !short {
		err = b.note(ctx, n, definitions, time.Duration(shelf.Shelved.Age)*time.Millisecond, data)
	}
	if err != nil {
		return err
	}
	return b.drop(ctx, shelf)
}

// Waiting returns what has left the matching queues of this node up to t, and is not in a bin yet.
func (b *Bins) Waiting(match func(Name) bool, t time.Time) (list []Entry) {
	list = b.unroutableBuffers.waiting(match, t)
	for key := range b.copying.Range {
		c := key.(*streamCollection)
		if n := c.left.Load(); n > 0 && match(c.name) && !c.began.After(t) {
			list = append(list, Entry{Name: c.name, Reason: Deleted, Messages: n})
		}
	}
	for key := range b.collecting.Range {
		if c := key.(*collection); match(c.name) {
			for why, n := range c.engine.Undo().CountBefore(t) {
				if n > 0 {
					list = append(list, Entry{Name: c.name, Reason: Reasons[why-1], Messages: n})
				}
			}
		}
	}
	return list
}
