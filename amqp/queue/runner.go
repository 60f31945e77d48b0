package queue

import (
	"context"
	"runtime"
	"runtime/pprof"
	"sync/atomic"
)

func (q *Queue) post(it *item) {
	q.in.push(it)
	q.ensureRunner()
}

// ensureRunner sees to it that there is a runner for what has been pushed.
func (q *Queue) ensureRunner() {
	if q.running.CompareAndSwap(0, 1) {
		q.start()
	}
}

// inlineBacklog is the number of ready messages up to which a reader or link that gives the queue something runs it: they may all be
// delivered then.
const inlineBacklog = 256

// postInline is post for a goroutine that may run the queue itself. While little happens that costs less than waking up another one.
func (q *Queue) postInline(it *item) {
	q.in.push(it)
	if !q.running.CompareAndSwap(0, 1) {
		return
	}
	if q.backlog.readyN > inlineBacklog {
		q.start()
		return
	}
	q.round()
	q.quit()
}

// quit ends the work of a runner that is no goroutine of its own. What came meanwhile is not its business.
func (q *Queue) quit() {
	if q.running.Store(0); !q.in.empty() && q.running.CompareAndSwap(0, 1) {
		q.start()
	}
}

// call runs fn on the runner and waits for it.
func (q *Queue) call(fn func()) {
	done := make(chan struct{})
	q.post(&item{fn: func() { fn(); close(done) }})
	<-done
}

// ask runs fn on the runner and waits for it; if waits is set, after the time in which the queue is held still.
func (q *Queue) ask(waits bool, fn func()) {
	done := make(chan struct{})
	q.post(&item{fn: func() { fn(); close(done) }, waits: waits})
	<-done
}

// runnerLabels tells the time of runners from others' in CPU profiles.
var runnerLabels = pprof.WithLabels(context.Background(), pprof.Labels("subsystem", "queue"))

// runners is how many runners there are that are goroutines of their own, or wait for their turn.
var runners atomic.Int32

// crowd is how many of them surely keep all processors busy. Consumers of one connection may then get something from many queues in a moment, and that is sent
// together.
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

// runnerStack is about how many bytes of stack a runner needs that delivers something.
const runnerStack = 6 << 10

// growStack has the stack of a new goroutine grow to runnerStack at once, by having room for so much. It would do so anyway, but step by step, and copy more
// and more: that was a tenth of the work of a node with many queues. needed is false.
//
//go:noinline
func growStack(needed bool) byte {
	if needed {
		return first([runnerStack]byte{})
	}
	return 0
}

//go:noinline
func first(b [runnerStack]byte) byte { return b[0] }

// prepareRunner is the first thing that a goroutine does which is to run queues.
func prepareRunner() {
	growStack(false)
	pprof.SetGoroutineLabels(runnerLabels)
}

// run is the runner.
func (q *Queue) run() {
	defer runners.Add(-1)
	for {
		for patient := true; q.round(); {
			if patient && q.in.empty() && !crowded() {
				runtime.Gosched() // others may be about to push: let them, once, before this goroutine ends. In a crowd that takes long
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
	for it != nil {
		next := it.next
		it.next = nil
		q.handle(it)
		it = next
	}
	q.afterBatch()
	return true
}

// afterBatch does what is due once after a run of items.
func (q *Queue) afterBatch() {
	if q.forwarder != nil {
		q.forwarder.openOrClose()
	}
	if q.state == stateOpen {
		if len(q.retries.blocks) > 0 {
			q.retries.serve(q.opts.Now())
		}
		if len(q.expiry.deadlines) > 0 {
			// Before deliveries, so that nothing expired is delivered; messages of this very millisecond have a chance first.
			q.expiry.expire(q.opts.Now() - 1)
		}
		if len(q.gets) > 0 && (q.gets[0].recalled || q.recalling != nil) {
			q.serveGets() // before what has come back is sent ahead to the next consumer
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
		q.serveGets() // after that: a message with no time at all is for consumers only, and this may be the run that brought it
		if len(q.letters.drops) > 0 {
			if q.letters.serveDrops(); len(q.letters.drops) == 0 {
				q.enforceSoon() // what had to wait for them
			}
		}
	}
	if len(q.letters.senders) > 0 && !q.over() {
		q.letters.serveSenders()
	}
	if q.transfer.drained != nil {
		q.transfer.finishHold()
	}
	q.log.flushReturnedSoon()
	q.log.flushDeletes()
	q.pager.releaseHeld()
	q.counters.publish(q)
}

func (q *Queue) handle(it *item) {
	if q.state.held() && (it.pub != nil && !q.transfer.admits(it.pub) || it.settle != nil && !q.returns(it.settle) || it.waits) {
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
