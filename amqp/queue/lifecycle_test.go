package queue

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/msgstat"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
)

// specimen is a queue with an unacknowledged message, and a ready one that expires in a second.
type specimen struct {
	*Queue
	script   *scriptLog
	sink     *sink
	consumer *Consumer
	held     uint64 // offset of the unacknowledged message
	routed   atomic.Bool
}

func newSpecimen(t *testing.T, staleRoutes bool) *specimen {
	s := &specimen{script: newScriptLog(), sink: &sink{room: 1}}
	o := Options{ID: 1, Log: s.script, Bin: idleBin{}, Settings: NoSettings}
	o.Now = func() int64 { return time.Now().UnixMilli() }
	o.Settings.DeadLetters = true
	o.Router.DeadLetter = func(l *DeadLetterBatch) {
		s.routed.Store(true)
		l.Done()
	}
	if staleRoutes {
		o.Router.WhenCurrent = func(func()) {}
	}
	s.Queue = New(o)
	s.consumer = consume(t, s.Queue, s.sink)
	p, expiring := new(Publication), rec(1, 8, false)
	expiring.Deadline = o.Now() + 1000
	p.Block.Append(rec(0, 8, false))
	p.Block.Append(expiring)
	s.Publish(p)
	s.rest()
	s.held = s.sink.offsets[0]
	return s
}

func (s *specimen) rest() {
	synctest.Wait()
	s.script.flush(s.Queue)
	synctest.Wait()
}

func (s *specimen) total(kind msgstat.Kind) uint64 {
	s.rest()
	return s.Totals()[kind]
}

// specimenProbes each try one thing, and report whether the queue has done it.
var specimenProbes = []struct {
	name string
	try  func(*specimen) bool
}{
	{"accept", func(s *specimen) bool {
		publish(s.Queue, 2, 3, 8, false)
		return s.total(msgstat.Published) == 3
	}},
	{"settle", func(s *specimen) bool {
		ack(s.Queue, s.consumer, s.held, s.held)
		return s.total(msgstat.Acknowledged) == 1
	}},
	{"deliver", func(s *specimen) bool {
		s.sink.Unreserve(nil, 1)
		s.Wake(s.consumer)
		return s.total(msgstat.Delivered) == 2
	}},
	{"no-ack", func(s *specimen) bool {
		go s.Get(true)
		return s.total(msgstat.Got.NoAckIf(true)) == 1
	}},
	{"expire", func(s *specimen) bool {
		time.Sleep(2 * time.Second)
		return s.total(msgstat.Discarded) == 1
	}},
	{"dead-letter", func(s *specimen) bool {
		s.Settle(&Settlement{Consumer: s.consumer, Outcome: Drop, Ranges: []Range{{s.held, s.held}}})
		s.rest()
		return s.routed.Load()
	}},
	{"operate", func(s *specimen) bool {
		return s.succeeds(func() error {
			_, err := s.Purge()
			return err
		})
	}},
	{"edit", func(s *specimen) bool {
		return s.succeeds(func() error { return s.Remove(s.held + 1) })
	}},
}

// succeeds reports whether call returns nil before any time passes.
func (s *specimen) succeeds(call func() error) bool {
	var ok atomic.Bool
	go func() { ok.Store(call() == nil) }()
	s.rest()
	return ok.Load()
}

func (s *specimen) reserve() error {
	_, err := s.Query(nil, Query{Kind: QueryReplace, Request: &enginev1.ReplaceRequest{Id: 1}})
	return err
}

