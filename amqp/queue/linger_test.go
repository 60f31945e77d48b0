package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/internal/clock"
)

func newLingering(t *testing.T) (*Queue, patientLog) {
	log := patientLog{newScriptLog()}
	q := New(Options{ID: 1, Durable: true, Log: log, Features: Features{Lingers: func() bool { return true }}})
	t.Cleanup(q.Stop)
	return q, log
}

// publishUnawaited publishes as another node does, and reports whether the queue has answered.
func publishUnawaited(q *Queue, id uint64, size int) bool {
	p := &Publication{Unawaited: true, Batch: &Batch{Complete: func(b *Batch) { b.Completed = true }}}
	p.Block.Append(rec(id, size, true))
	p.Batch.Add()
	q.Publish(p)
	synctest.Wait()
	return p.Batch.Completed
}

func TestConfirmDoesNotLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, log := newLingering(t)
		consume(t, q, newSink())
		q.call(func() { q.log.grace.balance = time.Second })
		for id := range uint64(20) {
			if !publishUnawaited(q, id, 100) {
				t.Fatal("a publisher waits for a write that lingers")
			}
		}
		confirm := publish(q, 20, 21, 100, true)
		synctest.Wait()
		if len(log.pending) != 2 || log.pending[1].Due != 0 || confirm.Completed {
			t.Fatalf("%d writes, confirmed %t; want one that lingers, and an urgent one for the confirm", len(log.pending), confirm.Completed)
		}
		if wait := time.Duration(log.pending[0].Due - clock.Steady(time.Now())); wait < lingerStep || wait > 2*lingerStep {
			t.Errorf("the write waits for %v", wait)
		}
	})
}

func TestLingeringIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 20_000
		q, log := newLingering(t)
		c, id := consume(t, q, newSink()), uint64(0)
		for ; publishUnawaited(q, id, size); id++ {
			if id*size > maxLingering {
				t.Fatal("a log that writes nothing does not hold the publisher back")
			}
		}
		ack(q, c, 0, id/2)
		log.flush(q)
		if n := q.pager.mem.lingering.n.Load(); n != 0 {
			t.Errorf("%d bytes still count after acknowledgements and writes", n)
		}
	})
}

// urgent returns how many of the pending ops would start a commit.
func (l *scriptLog) urgent() (n int) {
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, op := range l.pending {
		if !op.Lazy {
			n++
		}
	}
	return n
}

func TestReplicatedBacklogSharesCommits(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *Queue){
		"time":      func(*testing.T, *Queue) { time.Sleep(lazyWait) },
		"size":      func(_ *testing.T, q *Queue) { publishUnawaited(q, 0, maxLazyBytes) },
		"a confirm": func(_ *testing.T, q *Queue) { publish(q, 0, 1, 100, true) },
		"a consumer": func(t *testing.T, q *Queue) {
			if err := q.Consume(&Consumer{Receiver: newSink(), Prefetch: 8}); err != nil {
				t.Fatal(err)
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			log := newScriptLog()
			q := New(Options{ID: 1, Replicated: true, Log: log, Features: Features{Lingers: func() bool { return true }}})
			defer q.Stop()
			q.Begin()
			publishUnawaited(q, 0, 100)
			if log.urgent() == 0 {
				t.Fatal("a message waits without a backlog")
			}
			publish(q, 0, minLazyBacklog, 100, true)
			log.flush(q)
			for id := range uint64(20) {
				if publishUnawaited(q, id, 100) || log.urgent() > 0 {
					t.Fatal("a message behind a backlog is answered early, or starts a commit")
				}
			}
			end(t, q)
			if log.urgent() == 0 {
				t.Errorf("%s does not end the wait", name)
			}
		})
	}
}
