package queue

import (
	"errors"
	"testing"
	"testing/synctest"
)

func TestUseOvertakesExpiry(t *testing.T) {
	for name, use := range map[string]func(*testing.T, *Queue){
		"declare": func(_ *testing.T, q *Queue) { q.Touch() },
		"get":     func(_ *testing.T, q *Queue) { _, _, _, _ = q.Get(true) },
		"consume": func(t *testing.T, q *Queue) { q.Cancel(consume(t, q, newSink())) },
	} {
		synctest.Test(t, func(t *testing.T) {
			settings, expired := NoSettings, make(chan *Queue, 1)
			settings.Expires = 1000
			q := New(Options{ID: 1, Log: newScriptLog(), Settings: settings, Events: Events{OnExpired: func(q *Queue) { expired <- q }}})
			defer q.Stop()
			use(t, <-expired)
			if _, err := q.PrepareExpiry(); !errors.Is(err, ErrInUse) {
				t.Fatalf("expiry after a %s: %v, want %v", name, err, ErrInUse)
			}
			if _, err := (<-expired).PrepareExpiry(); err != nil {
				t.Errorf("the next expiry after a %s: %v", name, err)
			}
		})
	}
}

// The deletion may be committed at any time, so neither Resume nor Stop lets a use through.
func TestCondemnedServesNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(newScriptLog(), nil)
		if _, err := q.PrepareDelete(true, true); err != nil {
			t.Fatal(err)
		}
		q.Resume()
		p := &Publication{Batch: &Batch{First: 1, Last: 1}}
		p.Block.Append(rec(1, 16, false))
		p.Batch.Add()
		q.Publish(p)
		for name, call := range map[string]func() error{
			"consume": func() error { return q.Consume(&Consumer{Receiver: newSink()}) },
			"return":  func() error { return q.Consume(&Consumer{Receiver: newSink(), Returning: true}) },
			"get":     func() error { _, _, _, err := q.Get(true); return err },
			"status":  func() error { _, err := q.Status(); return err },
		} {
			if err := call(); !errors.Is(err, ErrUnavailable) {
				t.Errorf("%s: %v, want %v", name, err, ErrUnavailable)
			}
		}
		if q.Stop(); len(p.Batch.Refused()) != 1 {
			t.Error("the message was not refused")
		}
	})
}
