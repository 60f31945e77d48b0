package migrate

import (
	"context"
	"time"

	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
)

// An auto-delete queue goes with its last consumer, even if that is the migration and has merely
// failed. The Keeper prevents that here. At RabbitMQ, the migration becomes a consumer only beside
// one of the applications, whose departure would otherwise delete the queue.

// fetches reports whether messages are taken with basic.get, which deletes no queue. That is the
// case unless the pair has a consumer at RabbitMQ.
func (s *situation) fetches() bool {
	return s.queues[s.from].AutoDelete && (s.unasked || s.consumers[there] == 0)
}

// anchors reports whether the transfer keeps an auto-delete queue at RabbitMQ alive for the
// consumers here.
func (s *situation) anchors() bool {
	return s.from == there && s.queues[there].AutoDelete && !s.fetches()
}

// staysAnchored is continues for a transfer that anchors. It waits for room instead of cancelling
// its consumer. Once that consumer is the last one, it takes the whole backlog to safety.
func (t *transfer) staysAnchored(stop, ctx context.Context) bool {
	for s := &t.last; stop.Err() == nil; tasks.Sleep(stop, roomPause) {
		if min(t.free, t.stride()) < t.prefetch || time.Since(s.at) > reviewPause {
			if t.review(ctx) != nil {
				return true // if the trouble is at RabbitMQ, the source fails too
			}
		}
		if !s.move || s.from != there {
			return false
		}
		if t.free >= t.stride() || s.consumers[there] == 0 {
			return true
		}
	}
	return true
}

// wouldDelete reports whether a cancellation would delete an auto-delete queue that has messages.
func (t *transfer) wouldDelete(ctx context.Context) bool {
	if !t.began.anchors() || ctx.Err() != nil {
		return false
	}
	s := t.look()
	now, err := t.r.pool.count(ctx, t.connKey(there), t.origin)
	if err == nil && now.ready > 0 && now.consumers > s.own(there) && tasks.Sleep(ctx, tick) { // a closed consumer counts for a moment
		now, err = t.r.pool.count(ctx, t.connKey(there), t.origin)
	}
	last := now.ready > 0 && now.consumers <= s.own(there)
	if err == nil {
		t.noteDanger(last)
	}
	return last
}

// noteDanger records whether a failure of the transfer would delete the queue at RabbitMQ.
func (t *transfer) noteDanger(last bool) {
	switch {
	case !t.began.anchors():
	case last:
		t.r.losses.add(lostBacklog(t.name), false)
	default:
		t.r.losses.avert(lostBacklog(t.name))
	}
}

// release ends the pin, after the source. A danger that has not passed by now is a loss, unless the
// queue has survived.
func (t *transfer) release(ctx context.Context) {
	if t.pin != nil {
		t.pin.Close()
		t.change(func(s *pairState) { s.pinned = false })
	}
	if loss := lostBacklog(t.name); t.began.anchors() && t.r.losses.pending(loss) {
		if now, err := t.r.pool.count(ctx, t.connKey(there), t.origin); err == nil && now.consumers > 0 {
			t.r.losses.avert(loss)
		} else {
			t.r.lose(loss)
		}
	}
}

// fetcher is a source without a consumer. Its caller acknowledges each batch before it asks for the
// next.
type fetcher struct {
	link.Getter
	ready  func(context.Context) (counts, error)
	window int64
	idle   tasks.Backoff
	pause  time.Duration
}

func (c *forwarder) attachFetcher(ctx context.Context, q *queueInfo, window int64) error {
	in := c.readingConnKey(c.connKey(c.from), q)
	getter, err := with(ctx, c.r.pool, in, func(conn link.Conn) (link.Getter, error) { return link.OpenGetter(ctx, conn, q.Queue) })
	if err != nil {
		return err
	}
	c.source = &fetcher{Getter: getter, window: window, idle: tasks.Backoff{First: 5 * time.Millisecond, Last: tick},
		ready: func(ctx context.Context) (counts, error) { return c.r.pool.count(ctx, c.connKey(c.from), q) }}
	c.change(func(s *pairState) { s.fetching[c.from], s.problems[c.worker] = true, nil })
	return nil
}

// Receive counts first, because an empty basic.get would pass for an application that wants messages.
func (f *fetcher) Receive(wait context.Context) (batch []link.Message, _ error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(wait), requestTimeout) // an interrupted call ends its channel
	defer cancel()
	for ; len(batch) == 0; f.pause = f.idle.Next() {
		if f.pause > 0 && !tasks.Sleep(wait, f.pause) {
			return nil, context.Cause(wait)
		}
		now, err := f.ready(ctx)
		for size, ok := 0, true; err == nil && ok && int64(len(batch)) < min(now.ready, f.window) && size < link.WindowBytes && wait.Err() == nil; {
			var m link.Message
			if m, ok, err = f.Get(ctx); ok {
				batch, size = append(batch, m), size+len(m.Body)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	f.pause = 0
	f.idle.Reset()
	return batch, nil
}
