package migrate

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/contain"
)

// closable is a source that can only be closed.
type closable struct {
	link.Source
	closed bool
}

func (c *closable) Close() { c.closed = true }

func TestPanicStopsOnePair(t *testing.T) {
	t.Parallel()
	remote, err := scripted(t, map[string]string{"queues": `[{"vhost":"/","name":"a","messages":0},
		{"vhost":"/","name":"b","messages":0,"auto_delete":true},{"vhost":"/","name":"sound","messages":0}]`}).survey(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		r := new(Service).newRunner(&spec{Phase: finishing, VHosts: []string{"/"}})
		r.surveys = [2]*survey{there: remote, here: {}}
		r.match()
		for queue, want := range map[string]struct {
			steps  int
			closed bool
		}{"a": {1, true}, "b": {1, false}, "sound": {2, false}} {
			p, source, steps := r.pairs[name{"/", queue}], new(closable), 0
			for range 2 {
				p.spawn(t.Context(), 0, func() (bool, error) {
					if steps++; queue != "sound" {
						p.forwarders[0] = &forwarder{pair: p, from: there, source: source}
						panic(contain.Drill(queue))
					}
					return false, nil
				})
				r.workers.Wait()
				p.wake(t.Context())
				time.Sleep(2 * restPause) // simulated
			}
			if steps != want.steps || source.closed != want.closed {
				t.Errorf("%s: %d steps, closed is %t, want %+v", queue, steps, source.closed, want)
			}
		}
		if got := r.obstacles(); len(got) != 2 || !strings.Contains(got[0], contain.ErrInternal.Error()) {
			t.Errorf("obstacles %q", got)
		}
	})
}

func TestFinishLeavesOnlyRetryQueuesToExpire(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		use    func(*pairState)
		drains bool
	}{
		"no worker":            {func(*pairState) {}, false},
		"a worker at RabbitMQ": {func(s *pairState) { s.queues[there].worked = true }, true},
		"a worker here":        {func(s *pairState) { s.queues[here].worked = true }, true},
		"a worker that polls":  {func(s *pairState) { s.polled[here] = time.Now() }, true},
	} {
		s := pairState{queues: [2]*queueInfo{{ttl: true, deadLetters: true}, {ttl: true, deadLetters: true}}}
		c.use(&s)
		if _, drains := s.choose(&spec{Phase: finishing}, [2]int64{}); drains != c.drains {
			t.Errorf("with %s, a finish drains the queue: %t", name, drains)
		}
	}
}
