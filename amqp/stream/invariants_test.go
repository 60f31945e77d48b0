package stream

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testchecks"
)

func TestInvariantsCanFail(t *testing.T) {
	t.Parallel()
	extentAt := func(offset uint64) *extent { return &extent{blocks: []block.StreamBlock{{First: offset, Count: 1}}} }
	// sound returns an engine with two cached blocks and a group, whose readers do not run.
	sound := func() (*Stream, *group) {
		s := New(Options{Log: &memoryLog{t: t, bounds: block.StreamBounds{LastBlock: 1, Next: 2}}})
		s.Begin()
		for _, join := range []bool{true, false} {
			r := &reader{s: s, c: new(queue.Consumer), opts: &queue.Reading{Group: "g", Member: 1, Join: join}}
			s.readers[r.c] = r
			s.join(r)
		}
		s.consumers = 1
		s.opts.Cache.add(s, extentAt(0))
		s.opts.Cache.add(s, extentAt(1))
		s.opts.Cache.timer.Stop()
		return s, s.groups["g"]
	}
	use := func(s *Stream) {
		_ = s.locked(func() error { return nil })
		s.committed(&write{op: block.Op{Desc: block.Desc{Base: 2}}, addition: addition{}})
	}
	s, _ := sound()
	use(s)
	for rule, spoil := range map[string]func(*Stream, *group){
		"First <= LastBlock":       func(s *Stream, _ *group) { s.bounds.LastBlock = 3 },
		"first repeats":            func(s *Stream, _ *group) { s.first.Add(1) },
		"only submitted offsets":   func(s *Stream, _ *group) { s.readable++ },
		"the open block":           func(s *Stream, _ *group) { s.open = new(write) },
		"only a frozen stream":     func(s *Stream, _ *group) { s.parked = []*queue.Publication{{}} },
		"an unsaved offset":        func(s *Stream, _ *group) { s.unsaved[new(named)] = struct{}{} },
		"consumers counts":         func(s *Stream, _ *group) { s.consumers++ },
		"the groups list":          func(_ *Stream, g *group) { g.readers = nil },
		"an empty group":           func(s *Stream, _ *group) { s.groups["other"] = new(group) },
		"another steps down":       func(_ *Stream, g *group) { g.leaving = g.active },
		"is a member":              func(_ *Stream, g *group) { g.members = nil },
		"has a time limit":         func(_ *Stream, g *group) { g.timer = new(time.Timer) },
		"has an active member":     func(_ *Stream, g *group) { g.active = nil },
		"only the active member":   func(_ *Stream, g *group) { g.readers[0].opts.Member++ },
		"have consecutive offsets": func(s *Stream, _ *group) { s.readable-- },
		"Cache.bytes is the sum":   func(s *Stream, _ *group) { s.opts.Cache.bytes++ },
		"lists its extents":        func(s *Stream, _ *group) { s.cached = s.cached[1:] },
		"are in offset order":      func(s *Stream, _ *group) { s.cached[0], s.cached[1] = s.cached[1], s.cached[0] },
	} {
		s, g := sound()
		spoil(s, g)
		testchecks.Breaks(t, rule, func() { use(s) })
	}
	r := &reader{s: s, ctx: t.Context(), c: &queue.Consumer{Receiver: &client{credit: 1}}}
	r.position.Store(1)
	testchecks.Breaks(t, "once and in order", func() { r.deliver(queue.Piece{Records: block.AppendRecord(nil, new(block.Record)), Count: 1}) })
}
