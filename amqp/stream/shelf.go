package stream

import "github.com/brokerd/brokerd/amqp/queue"

// Shelve is Drop to the stream's clients. But the messages stay in the log until Drop follows, and
// Options.OnShelved gets a second engine that reads them. That one has no clients and no limits, and
// ends when s is dropped, stopped or deposed.
func (s *Stream) Shelve() {
	o := &s.opts
	var messages uint64
	var shelf *Stream
	err := s.locked(func() error {
		s.saveOffsets()
		messages = s.gaps.Count(s.bounds.First, s.next)
		// The second engine takes over what is still in flight. Its first commit waits for that.
		shelf = New(Options{ID: o.ID, Name: o.Name, Log: o.Log, Cache: o.Cache, Clock: o.Clock, Logger: o.Logger})
		shelf.next, shelf.time, shelf.gaps = s.next, s.time, s.gaps
		shelf.offsets = s.offsets.clone()
		s.shelf.Store(shelf)
		s.endLocked(queue.ErrGone, false)
		return nil
	})
	if err == nil {
		s.reportDeleted(messages)
		o.OnShelved(shelf)
	}
}

// endShelf ends the second engine of a shelved stream, and reports whether there was one.
func (s *Stream) endShelf() bool {
	shelf := s.shelf.Swap(nil)
	if shelf != nil {
		shelf.StepDown()
	}
	return shelf != nil
}

func (s *Stream) reportDeleted(messages uint64) {
	if s.opts.OnDeleted != nil && messages > 0 {
		s.opts.OnDeleted(messages)
	}
}
