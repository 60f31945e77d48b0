package replica

import (
	"errors"
	"fmt"
	"path/filepath"
	"sort"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/store/segment"
)

var _ block.StreamLog = (*LeaderLog)(nil)

// StreamBounds implements block.StreamLog.
func (r *LeaderLog) StreamBounds(queue uint64) block.StreamBounds { return r.g.StreamBounds(queue) }

// StreamBounds returns the extent of a stream after the entries that this member has applied.
func (g *Group) StreamBounds(queue uint64) block.StreamBounds {
	st := g.member.view(queue)
	return block.StreamBounds{First: st.From.Offset, Next: st.To.Offset, LastBlock: max(st.lastBlock, st.From.Offset),
		FirstTime: st.firstTime, LastTime: st.To.Time, Bytes: st.Bytes()}
}

// ReadStream implements block.StreamLog. It reads from another member what this one lacks.
func (r *LeaderLog) ReadStream(queue, from uint64, limit int, blocks []block.StreamBlock) ([]block.StreamBlock, *block.Buffer, error) {
	f, _, err := r.g.member.streams.read(queue, atOffset(from), int64(limit))
	for b := range f.Blocks() {
		blocks = append(blocks, b)
	}
	return blocks, f.Buffer, err
}

func atOffset(offset uint64) segment.Target {
	return segment.Target{Key: segment.ByOffset, Value: offset}
}

// SeekOffset implements block.StreamLog.
func (r *LeaderLog) SeekOffset(queue, offset uint64) (block.StreamPlace, error) {
	place, next, err := r.seek(queue, atOffset(offset))
	place.Offset = max(place.Offset, min(offset, next))
	return place, err
}

// SeekTime implements block.StreamLog.
func (r *LeaderLog) SeekTime(queue uint64, t int64) (block.StreamPlace, error) {
	place, _, err := r.seek(queue, segment.Target{Key: segment.ByTime, Value: uint64(t)})
	return place, err
}

// SeekBytes implements block.StreamLog.
func (r *LeaderLog) SeekBytes(queue uint64, keep int64) (block.StreamPlace, error) {
	position := r.g.member.view(queue).To.Position - keep
	place, next, err := r.seek(queue, segment.Target{Key: segment.ByPosition, Value: uint64(position)})
	if err != nil || place.Position >= position {
		return place, err
	}
	return r.SeekOffset(queue, next)
}

// seek returns the start of the block that t selects, and the offset after that block.
func (r *LeaderLog) seek(queue uint64, t segment.Target) (_ block.StreamPlace, next uint64, err error) {
	f, st, err := r.g.member.streams.read(queue, t, 0)
	f.Buffer.Done()
	return block.StreamPlace{Offset: max(f.From.Offset, st.From.Offset), Time: f.To.Time, Position: f.From.Position}, f.To.Offset, err
}

// view returns a copy of a stream's state, which is zero if there is no such stream.
func (m *member) view(queue uint64) streamState {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if q := m.state.queues[queue]; q != nil && q.stream != nil {
		return *q.stream
	}
	return streamState{}
}

// read is readLocal with the other members as a fallback. If the block is damaged here and none has
// it either, the error is a *block.DamageError.
func (s *streamStore) read(queue uint64, t segment.Target, limit int64) (segment.Frames, streamState, error) {
	f, st, err := s.readLocal(queue, t, limit)
	if diskread.Failed(err) {
		if f, err = s.fetch(request{st.id, st.Range, t, limit}); err != nil {
			err = fmt.Errorf("a file of the stream %w", errTransient) // clients see this error
		}
		return f, st, err
	}
	if d, ok := errors.AsType[*segment.Damage](err); ok {
		if f, err = s.fetch(request{st.id, d.Range, t, limit}); err != nil {
			everywhere := !errors.Is(err, errUnanswered)
			if others, ok := errors.AsType[*segment.Damage](err); ok && others.To.Position < d.To.Position {
				d.To = others.To
			}
			damage := s.damageError(st.id, d.Range, !everywhere || s.g.hasOthers())
			damage.Everywhere = everywhere
			damage.File = filepath.Base(damage.File) // clients see this error
			return f, st, damage
		}
	}
	return f, st, err
}

func (s *streamStore) damageError(id segment.ID, r segment.Range, repairable bool) *block.DamageError {
	return &block.DamageError{Queue: id.Queue, First: r.From.Offset, Next: r.To.Offset, File: s.segments.Path(id, r.From.Position), Repairable: repairable}
}

// readLocal returns the block that t selects and more up to about limit bytes, and the state in
// which it found them. At the end of the stream it returns an empty range. The error is a
// *segment.Damage if this member lacks the block.
func (s *streamStore) readLocal(queue uint64, t segment.Target, limit int64) (segment.Frames, streamState, error) {
	for {
		st := s.m.view(queue)
		if st.Bytes() == 0 || t.After(st.To) {
			return segment.Frames{Range: segment.Range{From: st.To, To: st.To}}, st, nil
		}
		valid := st.flushed()
		if valid.Bytes() == 0 || t.After(valid.To) {
			tail := st.tail[sort.Search(len(st.tail), func(i int) bool { return !t.After(st.tail[i].To) }):]
			if f, err := s.m.readTail(st.id, tail, limit); err == nil || errors.Is(err, errTransient) {
				return f, st, err
			}
			if now := s.m.view(queue); now.id == st.id && now.flushed().To.Position <= tail[0].From.Position {
				return segment.Frames{}, st, &segment.Damage{Range: tail[0].Range} // the next flush records it
			}
			continue // the block has left the log meanwhile
		}
		valid, lacks := narrow(valid, st.gaps, t)
		if lacks {
			return segment.Frames{}, st, &segment.Damage{Range: valid}
		}
		f, err := s.segments.Read(st.id, valid, t, limit)
		if file, ok := errors.AsType[*segment.Unreadable](err); ok {
			s.watchFile(st.id, t, limit, file)
		}
		if d, ok := errors.AsType[*segment.Damage](err); ok {
			if now := s.m.view(queue); now.id != st.id || now.From.Position > d.From.Position {
				continue // trimmed meanwhile
			}
			if s.replayed() {
				s.noteDamage(st.id, d.Range)
			}
		}
		return f, st, err
	}
}

// narrow returns the gap in which t lies, or else the part of r around t that has no gap.
func narrow(r segment.Range, gaps []gap, t segment.Target) (_ segment.Range, isGap bool) {
	for _, g := range gaps {
		switch {
		case t.After(g.To):
			r.From = g.To
		case t.After(g.From) || g.From.Position == r.From.Position:
			return g.Range, true
		default:
			return segment.Range{From: r.From, To: g.From}, false
		}
	}
	return r, false
}

// replayed reports whether the state includes every trim for which segments were deleted.
func (s *streamStore) replayed() bool {
	if last, _ := s.g.log.LastIndex(); s.g.Applied() < min(last, s.replayTo.Load()) {
		return false
	}
	s.replayTo.Store(0)
	return true
}
