package chaos

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// message is what is known of one that was published.
type message struct {
	publish  *Op
	own      []*Op // deliveries from the queue it was published to
	letters  []*Op // others
	any      *Op   // the last delivery
	acked    bool
	rejected *Op // the delivery that was rejected first
}

// deletion is what is known of the deletion of a queue.
type deletion struct {
	deleted bool // certainly, at some time
	maybe   bool // a delete without a known outcome
	last    *Op  // the last that told whether it is there
}

// excuses says whether messages of the queue may be gone.
func (f *deletion) excuses() bool {
	return f != nil && (f.deleted || f.maybe && f.last != nil && f.last.Outcome == Absent)
}

// checkMessages checks what was published against what came.
func (c *checker) checkMessages() {
	messages, deletions := c.gather()
	c.checkDeliveries(messages)
	c.checkSingles(messages)
	c.checkGroups(messages)
	for i := range c.ops {
		op := &c.ops[i]
		if op.Kind != Publish || op.Outcome != OK {
			continue
		}
		m := messages[op.Message]
		c.verdict.Confirmed++
		switch f := deletions[op.Name]; {
		case m.acked:
			c.verdict.Consumed++
		case f.excuses(), !c.isQuorum(op.Name) && (c.wiped || op.Transient && c.died(op.Start)):
			c.verdict.Excused++
		case m.any != nil:
			c.violate("lost", fmt.Sprintf("message %s of queue %s was confirmed and delivered, never acknowledged, and is gone\n    %s\n    %s",
				op.Message, op.Name, op.line(), m.any.line()))
		default:
			c.violate("lost", fmt.Sprintf("message %s of queue %s was confirmed and never came\n    %s", op.Message, op.Name, op.line()))
		}
		c.checkRedeliveries(m)
	}
}

// gather collects the messages by their ids and the deletions of queues by their names.
func (c *checker) gather() (map[string]*message, map[string]*deletion) {
	messages, deletions := map[string]*message{}, map[string]*deletion{}
	removed := map[string]*Op{} // the end of the first certain delete
	for i := range c.ops {
		op := &c.ops[i]
		f := deletions[op.Name]
		if f == nil {
			f = &deletion{}
			deletions[op.Name] = f
		}
		switch op.Kind {
		case DeclareQueue:
			f.maybe = f.maybe || op.Traits.isTemporary()
		case Publish:
			messages[op.Message] = &message{publish: op}
			if r := removed[op.Name]; r != nil && op.Outcome == OK && op.Start > r.End {
				c.violate("phantom", fmt.Sprintf("message %s was confirmed and not returned, but its queue %s was deleted before\n    %s\n    %s",
					op.Message, op.Name, r.line(), op.line()))
			}
		case DeleteQueue:
			f.deleted = f.deleted || op.Outcome == OK
			f.maybe = f.maybe || op.Outcome == Unknown
			if op.Outcome == OK && removed[op.Name] == nil {
				removed[op.Name] = op
			}
		case LookQueue:
			if op.Outcome != Unknown && op.Outcome != Fail {
				f.last = op
			}
		}
	}
	for i := range c.ops {
		op := &c.ops[i]
		m := messages[op.Message]
		if op.Kind == Deliver && op.Settled == Rejected && m != nil && (m.rejected == nil || op.Start < m.rejected.Start) {
			m.rejected = op
		}
	}
	return messages, deletions
}

// foreign says whether a delivery is of a message that cannot have come to its queue: neither was
// it published to it, nor was it given up by a queue whose dead letters go there, which some do
// only when it is rejected.
func (c *checker) foreign(op *Op, m *message) bool {
	if m == nil {
		return true
	}
	if m.publish.Name == op.Name {
		return false
	}
	t := c.traits[m.publish.Name]
	return t == nil || t.Letters != op.Name || t.Lifetime == 0 && (m.rejected == nil || m.rejected.Start > op.End)
}

// checkDeliveries looks for messages that were not published, and for those out of order: first
// deliveries of one channel to one consumer are in the order of publishing as far as they were
// confirmed, those of each priority for themselves. Dead letters come in any order, and may come
// twice.
func (c *checker) checkDeliveries(messages map[string]*message) {
	type flow struct {
		consumer, queue, channel, group string
		priority                        uint8
	}
	lasts := map[flow]int64{}
	for i := range c.ops {
		op := &c.ops[i]
		if op.Kind != Deliver {
			continue
		}
		m := messages[op.Message]
		if c.foreign(op, m) {
			c.violate("foreign", fmt.Sprintf("message %q came from queue %s, to which nobody has published it\n    %s", op.Message, op.Name, op.line()))
			continue
		}
		m.any = op
		m.acked = m.acked || op.Settled.consumed()
		if m.publish.Name != op.Name {
			m.letters = append(m.letters, op)
			continue
		}
		m.own = append(m.own, op)
		c.latest[op.Client] = max(c.latest[op.Client], op.Start)
		if op.Redelivered || m.publish.Outcome != OK {
			continue // what was refused because a link was lost may be taken later all the same
		}
		channel, serial, ok := parseMessage(op.Message)
		if !ok {
			continue
		}
		f := flow{op.Client, op.Name, channel, m.publish.Group, m.publish.Priority}
		if last, ok := lasts[f]; ok && last >= serial {
			c.violate("order", fmt.Sprintf("message %s of queue %s came after number %d\n    %s", op.Message, op.Name, last, op.line()))
		}
		lasts[f] = serial
	}
}

// checkSingles looks for queues with a single active consumer that had two: of one channel's
// messages, each consumer has a run without gaps. A consumer whose way to the queue was lost, even
// if only by way of a node that led it before, may have come back behind another.
func (c *checker) checkSingles(messages map[string]*message) {
	type flow struct{ queue, channel string }
	type first struct {
		serial int64
		op     *Op
	}
	flows := map[flow][]first{}
	for i := range c.ops {
		op := &c.ops[i]
		if t := c.traits[op.Name]; op.Kind != Deliver || op.Redelivered || t == nil || !t.Single || c.foreign(op, messages[op.Message]) {
			continue
		}
		if channel, serial, ok := parseMessage(op.Message); ok {
			f := flow{op.Name, channel}
			flows[f] = append(flows[f], first{serial, op})
		}
	}
	for f, list := range flows {
		slices.SortStableFunc(list, func(a, b first) int { return cmp.Compare(a.serial, b.serial) })
		last := map[string]*Op{} // by consumer
		for i, d := range list {
			before := last[d.op.Client]
			if before != nil && list[i-1].op.Client != d.op.Client && !c.lostLinks(before.Start, d.op.End) {
				c.violate("single", fmt.Sprintf("queue %s has a single active consumer, but two took messages of %s in turn\n    %s\n    %s\n    %s",
					f.queue, f.channel, before.line(), list[i-1].op.line(), d.op.line()))
				break
			}
			last[d.op.Client] = d.op
		}
	}
}

// messageID names the n-th message of a channel.
func messageID(channel string, n int64) string { return channel + "/" + strconv.FormatInt(n, 10) }

func parseMessage(id string) (channel string, serial int64, ok bool) {
	at := strings.LastIndexByte(id, '/')
	if at < 0 {
		return "", 0, false
	}
	serial, err := strconv.ParseInt(id[at+1:], 10, 64)
	return id[:at], serial, err == nil
}
