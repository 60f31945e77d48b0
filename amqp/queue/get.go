package queue

import (
	"fmt"
	"time"

	"github.com/brokerd/brokerd/amqp/msgstat"
)

// getCall is a basic.get that waits for its turn.
type getCall struct {
	noAck     bool
	piece     Piece
	remaining int
	ok        bool
	err       error
	done      chan struct{}
	until     time.Time // when the caller stops waiting; zero for never
	// asked is set once the call waits for earlier publishes to commit, and current once they have.
	// Only a queue that withholds messages or has groups uses them.
	asked, current bool
	recalled       bool // see Queue.recall
}

// Get implements Handle.
func (q *Queue) Get(noAck bool) (Piece, int, bool, error) { return q.GetUntil(noAck, time.Time{}) }

// GetUntil is Get with a deadline. If the call's turn comes after until, it takes no message and
// returns ErrUnavailable.
func (q *Queue) GetUntil(noAck bool, until time.Time) (Piece, int, bool, error) {
	g := &getCall{noAck: noAck, until: until, done: make(chan struct{})}
	q.postInline(&item{fn: func() {
		q.idle.restart()
		q.gets = append(q.gets, g)
		if q.ended() {
			q.failGets()
		}
	}})
	<-g.done
	return g.piece, g.remaining, g.ok, g.err
}

func (q *Queue) serveGets() {
	for len(q.gets) > 0 {
		g := q.gets[0]
		if !g.until.IsZero() && time.Now().After(g.until) {
			g.err = ErrUnavailable
			close(g.done)
			q.gets[0], q.gets = nil, q.gets[1:]
			continue
		}
		if q.backlog.readyN > 0 && !q.set.Paused {
			if g.noAck && q.consumers.quiesced > 0 {
				return // retried on resume, or with the next leader
			}
			c := Consumer{NoAck: g.noAck, Tracked: true}
			q.stalled = false
			if q.takeFor(&c, nil, 1) == 0 {
				if q.stalled {
					return // retried when the stall ends
				}
				if !g.current && (q.groups.awaitsAcks() || q.withholds()) {
					q.awaitCommit(g)
					return
				}
			} else {
				g.piece, g.ok = c.batch[0], true
			}
		}
		if !g.ok {
			if !q.set.Paused && q.recall(g) {
				return
			}
			q.totals[msgstat.GotNothing]++
		}
		g.remaining = q.backlog.readyN
		close(g.done)
		q.gets[0], q.gets = nil, q.gets[1:]
	}
	q.gets = nil
}

func (q *Queue) failGets() {
	for _, g := range q.gets {
		g.err = q.closed()
		close(g.done)
	}
	q.gets = nil
}

// Purge implements Handle.
func (q *Queue) Purge() (int, error) { return awaitPurge(q.purgeThen) }

// PurgeForever is Purge without Settings.Undo.
func (q *Queue) PurgeForever() (int, error) {
	return awaitPurge(func(stored func(error)) (int, error) { return q.purgeAs(true, stored) })
}

func awaitPurge(purge func(stored func(error)) (int, error)) (n int, err error) {
	stored := make(chan error, 1)
	if n, err = purge(func(err error) { stored <- err }); err != nil {
		return n, err
	}
	if err = <-stored; err != nil {
		err = fmt.Errorf("%d messages are purged, but a restart may bring them back: %w", n, err)
	}
	return n, err
}

// purgeThen is Purge without the wait. Unless it returns an error, stored is called from any
// goroutine when the purge is durable or the write has failed.
func (q *Queue) purgeThen(stored func(error)) (int, error) { return q.purgeAs(false, stored) }

func (q *Queue) purgeAs(forever bool, stored func(error)) (n int, err error) {
	q.ask(true, func() {
		if q.state != stateOpen {
			err = q.closed()
			return
		}
		q.afterBatch()
		if forever && q.set.Undo {
			q.set.Undo = false
			defer func() { q.set.Undo = true }()
		}
		// After a failed write, this may repeat a purge that is still not stored.
		if n = q.backlog.purge() + q.deadLetters.purge(); n == 0 && len(q.log.undeleted) == 0 && q.log.failures.Load() == 0 || !q.opts.Durable {
			stored(nil)
			return
		}
		q.books.store()
		q.log.commit(stored)
	})
	return n, err
}
