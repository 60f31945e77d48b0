package replica

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/store/segment"
)

// failedRead is a read of a member's copy that the disk has refused.
type failedRead struct {
	err   error
	since time.Time
	again func() error // repeats the read
	mend  func()       // replaces what cannot be read; nil if that takes a new copy of the group
}

// readWatch holds a member's first failed read until that succeeds. It is safe for concurrent use.
type readWatch struct {
	failed atomic.Pointer[failedRead]
	wake   chan struct{} // capacity 1
}

// note records err if it is a read error. again and mend are for failedRead.
func (w *readWatch) note(err error, again func() error, mend func()) {
	if !diskread.Failed(err) {
		return
	}
	if w.failed.CompareAndSwap(nil, &failedRead{err, time.Now(), again, mend}) {
		tasks.Signal(w.wake)
	}
}

func (w *readWatch) err() error {
	if f := w.failed.Load(); f != nil {
		return f.err
	}
	return nil
}

// watchReads reports failed reads and sees them through, until the member closes.
func (g *Group) watchReads() {
	w := &g.member.reads
	for tasks.Await(w.wake, g.stop) {
		f := w.failed.Load()
		g.opts.Logger.Error("this node cannot read its copy of replicated queues, and tries again",
			"group", g.opts.ID, "error", f.err, "remedy", diskread.Remedy)
		if !g.outlast(f) {
			return
		}
		w.failed.Store(nil)
		g.opts.Logger.Info("this node can read its copy of replicated queues again", "group", g.opts.ID)
	}
}

// outlast repeats a read until it no longer fails, and reports false if the member closes first.
// Meanwhile another member leads, and after readPatience the data is replaced from a verified copy.
func (g *Group) outlast(f *failedRead) bool {
	for tasks.SleepUnless(g.stop, g.opts.Timeout/2) {
		err := f.again()
		if !diskread.Failed(err) {
			return true
		}
		if f.mend == nil && g.hasOthers() && g.raft.State() == raft.Leader {
			go g.yield(err)
		}
		switch {
		case !diskread.OfDisk(err) || time.Since(f.since) < g.opts.readPatience:
		case f.mend != nil:
			f.mend()
		case g.opts.Streams:
			g.member.streams.refetchTails()
		default:
			g.seekReplacement()
		}
	}
	return false
}

// watchFile records a failed call of readLocal.
func (s *streamStore) watchFile(id segment.ID, t segment.Target, limit int64, file *segment.Unreadable) {
	s.m.reads.note(file, func() error {
		f, _, err := s.readLocal(id.Queue, t, limit)
		f.Buffer.Done()
		if next, ok := errors.AsType[*segment.Unreadable](err); ok {
			file = next // one read may need several files
		}
		return err
	}, func() { s.refetchFile(id, file) })
}

// refetchFile replaces a segment file, once it has all frames of that file from other members.
func (s *streamStore) refetchFile(id segment.ID, file *segment.Unreadable) {
	s.writing.Lock()
	defer s.writing.Unlock()
	st := s.m.view(id.Queue)
	if st.id != id {
		return
	}
	valid := st.flushed()
	var copies []segment.Frames
	for at := max(file.From, valid.From.Position); at < min(file.To, valid.To.Position); {
		target := segment.Target{Key: segment.ByPosition, Value: uint64(at)}
		f, err := s.fetch(request{id, valid, target, min(maxFetch, file.To-at)})
		if err != nil || f.From.Position > at || f.To.Position <= at {
			return // outlast tries again
		}
		copies, at = append(copies, f), f.To.Position
	}
	if len(copies) == 0 || s.segments.Remove(id, file.From) != nil {
		return
	}
	s.m.logger.Warn("a segment that stays unreadable is replaced from another member", "file", s.segments.Path(id, file.From))
	for _, f := range copies {
		if s.write(id, f) != nil {
			s.noteDamage(id, f.Range)
		}
	}
	s.g.scrubber.resave.Store(true) // a snapshot syncs the segments
}

// refetchTails writes the blocks that are still in the log to the segments, from the copies of other
// members. Compaction can then delete the entries that cannot be read.
func (s *streamStore) refetchTails() {
	s.writing.Lock()
	defer s.writing.Unlock()
	for _, st := range s.views(func(st *streamState) bool { return len(st.tail) > 0 }) {
		for rest := (segment.Range{From: st.tail[0].From, To: st.To}); rest.Bytes() > 0; {
			f, err := s.fetch(request{st.id, rest, atOffset(rest.From.Offset), maxFetch})
			if err != nil || f.From.Position != rest.From.Position || s.write(st.id, f) != nil {
				return // outlast tries again
			}
			s.change(st.id, func(live *streamState) { live.dropTail(f.To.Position) })
			rest.From = f.To
		}
	}
}
