package mqttstore

import "time"

// A node that is cut off passes on a retained message when it returns. If someone else has changed
// the topic since that node received it, the message counts as stored and replaced at once.
//
// Wall clocks alone cannot decide that, as a node whose clock is behind would lose messages. The
// time that an op has waited on its node can, but leaves out its time in the network. So wall clocks
// only raise a doubt, and the node then sends the op again with all that it has waited.

// lateAfter is the delay from which an op yields to later changes.
const lateAfter = 500 * time.Millisecond

// change is a write to a topic's retained message.
type change struct {
	by Author
	at int64 // when its node received it, in Unix nanoseconds of the leader's clock; 0 if unknown
}

func (c change) appendTo(value []byte) []byte {
	return appendNumbers(value, c.by.Client, c.by.Connection, uint64(c.at))
}

// change reads what appendTo has written. An earlier leader's clock may have been ahead.
func (f *fields) change(now time.Time) change {
	return change{Author{f.number(), f.number()}, min(int64(f.number()), now.UnixNano())}
}

func (e *Engine) lastChange(topic string) change {
	if r, ok := e.retained.Get(keyOf(topic)); ok {
		return r.change
	}
	if t := e.tombstones.latest[topic]; t != nil {
		return t.change
	}
	return change{}
}

// retainUnlessLate serves an opRetain.
func (e *Engine) retainUnlessLate(o *op) Refusal {
	if o.IfOwned && e.owned(o.By) == nil || e.superseded(o.Topic, o.By) {
		return ErrClaimed
	}
	now := e.opts.Clock.Time()
	this, last := change{o.By, now.Add(-o.Waited).UnixNano()}, e.lastChange(o.Topic)
	switch {
	case last.by.Client == o.By.Client: // a client's own ops are in order
	case o.Waited >= lateAfter && this.at < last.at:
		return ""
	case o.Received != 0 && o.Received < min(last.at, now.Add(-lateAfter).UnixNano()):
		return errAgain
	}
	return e.retain(o.Topic, o.Record, this)
}

// timed returns a copy of ops for sending now. The leader doubts only a first attempt.
func (c *Client) timed(ops []op, first bool) []op {
	ops, now := append([]op(nil), ops...), time.Now()
	for i := range ops {
		if o := &ops[i]; o.Kind == opRetain {
			if o.Waited = now.Sub(o.received); first {
				o.Received = c.clock.Time().Add(-o.Waited).UnixNano()
			}
		}
	}
	return ops
}