// TestWhatAQueueDoes records what clients see of a queue in each state, role and suspension.
func TestWhatAQueueDoes(t *testing.T) {
	const all = "accept settle deliver no-ack expire dead-letter operate edit"
	with := func(changes ...Settings) func(*specimen) {
		return func(s *specimen) {
			for _, c := range changes {
				set := s.opts.Settings
				set.Paused, set.Frozen, set.Role = c.Paused, c.Frozen, c.Role
				s.Configure(set)
				s.rest()
			}
		}
	}
	for _, c := range []struct {
		name, want string
		enter      func(*specimen)
	}{
		{"open", all, with()},
		{"prepared", "", func(s *specimen) { _, _ = s.PrepareDelete(false, false) }},
		{"resumed", all, func(s *specimen) {
			_, _ = s.PrepareDelete(false, false)
			s.Resume()
		}},
		{"condemned", "", func(s *specimen) {
			s.call(func() { s.condemn() })
			s.Resume()
		}},
		{"incoming", "", func(s *specimen) { s.call(s.pauseForClients) }},
		{"moving", "", func(s *specimen) { _ = s.StartHandoff().Pause(context.Background()) }},
		{"gone", "", (*specimen).Drop},
		{"shelved", "", (*specimen).Shelve},
		{"stopped", "", (*specimen).Stop},
		{"stepped down", "", (*specimen).StepDown},

		{"paused", "accept settle expire dead-letter operate edit", with(Settings{Paused: true})},
		{"frozen", "settle dead-letter operate edit", with(Settings{Frozen: true})},
		{"thawed", all, with(Settings{Frozen: true}, Settings{})},
		{"inherited", all, with(Settings{Role: Inherited})},
		{"halted", "accept settle operate edit", with(Settings{Role: Halted})},
		{"halted and frozen", "accept settle operate edit", with(Settings{Role: Halted, Frozen: true})},
		{"serving again", all, with(Settings{Role: Halted}, Settings{})},
		{"copy", "settle operate edit", with(Settings{Role: Copy})},

		{"quiesced", "accept settle deliver expire dead-letter operate edit", func(s *specimen) { Quiesce(s.Queue) }},
		{"quiesced twice, resumed once", "accept settle deliver expire dead-letter operate edit", func(s *specimen) {
			Quiesce(s.Queue)
			Quiesce(s.Queue)()
		}},
		{"quiesced and resumed", all, func(s *specimen) { Quiesce(s.Queue)() }},
		{"reserved", "accept settle expire dead-letter operate edit", func(s *specimen) { _ = s.reserve() }},
		{"draining", "accept settle deliver no-ack expire dead-letter operate", func(s *specimen) { s.deadLetters.drain() }},
		{"stale routes", "accept settle deliver no-ack expire operate edit", with()},
		{"backup", "accept settle deliver no-ack expire operate edit", func(s *specimen) { s.PauseTransit(time.Hour) }},
		{"after a backup", all, func(s *specimen) {
			s.PauseTransit(time.Hour)
			s.PauseTransit(time.Hour)
			s.PauseTransit(0)
		}},
	} {
		var does []string
		for _, probe := range specimenProbes {
			synctest.Test(t, func(t *testing.T) {
				s := newSpecimen(t, c.name == "stale routes")
				c.enter(s)
				s.rest()
				if probe.try(s) {
					does = append(does, probe.name)
				}
				s.Drop()
				s.rest()
			})
		}
		if got := strings.Join(does, " "); got != c.want {
			t.Errorf("%s: the queue does %q, want %q", c.name, got, c.want)
		}
	}
}

func TestCondemnedQueueReservesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSpecimen(t, false)
		defer s.Drop()
		s.call(func() { s.condemn() })
		if err := s.reserve(); !errors.Is(err, ErrUnavailable) {
			t.Errorf("got %v, want %v", err, ErrUnavailable)
		}
	})
}

func TestSettingsStayAsGiven(t *testing.T) {
	want := byRoutingKey(1)
	want.Role, want.Expires = Copy, 1
	q := New(Options{ID: 1, Log: newScriptLog(), Settings: want, Events: Events{OnExpired: func(*Queue) {}}})
	defer q.Stop()
	q.call(func() {
		if q.set != want {
			t.Errorf("the settings are %+v, want %+v", q.set, want)
		}
		if q.groups != nil || q.idle.timer != nil {
			t.Error("a copy has an index of groups, or can expire")
		}
	})
}
