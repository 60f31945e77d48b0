package queue

import (
	"time"

	"github.com/brokerd/brokerd/amqp/msgstat"
)

// gets holds the calls of basic.get that cannot be answered yet. The runner owns it.
type gets struct {
	q         *Queue
	line      []*getCall  // oldest first; they wait for a block to be loaded, for the mark or for a recall
	recalling *time.Timer // ends the recall in flight, nil if there is none
}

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
	recalled       bool // see gets.recall
}

// Get implements Handle.
func (q *Queue) Get(noAck bool) (Piece, int, bool, error) { return q.GetUntil(noAck, time.Time{}) }

// GetUntil is Get with a deadline. If the call's turn comes after until, it takes no message and
// returns ErrUnavailable.
func (q *Queue) GetUntil(noAck bool, until time.Time) (Piece, int, bool, error) {
	g := &getCall{noAck: noAck, until: until, done: make(chan struct{})}
	q.postInline(&item{fn: func() {
		q.idle.restart()
		q.gets.line = append(q.gets.line, g)
		if q.life.ended() {
			q.gets.fail()
		}
	}})
	<-g.done
	return g.piece, g.remaining, g.ok, g.err
}

// serve answers calls in order, up to the first that must wait.
func (gt *gets) serve() {
	q := gt.q
	for len(gt.line) > 0 {
		g := gt.line[0]
		if !g.until.IsZero() && time.Now().After(g.until) {
			g.err = ErrUnavailable
			close(g.done)
			gt.line[0], gt.line = nil, gt.line[1:]
			continue
		}
		if q.backlog.readyN > 0 && q.may(deliver) && !q.throttle.refusesGet() {
			if g.noAck && !q.may(deliverNoAck) {
				return // retried on resume, or with the next leader
			}
			c := Consumer{NoAck: g.noAck, Tracked: true}
			q.stalled = false
			if q.takeFor(&c, nil, 1) == 0 {
				if q.stalled {
					return // retried when the stall ends
				}
				if !g.current && (q.groups.awaitsAcks() || q.withholds()) {
					gt.awaitCommit(g)
					return
				}
			} else {
				g.piece, g.ok = c.batch[0], true
			}
		}
		if !g.ok {
			if q.may(deliver) && !q.throttle.empty() && gt.recall(g) {
				return
			}
			q.totals[msgstat.GotNothing]++
		}
		g.remaining = q.backlog.readyN
		close(g.done)
		gt.line[0], gt.line = nil, gt.line[1:]
	}
	gt.line = nil
}

// fail answers all calls with the error of the current state.
func (gt *gets) fail() {
	for _, g := range gt.line {
		g.err = gt.q.life.refusal()
		close(g.done)
	}
	gt.line = nil
}

// awaitCommit delays g until all earlier publishes are committed.
func (gt *gets) awaitCommit(g *getCall) {
	if g.asked {
		return
	}
	g.asked = true
	current := func(error) { gt.q.post(&item{fn: func() { g.current = true }}) }
	gt.q.log.after(current)
}

// recalled reports whether the first call waits for the messages of a recall.
func (gt *gets) recalled() bool {
	return len(gt.line) > 0 && (gt.line[0].recalled || gt.recalling != nil)
}
