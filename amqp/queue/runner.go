package queue

import (
	"context"
	"runtime"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/tasks"
)

func (q *Queue) post(it *item) {
	q.in.push(it)
	q.ensureRunner()
}

// ensureRunner starts a runner unless there is one.
func (q *Queue) ensureRunner() {
	if q.running.CompareAndSwap(0, 1) {
		q.start()
	}
}

const (
	// inlineBacklog is the largest number of ready messages with which any caller runs the queue inline.
	// It bounds the caller's work, since one round may deliver them all.
	inlineBacklog = 256
	// inlinePrefetch is the largest sum of prefetch limits with which the backlog does not matter.
	inlinePrefetch = 32
)

// postInline is post, but the caller runs one round itself if the queue is idle. Under light load
// that is cheaper than waking a goroutine.
func (q *Queue) postInline(it *item) { q.postForRound(it).Run() }

// Round is a round of a queue that the holder must run, as soon as it has released its locks. The queue
// stands still until then. The zero value is no round.
type Round struct{ q *Queue }

// postForRound is post, but returns the next round if the queue is idle.
func (q *Queue) postForRound(it *item) Round {
	q.in.push(it)
	if !q.running.CompareAndSwap(0, 1) {
		return Round{}
	}
	return Round{q}
}

// Run runs the round, on another goroutine if it may be long.
func (r Round) Run() {
	switch q := r.q; {
	case q == nil:
	case q.backlog.readyN > inlineBacklog && !q.consumers.takeAtMost(inlinePrefetch):
		q.start()
	default:
		q.round()
		q.quit()
	}
}

// quit ends an inline runner. It starts a goroutine for items that arrived meanwhile.
func (q *Queue) quit() {
	if q.running.Store(0); !q.in.empty() && q.running.CompareAndSwap(0, 1) {
		q.start()
	}
}

// after runs fn on the runner when d has passed.
func (q *Queue) after(d time.Duration, fn func()) *time.Timer {
	return time.AfterFunc(d, func() { q.post(&item{fn: fn}) })
}

// call runs fn on the runner and waits for it.
func (q *Queue) call(fn func()) { q.ask(false, fn) }

// ask runs fn on the runner and waits for it. With waits, fn is parked while the queue is paused.
func (q *Queue) ask(waits bool, fn func()) {
	done := make(chan struct{})
	q.post(&item{fn: func() { fn(); q.endCall(done) }, waits: waits})
	<-done
}

// askInline is ask by postInline, for the calls that clients make all the time.
func (q *Queue) askInline(waits bool, fn func()) {
	done := make(chan struct{})
	q.postInline(&item{fn: func() { fn(); q.endCall(done) }, waits: waits})
	<-done
}

// endCall releases a caller. If the call has paused or ended the queue, nothing is forwarded afterwards.
func (q *Queue) endCall(done chan<- struct{}) {
	if q.forwarder != nil {
		q.forwarder.closeIfStopped()
	}
	close(done)
}

// callIfAlive runs fn on the runner, even if the queue is paused. It returns false instead if the
// engine has ended.
func (q *Queue) callIfAlive(fn func()) (ok bool) {
	q.call(func() {
		if ok = !q.life.ended(); ok {
			fn()
		}
	})
	return ok
}

// runnerLabels identifies runners in CPU profiles.
var runnerLabels = pprof.WithLabels(context.Background(), pprof.Labels("subsystem", "queue"))

// runners counts the runners of the process that are not inline, including those that wait in
// Turns.
var runners atomic.Int32

// crowd is the number of runners above which all processors are assumed to be busy. Runners then do
// not write to sockets, so that a connection can batch the deliveries of many queues.
var crowd = 4 * int32(runtime.GOMAXPROCS(0))

func crowded() bool { return runners.Load() > crowd }

// start starts a runner.
func (q *Queue) start() {
	if runners.Add(1) > crowd && q.opts.Turns != nil {
		q.opts.Turns.add(q)
		return
	}
	go func() {
		prepareRunner()
		q.run()
	}()
}

// prepareRunner sets up a new goroutine to run queues.
func prepareRunner() {
	tasks.GrowStack()
	pprof.SetGoroutineLabels(runnerLabels)
}

