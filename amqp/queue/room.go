package queue

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/msgstat"
)

// Under BlockPublish, messages wait on their publisher's node, which asks for room (QueryRoom) and
// sends only what it is granted. So nothing waits in the engine or on a link between nodes, and a
// new leader needs no state from the old one. The engine accepts whatever arrives, granted or not,
// except dead letters that their source can keep.

// RoomRequest asks how many messages a queue with BlockPublish or deduplication can take. Other queues
// grant all.
type RoomRequest struct {
	// Sizes are those of the bodies. Without any, the answer is 1 if the queue is not full, and no
	// room is set aside.
	Sizes []uint32
	// Wait delays an answer of 0 by up to roomWait. Waiting requests are served in order.
	Wait bool
	// Worker means that the publisher holds deliveries of this queue, and may be waiting for a confirm
	// before it settles them. It does not stand in line, and may exceed the limit by one message.
	// In a queue that is further above its limit, it takes the place of a settled message.
	Worker bool
}

const (
	roomWait = 250 * time.Millisecond
	// grantLife is how many milliseconds after the last grant unused room is taken back.
	grantLife = 2000
)

// room holds the requests that wait, and the room that is set aside. The runner owns it.
type room struct {
	q       *Queue
	line    []*roomCall
	granted int   // messages that have not arrived yet
	bytes   int64 // of their bodies
	until   int64 // Unix milliseconds
	// workerTurn is the value of settledCount from which a worker may enter an overfull queue.
	workerTurn uint64
}

func (r *room) inUse() bool { return len(r.line) > 0 || r.granted > 0 }

type roomCall struct {
	RoomRequest
	granted int
	err     error
	done    chan struct{}
}

// ask answers QueryRoom. Any goroutine may call it.
func (r *room) ask(request RoomRequest) (Answer, error) {
	c := &roomCall{RoomRequest: request, done: make(chan struct{})}
	r.q.post(&item{waits: true, fn: func() {
		r.line = append(r.line, c)
	}})
	if request.Wait {
		defer r.q.after(roomWait, func() { c.Wait = false }).Stop()
	}
	<-c.done
	return Answer{Granted: c.granted}, c.err
}

// serve answers requests at the end of a round.
func (r *room) serve() {
	q := r.q
	behind := false
	if r.granted <= 0 || q.opts.steady() > r.until || q.forwarder != nil { // its arrivals pass the runner by
		r.granted, r.bytes = 0, 0
	}
	r.line = slices.DeleteFunc(r.line, func(c *roomCall) bool {
		switch {
		case q.life.ended():
			c.err = q.life.refusal()
		case q.set.Overflow != BlockPublish && q.opts.Deduplication == nil:
			c.granted = max(len(c.Sizes), 1)
		case q.may(operate) && (!behind || c.Worker):
			c.granted = r.grant(&c.RoomRequest)
			if c.granted == 0 {
				q.waits.blocked.Store(q.opts.Now())
			}
		}
		if c.granted == 0 && c.err == nil && c.Wait {
			behind = true
			return false
		}
		close(c.done)
		return true
	})
	if len(r.line) == 0 && r.granted == 0 {
		r.line = nil
	}
}

// grant sets aside room for as many messages as fit.
func (r *room) grant(c *RoomRequest) (n int) {
	q := r.q
	fits := func(size uint32) bool {
		if !r.fitsKeys(r.granted + 1) {
			if c.Worker && q.opts.Deduplication.Held && r.settledCount() >= r.workerTurn { // its settlement frees a key
				r.workerTurn = r.settledCount() + 1
				return true
			}
			r.warnOfKeys()
			return false
		}
		// An empty queue takes one message of any size, which would otherwise wait for ever.
		empty := r.granted+q.backlog.readyN+q.retries.count == 0
		if q.set.Overflow != BlockPublish || !q.backlog.full(r.granted+1, r.bytes+int64(size)) {
			return true
		}
		over := q.backlog.full(r.granted, r.bytes)
		if c.Worker && (!over || r.settledCount() >= r.workerTurn) {
			r.workerTurn = r.settledCount() + 1
			return true
		}
		return empty && !over
	}
	if len(c.Sizes) == 0 && fits(1) {
		return 1
	}
	for ; n < len(c.Sizes) && fits(c.Sizes[n]); n++ {
		r.granted, r.bytes = r.granted+1, r.bytes+int64(c.Sizes[n])
	}
	if n > 0 {
		r.until = q.opts.steady() + grantLife
	}
	return n
}

func (r *room) settledCount() uint64 {
	return r.q.totals[msgstat.Acknowledged] + r.q.totals[msgstat.GivenUp]
}

// arrived uses up the room that was set aside for p.
func (r *room) arrived(p *Publication) {
	if !p.SenderRetains {
		r.granted, r.bytes = max(r.granted-p.Block.Count, 0), max(r.bytes-p.Block.Bodies, 0)
	}
}
