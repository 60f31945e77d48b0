package admin

import (
	"bytes"
	"context"
	"errors"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// streamEpoch is the epoch of every saved stream, because offsets outlive leaders and restarts.
const streamEpoch = "stream"

// saveStream is SaveQueue for a stream. One request fixes the end of the messages together with the
// stored offsets and publisher sequences, so that the three agree after a restore.
func (svc *backupService) saveStream(ctx context.Context, q *meta.Queue, r *adminv1.SaveQueueRequest, send func(*adminv1.SaveQueueResponse) error) error {
	if !r.GetStreams() {
		return status.Error(codes.FailedPrecondition, "it is a stream, which this release of brokerctl cannot save: upgrade brokerctl")
	}
	endTurn, err := svc.turns.saving.take(ctx)
	if err != nil {
		return err
	}
	defer endTurn()
	s, err := openStream(ctx, svc.broker, q.VHost, q.Name, auth.Read)
	if err != nil {
		return err
	}
	now, err := s.call(stream.Request{Op: stream.OpList})
	if err != nil {
		return err
	}
	from, next := min(now.Stats.First, now.Offset), now.Offset
	saved := &adminv1.SavedStream{FirstOffset: from, NextOffset: next, Offsets: saveNames(now.Offsets), Sequences: saveNames(now.Publishers)}
	for _, g := range now.Stats.Gaps {
		saved.Gaps = append(saved.Gaps, &adminv1.SavedGap{FirstOffset: g.First, NextOffset: g.Next})
	}
	end := &adminv1.SavedQueue{Moment: timestamppb.Now(), Stream: saved, Epoch: streamEpoch, Next: []uint64{next, s.arrivalBefore(next, now.Stats.Gaps)}}
	// The time of the base's last message tells this log from another one with the same ID: that of
	// another cluster, or one that was recovered after the loss of its majority.
	if base := r.GetFrom(); r.GetEpoch() == streamEpoch && len(base) == 2 && base[0] <= next && base[1] != 0 && s.arrivalBefore(base[0], now.Stats.Gaps) == base[1] {
		from, end.Partial = base[0], true
	}
	if err := send(&adminv1.SaveQueueResponse{Size: uint64(now.Stats.Bytes)}); err != nil {
		return err
	}
	out := blockWriter{send: func(b []byte) error { return send(&adminv1.SaveQueueResponse{Blocks: b}) }}
	if err := s.saveBlocks(&out, from, end); err != nil {
		return err
	}
	var present backup.Present
	// This counts gaps too, or a brokerctl that does not know them would find the backup damaged.
	if end.Messages = next - saved.FirstOffset; end.Messages > 0 {
		present.Add(backup.Run{First: saved.FirstOffset, Last: next - 1})
	}
	return send(&adminv1.SaveQueueResponse{Present: present.Data, End: end})
}

// saveBlocks writes the records from an offset to the stream's NextOffset. A restored stream can
// have no gap. So if retention overtakes the backup, or no member can read some offsets, saveBlocks
// advances FirstOffset, which discards the blocks before.
func (s *openedStream) saveBlocks(out *blockWriter, from uint64, end *adminv1.SavedQueue) error {
	saved := end.GetStream()
	for from < saved.NextOffset {
		r, err := s.call(stream.Request{Op: stream.OpRead, From: atOffset(from), Packed: true})
		switch d := r.Damage; {
		case d != nil && d.Everywhere && d.Next > from:
			from = min(d.Next, saved.NextOffset)
			end.Lost, saved.FirstOffset = end.Lost+backup.Gaps(saved).Count(saved.FirstOffset, from), from
			continue
		case d != nil: // the client tries again
			return status.Errorf(codes.Unavailable, "%v, and a member that may have them does not answer", d)
		case err != nil:
			return err
		}
		if r.Offset <= from {
			return status.Errorf(codes.Unavailable, "the stream ends at offset %d instead of %d", from, saved.NextOffset)
		}
		if len(r.Runs) == 0 {
			r.Runs = []stream.Run{{First: r.Offset}}
		}
		for _, run := range r.Runs {
			if run.First > from && from < saved.NextOffset {
				saved.FirstOffset = min(run.First, saved.NextOffset)
			}
			h, size := block.Header{Queue: s.def.ID, Base: run.First}, 0
			for from = run.First; size < len(run.Records) && from < saved.NextOffset; h.Count++ {
				from, size = from+stream.Span(run.Records[size:]), size+block.RecordLen(run.Records[size:])
			}
			if size == 0 {
				continue
			}
			if err := out.add(h, run.Records[:size]); err != nil {
				return err
			}
		}
	}
	return out.flush()
}

// arrivalBefore returns the time of the message before an offset, or 0 if it cannot be read.
func (s *openedStream) arrivalBefore(offset uint64, gaps stream.Gaps) uint64 {
	last := gaps.Back(offset, 1)
	r, err := s.call(stream.Request{Op: stream.OpRead, From: atOffset(last), Limit: 1})
	if err != nil || len(r.Runs) == 0 || r.Runs[0].First != last || offset == 0 {
		return 0
	}
	return uint64(block.ArrivedOf(r.Runs[0].Records))
}

func saveNames(list []stream.Named) (saved []*adminv1.SavedName) {
	for _, n := range list {
		saved = append(saved, &adminv1.SavedName{Name: []byte(n.Name), Value: n.Value})
	}
	return saved
}

func restoreNames(saved []*adminv1.SavedName) (list []stream.Named) {
	for _, n := range saved {
		list = append(list, stream.Named{Name: string(n.GetName()), Value: n.GetValue()})
	}
	return list
}

// restoreStream is RestoreQueue for a stream. A call without a SavedStream only probes its leader.
func (svc *backupService) restoreStream(ctx context.Context, q *meta.Queue, parts *requestReader) (messages uint64, _ error) {
	endTurn, err := svc.turns.restoring.take(ctx)
	if err != nil {
		return 0, err
	}
	defer endTurn()
	s, err := openStream(ctx, svc.broker, q.VHost, q.Name, auth.Write)
	if err != nil {
		return 0, err
	}
	saved := parts.next.GetStream()
	var had uint64 // from an earlier attempt, since nothing else enters a frozen stream
	if svc.broker.Frozen(q) {
		now, err := s.call(stream.Request{Op: stream.OpRestore}) // it waits for writes in flight
		if err != nil {
			return 0, err
		}
		had = now.Stats.Next
	}
	if err := s.advance(stream.Request{Op: stream.OpStats}, had); err != nil || saved == nil {
		return 0, err
	}
	start, next := saved.GetNextOffset(), saved.GetNextOffset()
	for blocks := backup.NewBlocks(parts); ; {
		runs, err := svc.nextRuns(ctx, blocks)
		if err != nil {
			return 0, err
		}
		if len(runs) == 0 {
			break
		}
		size := 0
		for _, run := range runs {
			size += len(run.Records)
		}
		if err := svc.checkRoom(q, size); err != nil {
			return 0, err
		}
		last := runs[len(runs)-1]
		start, next = min(start, runs[0].First), last.First+backup.Offsets(last.Records)
		if err := s.advance(stream.Request{Op: stream.OpRestore, Runs: runs}, max(next, had)); err != nil {
			return 0, err
		}
	}
	first := saved.GetFirstOffset()
	if start > first || first > next || next != saved.GetNextOffset() {
		return 0, violation("blocks", "got the offsets from %d to before %d, want %d to before %d", start, next, first, saved.GetNextOffset())
	}
	err = s.advance(stream.Request{Op: stream.OpRestore, Offset: next,
		Offsets: restoreNames(saved.GetOffsets()), Publishers: restoreNames(saved.GetSequences())}, next)
	if err == nil && start < first { // the first block began with messages that were trimmed
		_, err = s.call(stream.Request{Op: stream.OpTrim, From: atOffset(first)})
	}
	return backup.Gaps(saved).Count(first, next), err
}

// restoreBatch is the number of bytes at which restored blocks are committed.
const restoreBatch = 1 << 20

// nextRuns reads about restoreBatch bytes, and nothing at the end.
func (svc *backupService) nextRuns(ctx context.Context, blocks *backup.Blocks) (runs []stream.Run, _ error) {
	for size := 0; size < restoreBatch; {
		h, records, err := svc.nextBlock(ctx, blocks)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		runs = append(runs, stream.Run{First: h.Base, Count: int(h.Count), Records: bytes.Clone(records)})
		size += block.HeaderLen + len(records)
	}
	return runs, nil
}

// advance performs a step of a restore, after which the stream must end at next. The leader takes
// offsets that it already has for a repeated request, so it cannot notice a publisher by itself.
func (s *openedStream) advance(r stream.Request, next uint64) error {
	done, err := s.call(r)
	if err == nil && done.Stats.Next != next {
		return status.Errorf(codes.FailedPrecondition,
			"the stream continues at offset %d instead of %d: stop its publishers, delete it and restore again", done.Stats.Next, next)
	}
	return err
}
