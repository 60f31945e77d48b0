package queue

import (
	"errors"
	"maps"

	"github.com/brokerd/brokerd/amqp/block"
)

var errSteppedDown = errors.New("another node leads")

// epochLog is the log of a replicated queue while one node leads it. Like scriptLog it commits when
// the test says so; when the epoch is over all that is left fails, though the next leader may have
// some of it.
type epochLog struct {
	*scriptLog
	over bool
}

func newEpochLog() *epochLog {
	l := &epochLog{scriptLog: newScriptLog()}
	l.mark = 4 << 10 // the group has one from the beginning
	return l
}

func (l *epochLog) Submit(op *block.Op) {
	l.mu.Lock()
	over := l.over
	if !over {
		l.enqueue(op)
	}
	l.mu.Unlock()
	if over && (op.Owner == nil || op.Owner.Claim(op)) {
		fail(op)
	}
}

// fail answers op as a log does whose epoch is over: marks are not answered.
func fail(op *block.Op) {
	if op.Owner != nil && op.Kind != block.OpMark {
		op.Owner.Done(op, errSteppedDown)
	}
}

// end ends the epoch. The first ops that were claimed are committed all the same, unheard. It
// returns the log of the next epoch.
func (l *epochLog) end(unheard int) *epochLog {
	l.mu.Lock()
	claimed := l.claimed
	l.claimed, l.over = nil, true
	for _, op := range claimed[:min(unheard, len(claimed))] {
		l.apply(op)
	}
	next := newEpochLog()
	next.mark = max(l.mark, next.mark)
	for d, b := range l.blocks {
		if !d.Spill {
			next.blocks[d] = b
		}
	}
	next.gone, next.states = maps.Clone(l.gone), maps.Clone(l.states)
	late := l.pending
	l.pending = nil
	l.mu.Unlock()
	for _, op := range late {
		if op.Owner == nil || op.Owner.Claim(op) {
			claimed = append(claimed, op)
		}
	}
	for _, op := range claimed {
		fail(op)
	}
	return next
}

// committed reports whether the log has the message at an offset, and a mark above it.
func (l *epochLog) committed(offset uint64) bool {
	l.mu.Lock()
	mark := l.mark
	l.mu.Unlock()
	return offset&serialMask < mark && l.holds(offset)
}
