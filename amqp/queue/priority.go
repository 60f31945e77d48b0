package queue

import (
	"encoding/binary"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
)

// A queue with Options.TwoPriorities has two subqueues, normal and high. It takes messages in
// cycles of three, as a quorum queue of RabbitMQ 4.2 does: two high ones, and then whichever of the
// two heads is older. So normal messages do not starve, and do not overtake older high ones.
// Messages that were requeued to the front go first and do not count for the cycle.
//
// The position in the cycle is not stored. A new engine starts a new cycle.
//
// Options.StrictPriorities follows RabbitMQ 4.3 instead: requeued messages go first, and then
// always the highest priority.

const (
	normalSubqueue = 0
	highSubqueue   = 1

	highPriority = 5 // the lowest message priority that counts as high
	highTurns    = 2 // turns of each cycle that belong to high messages

	strictLevels    = 32
	defaultPriority = 4 // of a message without one, among strictLevels
)

// subqueueFor returns the number of the subqueue for the record at the start of b. A priority
// above the queue's maximum counts as the maximum.
func (bl *backlog) subqueueFor(b []byte) int {
	priority := block.PriorityOf(b)
	if bl.q.opts.TwoPriorities {
		priority /= highPriority
	} else if bl.q.opts.StrictPriorities && priority == 0 {
		if p := block.PropertiesOf(b); len(p) < 2 || wire.PropertyFlag(binary.BigEndian.Uint16(p))&wire.FlagPriority == 0 {
			priority = defaultPriority
		}
	}
	return min(int(priority), len(bl.subqueues)-1)
}

// priority returns the lowest message priority that l holds.
func (l *subqueue) priority() uint8 {
	if l.q.opts.TwoPriorities {
		return uint8(l.number()) * highPriority
	}
	return uint8(l.number())
}

// takeReturned takes up to n messages that were requeued to the front, highest priority first.
func (bl *backlog) takeReturned(c *Consumer, n int) (got int) {
	for _, l := range slices.Backward(bl.subqueues) {
		for more := l.ready > 0; more && !l.requeued.empty() && got < n && c.batchBytes < maxTurn && !bl.q.stalled; {
			var k int
			k, more = l.takeRequeued(c, n-got)
			got += k
		}
	}
	return got
}

// takeWeighted implements Queue.take for Options.TwoPriorities.
func (bl *backlog) takeWeighted(c *Consumer, n int) (got int) {
	normal, high := bl.subqueues[normalSubqueue], bl.subqueues[highSubqueue]
	for more := true; more && got < n && c.batchBytes < maxTurn && !bl.q.stalled; {
		var k int
		switch {
		case !high.requeued.empty():
			k, more = high.takeRequeued(c, n-got)
		case !normal.requeued.empty():
			k, more = normal.takeRequeued(c, n-got)
		default:
			k, more = bl.takeTurn(c, n-got)
		}
		got += k
	}
	return got
}

// takeTurn serves up to n messages of the subqueue whose turn it is. Those at the back only move to
// subqueue.requeued and do not count for got. more is false if nothing could be served.
func (bl *backlog) takeTurn(c *Consumer, n int) (got int, more bool) {
	normal, high := bl.subqueues[normalSubqueue], bl.subqueues[highSubqueue]
	hasNormal, hasHigh := normal.hasNext(), high.hasNext()
	l := high
	switch {
	case bl.q.stalled || !hasNormal && !hasHigh:
		return 0, false
	case !hasHigh:
		l = normal
	case !hasNormal:
	case bl.cycle < highTurns:
		n = min(n, highTurns-int(bl.cycle))
	case high.olderThan(normal):
		n = 1
	default:
		l, n = normal, 1
	}
	var turns int
	if l.backDue() {
		turns = l.advanceBack(n)
	} else {
		got = l.takeFresh(c, l.cur, l.beforeBack(l.cur, n))
		turns = got
	}
	bl.cycle = uint8((int(bl.cycle) + turns) % (highTurns + 1))
	return got, turns > 0
}

// hasNext reports whether l can serve a fresh message or one from the back. It stalls the queue if
// the next fresh message must be loaded.
func (l *subqueue) hasNext() bool { return l.ready > 0 && (l.current() != nil || l.backDue()) }

// olderThan reports whether the next message of l arrived in an earlier millisecond than that of
// other. hasNext must be true of both. Messages from the back are not compared: they keep their
// arrival time, so one that always fails would starve the other subqueue.
func (l *subqueue) olderThan(other *subqueue) bool {
	return !l.backDue() && !other.backDue() &&
		block.ArrivedOf(l.cur.buf[l.curPos:]) < block.ArrivedOf(other.cur.buf[other.curPos:])
}