// run runs rounds until the inbox is empty.
func (q *Queue) run() {
	defer runners.Add(-1)
	for {
		for patient := true; q.round(); {
			if patient && q.in.empty() && !crowded() {
				runtime.Gosched() // yield once before exiting, since more work is likely
				patient = false
			}
		}
		q.running.Store(0)
		if q.in.empty() || !q.running.CompareAndSwap(0, 1) {
			return
		}
	}
}

// round handles what is in the inbox. It returns false when there was nothing.
func (q *Queue) round() bool {
	it := q.in.drain()
	if it == nil {
		return false
	}
	q.handleAll(it)
	q.afterBatch()
	if q.forwarder != nil {
		q.forwarder.reopen()
	}
	if invariant.Checking {
		q.checkInvariants()
	}
	return true
}

// afterBatch does the work that is due once a round: expiry, deliveries, limits and writes.
func (q *Queue) afterBatch() {
	if q.forwarder != nil {
		q.forwarder.release()
		q.forwarder.closeIfStopped()
	}
	switch {
	case q.may(expire), q.may(operate) && planted.On(planted.LiveCopy):
		q.advance()
	case q.may(operate):
		q.gets.serve() // they find nothing
	}
	if len(q.deadLetters.senders) > 0 && q.may(tendSenders) {
		q.deadLetters.serveSenders()
	}
	if q.life.halting() && q.deadLetters.inFlight == 0 {
		q.life.rest()
	}
	if q.transfer.drained != nil {
		q.transfer.finishPause()
	}
	if q.room.inUse() {
		q.room.serve()
	}
	if q.undo.spent != nil {
		q.undo.endRound()
	}
	if q.throttle != nil {
		q.throttle.endRound()
	}
	q.pager.endRound()
	q.log.flushReturnedSoon()
	q.log.flushDeletes()
	q.log.reviewLazy()
	if q.books.losses.pending() {
		q.books.losses.endRound()
	}
	q.books.storeSoon()
	q.pager.releaseHeld()
	q.counters.publish(q)
	if q.consumers.demand != nil {
		q.consumers.reportDemand()
	}
}

// advance is the part of a round in which messages leave: to clients, by expiry, or for a limit.
func (q *Queue) advance() {
	if len(q.retries.blocks) > 0 {
		q.retries.serve(q.opts.Now())
	}
	if len(q.expiry.deadlines) > 0 {
		// Expire before delivering. Messages that are due in this millisecond are offered
		// first.
		q.expiry.expire(q.opts.Now() - 1)
	}
	if q.gets.recalled() {
		q.gets.serve() // before recalled messages go to the next consumer
	}
	q.dispatch()
	q.behind = q.lagging()
	q.enforceSoon()
	if len(q.expiry.deadlines) > 0 {
		for _, l := range q.backlog.subqueues {
			if !q.awaitsMark {
				l.offered = min(l.next, l.committed)
			}
		}
		now := q.opts.Now()
		q.expiry.expire(now)
		q.expiry.arm(now)
	} else if len(q.retries.blocks) > 0 {
		q.expiry.arm(q.opts.Now())
	}
	q.gets.serve() // after expiry, because a message with a TTL of 0 is for consumers only
	if len(q.deadLetters.drops) > 0 {
		q.deadLetters.serveDrops()
		if len(q.deadLetters.drops) == 0 {
			q.enforceSoon() // see deadLetters.goFirst
		}
	}
	if q.groups != nil {
		q.groups.endRound()
	}
}

// handleAll handles a list of items in order.
func (q *Queue) handleAll(it *item) {
	for it != nil {
		next := it.next
		it.next = nil
		q.handle(it)
		it = next
	}
}

func (q *Queue) handle(it *item) {
	if !q.may(accept|settle|requeue|operate) && q.mustPark(it) { // the first test is the fast path
		it.next = q.parked
		q.parked = it
		return
	}
	switch {
	case it.pub != nil:
		q.publish(it.pub)
	case it.settle != nil:
		q.settle(it.settle)
	case it.seg != nil:
		q.log.segmentDone(it.seg)
	case it.wake != nil:
		c := it.wake
		c.blocked = false
		q.consumers.makeReady(c)
	case it.loaded != nil:
		q.pager.blockLoaded(it.loaded)
	case it.fn != nil:
		it.fn()
	}
}
