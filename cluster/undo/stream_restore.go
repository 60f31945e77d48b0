package undo

import (
	"context"
	"errors"
	"slices"

	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/meta"
)

// ErrWouldDisplace means that the size limit of a stream would remove its own messages for the restored ones.
var ErrWouldDisplace = errors.New("the stream has new messages, which its max-length-bytes would remove to make room: " +
	"raise that limit, or restore to another stream")

// StreamTarget is the stream that gets the messages of deleted ones.
type StreamTarget struct {
	Call   func(stream.Request) (stream.Response, error)
	Limits stream.Settings
}

// StreamRestore is one restore of deleted streams. It needs no claim, because the target takes each
// message once.
type StreamRestore struct {
	To     StreamTarget // without Call in a dry run whose target does not exist yet
	DryRun bool
	// Progress is told of each further number of messages. Its error ends the restore.
	Progress func(messages uint64) error

	// Shifted reports that messages have got other offsets, so that the stored offsets are left out.
	Shifted bool
	// Trimmed reports that the limits of the target remove some of the messages, so that all stay kept.
	Trimmed bool
}

// selects reports whether the deletion of the stream in v is selected.
func (s Selection) selects(v bin) bool {
	at := v.keptSince().UnixMilli()
	return slices.Contains(s.Reasons, Deleted) && at >= s.Since.UnixMilli() && (s.Until.IsZero() || at <= s.Until.UnixMilli())
}

// RestoreStreams appends the selected deleted streams of a name to r.To, oldest first. It ignores s.Match.
func (b *Bins) RestoreStreams(ctx context.Context, n Name, s Selection, r *StreamRestore) error {
	if err := b.opts.CatchUp(ctx); err != nil { // another node may just have created a bin
		return err
	}
	for _, v := range binsIn(b.opts.State(), n.is) {
		if v.isCopy() && s.selects(v) {
			if err := b.restoreStream(ctx, v, r); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *Bins) restoreStream(ctx context.Context, v bin, r *StreamRestore) error {
	// The shelf is asked for first: once that has ended, the bin is complete.
	filling := slices.ContainsFunc(v.Shelves(b.opts.State()), func(q *meta.Queue) bool { return copyKind(q.ID) == v.kind })
	c, err := newCopier(b.caller(ctx, v.def))
	if err != nil {
		return err
	}
	if r.To.Call == nil {
		return r.Progress(c.left())
	}
	has, err := r.To.Call(stream.Request{Op: stream.OpSequence, Name: v.publisher()})
	if err != nil {
		return err
	}
	c.next = max(c.next, has.Offset)
	shifted, limits := has.Stats.Next != has.Offset, r.To.Limits
	if shifted && has.Stats.Bytes > 0 && c.left() > 0 && limits.MaxBytes > 0 && has.Stats.Bytes+c.stats.Bytes > limits.MaxBytes {
		return ErrWouldDisplace
	}
	if r.DryRun {
		r.Shifted = r.Shifted || (shifted && c.left() > 0)
		r.Trimmed = r.Trimmed || b.exceeds(c.stats, limits)
		return r.Progress(c.left())
	}
	for !c.finished {
		messages, err := b.copyPart(v, c, r.To.Call)
		if err != nil {
			return err
		}
		if messages > 0 {
			r.Shifted = r.Shifted || !c.aligned
			b.restored.Add(messages)
			b.opts.OnRestored(v.Name, Deleted, v.keptSince(), messages)
		}
		if err := r.Progress(messages); err != nil {
			return err
		}
	}
	if b.exceeds(c.stats, limits) {
		r.Trimmed = true
	} else if !filling {
		return b.drop(ctx, v.def)
	}
	return nil
}

// exceeds reports whether limits would remove messages of a stream at once.
func (b *Bins) exceeds(s stream.Stats, limits stream.Settings) bool {
	tooOld := limits.MaxAge > 0 && s.First < s.Next && s.FirstTime < b.opts.Clock().Ago(limits.MaxAge)
	return tooOld || (limits.MaxBytes > 0 && s.Bytes > limits.MaxBytes)
}
