package queue

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// scriptedTarget answers its publications with one function each.
type scriptedTarget struct {
	answers []func(*Publication)
	status  error
}

func (s *scriptedTarget) Publish(p *Publication) {
	s.answers[0](p)
	s.answers = s.answers[1:]
}

func (s *scriptedTarget) Status() (Status, error) { return Status{}, s.status }

func TestPublishAndWaitReportsTheWorstAnswer(t *testing.T) {
	t.Parallel()
	confirm := func(p *Publication) { p.Answer(nil) }
	lose := func(p *Publication) { p.Answer(ErrUnavailable) }
	fail := func(p *Publication) { p.Answer(errDiskRefuses) }
	ignore := func(*Publication) {}
	refuse := func(p *Publication) {
		p.Refuse(0)
		p.Answer(nil)
	}
	for name, c := range map[string]struct {
		first, second func(*Publication)
		status        error
		want          Result
	}{
		"confirmed":         {confirm, confirm, nil, Stored},
		"full":              {confirm, refuse, nil, Refused},
		"no leader":         {lose, refuse, nil, Unavailable},
		"failed write":      {fail, lose, nil, InDoubt},
		"no answer":         {confirm, ignore, nil, InDoubt},
		"deleted":           {confirm, refuse, ErrGone, Deleted},
		"leader lost later": {confirm, confirm, ErrUnavailable, Stored},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			to := &scriptedTarget{[]func(*Publication){c.first, c.second}, c.status}
			if got := PublishAndWait(ctx.Done(), to, &Publication{}, &Publication{}); got != c.want {
				t.Errorf("%s: got result %d, want %d", name, got, c.want)
			}
		})
	}
}

func TestPublishAndWaitSeesThroughTheConfirmOfADeletedQueue(t *testing.T) {
	t.Parallel()
	q := newQueue(newScriptLog(), NewMemory(0, 0))
	for _, want := range []Result{Stored, Deleted} {
		p := &Publication{}
		p.Block.Append(rec(1, 16, false))
		if got := PublishAndWait(nil, q, p); got != want {
			t.Errorf("got result %d, want %d", got, want)
		}
		q.Drop()
	}
}
