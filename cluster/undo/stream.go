package undo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/internal/slots"
)

// The bin of a deleted stream is a copy of it, with its offsets, times and stored offsets. Those
// times say nothing about the deletion, so the bin has no limit of age, and expires as a whole.

const (
	copyPrefix      = "deleted-"
	publisherPrefix = "amq.undo."
	// The arguments of such a bin, in milliseconds.
	argKeptSince, argKeptFor = "kept-since", "kept-for"
)

// copyKind returns the kind of the bin for the stream with an id.
func copyKind(id uint64) string { return fmt.Sprint(copyPrefix, id) }

func (v bin) isCopy() bool { return strings.HasPrefix(v.kind, copyPrefix) }

func (v bin) keptSince() time.Time { return time.UnixMilli(v.argument(argKeptSince).Int) }

// reason returns why the messages of v have left.
func (v bin) reason() string {
	if v.isCopy() {
		return Deleted
	}
	return v.kind
}

// publisher returns the name under which a stream stores how much of v it has. Backups and standbys
// carry it to clusters with other ids, so it includes the time.
func (v bin) publisher() string {
	return fmt.Sprintf("%s%d.%d", publisherPrefix, v.def.ID, v.keptSince().UnixMilli())
}

// HasRestored reports whether a restore has given messages to a stream.
func (t StreamTarget) HasRestored() bool {
	a, err := t.Call(stream.Request{Op: stream.OpList})
	return err == nil && slices.ContainsFunc(a.Publishers, func(p stream.Named) bool { return strings.HasPrefix(p.Name, publisherPrefix) })
}

// expireCopies deletes the bins of deleted streams whose time is over.
func (b *Bins) expireCopies(ctx context.Context, all []bin) {
	for _, v := range all {
		if v.isCopy() && v.keptSince().UnixMilli() < b.opts.Clock().Ago(v.age().Milliseconds()) {
			_ = b.drop(ctx, v.def) // the next round tries again
		}
	}
}

// copier passes one stream to another.
type copier struct {
	from    call
	stats   stream.Stats
	offsets []stream.Named
	next    uint64
	// finished says that the target has all, and aligned that it has the same offsets.
	finished, aligned bool
}

func newCopier(from call) (*copier, error) {
	a, err := from(stream.Request{Op: stream.OpList})
	if err != nil {
		return nil, err
	}
	offsets := slices.DeleteFunc(a.Offsets, func(o stream.Named) bool { return o.Name == freedMark })
	return &copier{from: from, stats: a.Stats, offsets: offsets, next: a.Stats.First}, nil
}

func (c *copier) left() uint64 { return c.stats.Count(c.next, c.stats.Next) }

// copyPart passes on the next messages for the bin v, or from it, and returns their number.
func (b *Bins) copyPart(v bin, c *copier, to call) (messages uint64, _ error) {
	part, err := b.readFrom(v.Name, c.from, c.next)
	if err != nil {
		return 0, err
	}
	if part.Stats.Next < c.stats.Next { // a deleted bin answers like an empty one
		return 0, ErrOvertaken
	}
	r := stream.Request{Op: stream.OpAppendCopy, Name: v.publisher(), Runs: part.Runs, Offset: part.Offset}
	last := part.Offset >= c.stats.Next
	if last {
		r.Offsets = c.offsets
	}
	a, err := to(r)
	if err != nil {
		return 0, err
	}
	if a.Offset < part.Offset { // likewise
		return 0, records.ErrUnavailable
	}
	if len(part.Runs) > 0 {
		messages = c.stats.Count(part.Runs[0].First, part.Offset)
	}
	c.next, c.finished, c.aligned = part.Offset, last, a.Found
	return messages, nil
}

// streamCollection moves a deleted stream to its bin. One goroutine runs it.
type streamCollection struct {
	*Bins
	name  Name
	id    uint64
	shelf stream.Caller
	began time.Time
	left  atomic.Uint64 // messages that are not in the bin yet

	copier *copier
}

// CollectStream stores the shelf of the stream with an id, and then ends it. If its engine ends
// first, the next one continues. It does not block.
func (b *Bins) CollectStream(n Name, id uint64, shelf stream.Caller) {
	c := &streamCollection{Bins: b, name: n, id: id, shelf: shelf, began: time.Now()}
	b.opts.Tasks.Spawn(func() {
		b.copying.Store(c, nil)
		defer b.copying.Delete(c)
		for over, staying := false, b.opts.Tasks.Staying(); !over && staying.Err() == nil; {
			_ = persist(staying, func(ctx context.Context) (err error) { // it fails only when the node stops
				over, err = c.step(ctx)
				return err
			})
		}
	})
}

// step does the next piece of work. Unless that fails, over says whether it was the last.
func (c *streamCollection) step(ctx context.Context) (over bool, _ error) {
	s := c.opts.State()
	def := s.Shelf(c.id)
	now, err := c.shelf.Call(stream.Request{Op: stream.OpStats})
	c.left.Store(now.Stats.Count(now.Stats.First, now.Stats.Next))
	switch {
	case errors.Is(err, queue.ErrUnavailable):
		return true, nil
	case !s.Deleted(c.id):
		return false, errEarly
	case def == nil:
		return true, nil
	case c.copier != nil && c.copier.finished:
		return true, c.clearShelf(ctx, c.name, c.id, c.began)
	}
	err = c.move(ctx, def)
	if err == nil || errors.Is(err, context.Canceled) || !c.burdens(c.id, func() int64 { return now.Stats.Bytes }, nil) {
		return false, err
	}
	if err = c.drop(ctx, def); err == nil {
		c.miss(c.name, int(c.left.Load()), diskShort)
	}
	return true, err
}

// move copies the next messages and removes them from the shelf, so that no disk has the stream twice.
func (c *streamCollection) move(ctx context.Context, shelf *meta.Queue) (err error) {
	if c.Short() {
		return errNoRoom
	}
	if c.copier == nil {
		if c.copier, err = newCopier(c.shelf.Call); err != nil {
			return err
		}
	}
	turn := c.turns.Take(ctx, slots.Owner{Name: c.name.VHost.Name}, 1)
	if turn == nil {
		return ctx.Err()
	}
	defer turn.Release()
	v, err := c.ensureCopy(ctx, shelf)
	if err != nil {
		return err
	}
	messages, err := c.copyPart(v, c.copier, c.caller(ctx, v.def))
	if err != nil {
		return err
	}
	c.kept.Add(messages)
	c.left.Store(c.copier.left())
	_, err = c.shelf.Call(stream.Request{Op: stream.OpTrim, From: atOffset(c.copier.next)})
	return err
}

func (c *streamCollection) ensureCopy(ctx context.Context, shelf *meta.Queue) (bin, error) {
	v := bin{Name: c.name, kind: copyKind(c.id)}
	v.def = c.opts.State().RecordStream(v.stream(v.kind))
	if v.def != nil {
		return v, nil
	}
	args := wire.Table{
		{Name: argKeptSince, Value: wire.Int64(c.opts.Clock().Now())},
		{Name: argKeptFor, Value: wire.Int64(shelf.Shelved.Age)},
	}
	r, err := c.opts.Propose(ctx, meta.DeclareRecords(v.stream(v.kind), args.Encode(), c.opts.NodeID))
	v.def = r.Queue
	return v, err
}
