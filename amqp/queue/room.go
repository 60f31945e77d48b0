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

// room exists while a queue has requests that wait, or room that is set aside.
type room struct {
	line    []*roomCall
	granted int   // messages that have not arrived yet
	bytes   int64 // of their bodies
	until   int64 // Unix milliseconds
}

type roomCall struct {
	RoomRequest
	granted int
	err     error
	done    chan struct{}
}

func (q *Queue) askRoom(r RoomRequest) (Answer, error) {
	c := &roomCall{RoomRequest: r, done: make(chan struct{})}
	q.post(&item{waits: true, fn: func() {
		if q.room == nil {
			q.room = new(room)
		}
		q.room.line = append(q.room.line, c)
	}})
	if r.Wait {
		defer q.after(roomWait, func() { c.Wait = false }).Stop()
	}
	<-c.done
	return Answer{Granted: c.granted}, c.err
}

// serveRoom answers requests at the end of a round.
func (q *Queue) serveRoom() {
	r, behind := q.room, false
	if r.granted <= 0 || q.opts.steady() > r.until || q.forwarder != nil { // its arrivals pass the runner by
		r.granted, r.bytes = 0, 0
	}
	r.line = slices.DeleteFunc(r.line, func(c *roomCall) bool {
		switch {
		case q.ended():
			c.err = q.closed()
		case q.set.Overflow != BlockPublish && q.opts.Deduplication == nil:
			c.granted = max(len(c.Sizes), 1)
		case q.state == stateOpen && (!behind || c.Worker):
			if c.granted = q.grant(&c.RoomRequest); c.granted == 0 {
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
		q.room = nil
	}
}

// grant sets aside room for as many messages as fit.
func (q *Queue) grant(c *RoomRequest) (n int) {
	r := q.room
	fits := func(size uint32) bool {
		if !q.hasKeyRoom(r.granted + 1) {
			if c.Worker && q.opts.Deduplication.Held && q.settledCount() >= q.workerTurn { // its settlement frees a key
				q.workerTurn = q.settledCount() + 1
				return true
			}
			q.warnOfKeys()
			return false
		}
		// An empty queue takes one message of any size, which would otherwise wait for ever.
		empty := r.granted+q.backlog.readyN+q.retries.count == 0
		if q.set.Overflow != BlockPublish || !q.backlog.full(r.granted+1, r.bytes+int64(size)) {
			return true
		}
		over := q.backlog.full(r.granted, r.bytes)
		if c.Worker && (!over || q.settledCount() >= q.workerTurn) {
			q.workerTurn = q.settledCount() + 1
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

func (q *Queue) settledCount() uint64 {
	return q.totals[msgstat.Acknowledged] + q.totals[msgstat.GivenUp]
}

// arrived uses up the room that was set aside for p.
func (r *room) arrived(p *Publication) {
	if !p.DeadLetters {
		r.granted, r.bytes = max(r.granted-p.Block.Count, 0), max(r.bytes-p.Block.Bodies, 0)
	}
}

// refuses reports whether the queue refuses the messages of p when it is full.
func (q *Queue) refuses(p *Publication) bool {
	if q.set.Role == Halted && p.Origin.resends() { // no consumer makes room, and the standby needs them
		return false
	}
	return q.set.refuses() || q.set.Overflow == BlockPublish && q.inOrder(p)
}
