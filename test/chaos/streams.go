package chaos

import (
	"fmt"
	"slices"
	"strings"
)

// lastReader starts the names of the clients that read each stream after the faults.
const lastReader = "last-reader"

// streamLog is what the clients know of one stream.
type streamLog struct {
	name    string
	trimmed bool           // it has a size limit
	appends map[string]*Op // by message
	reads   []*Op
	// at and of hold the first read of each offset and of each message.
	at map[uint64]*Op
	of map[string]*Op
	// The last readers found the offsets from first to before next.
	first, next uint64
}

// checkStreams checks that the clients of each stream have written and read one log.
func (c *checker) checkStreams() {
	logs := map[string]*streamLog{}
	for name, t := range c.traits {
		if t.Stream {
			logs[name] = &streamLog{name: name, trimmed: t.MaxBytes > 0, appends: map[string]*Op{}, at: map[uint64]*Op{}, of: map[string]*Op{}}
		}
	}
	for i := range c.ops {
		switch op := &c.ops[i]; op.Kind {
		case Append:
			logs[op.Name].appends[op.Message] = op
		case Read:
			logs[op.Name].reads = append(logs[op.Name].reads, op)
		}
	}
	for _, name := range sorted(logs) {
		l := logs[name]
		l.findExtent()
		c.checkOffsets(l)
		c.checkAppends(l)
		c.checkReaders(l)
		c.checkAppendOrder(l)
	}
}

// findExtent sets first and next. Retention may still run between the last readers.
func (l *streamLog) findExtent() {
	due := map[string]uint64{}
	for _, op := range l.reads {
		if !strings.HasPrefix(op.Client, lastReader) {
			continue
		}
		if l.trimmed && op.Offset > due[op.Client] {
			l.first = max(l.first, op.Offset)
		}
		due[op.Client], l.next = op.Offset+1, max(l.next, op.Offset+1)
	}
}

func (c *checker) violateIn(l *streamLog, rule, what string, ops ...*Op) {
	for _, op := range ops {
		what += "\n    " + op.line()
	}
	c.violate(rule, "stream "+l.name+": "+what)
}

// checkOffsets requires one message at each offset, and one offset for each message.
func (c *checker) checkOffsets(l *streamLog) {
	for _, op := range l.reads {
		switch there, same := l.at[op.Offset], l.of[op.Message]; {
		case l.appends[op.Message] == nil:
			c.violateIn(l, "foreign", "a message was read that no client has written", op)
		case there != nil && there.Message != op.Message:
			c.violateIn(l, "changed", "one offset had two messages", there, op)
		case same != nil && same.Offset != op.Offset:
			c.violateIn(l, "duplicate", "one message had two offsets", same, op)
		case there == nil:
			l.at[op.Offset], l.of[op.Message] = op, op
			if op.Offset >= l.next {
				c.violateIn(l, "lost", fmt.Sprintf("it ends before offset %d, and had more", l.next), op)
			}
		}
	}
}

// checkAppends requires that each confirmed message was read. Each offset that retention has
// removed unread excuses one.
func (c *checker) checkAppends(l *streamLog) {
	unread := l.first
	for offset := range l.at {
		if offset < l.first {
			unread--
		}
	}
	for _, id := range sorted(l.appends) {
		op := l.appends[id]
		if op.Outcome != OK {
			continue
		}
		switch c.verdict.Confirmed++; {
		case l.of[id] != nil:
			c.verdict.Consumed++
		case unread > 0:
			unread--
			c.verdict.Excused++
		default:
			c.violateIn(l, "lost", "a confirmed message is not in it", op)
		}
	}
}

// checkReaders requires that each reader gets consecutive offsets from 0. It may skip what
// retention has removed, and go back when it resumes at a stored offset.
func (c *checker) checkReaders(l *streamLog) {
	due := map[string]uint64{}
	for _, op := range l.reads {
		switch want := due[op.Client]; {
		case op.Offset > max(want, l.first):
			c.violateIn(l, "gap", fmt.Sprintf("a reader missed offset %d", want), op)
		case op.Offset < want && !op.Redelivered:
			c.violateIn(l, "again", fmt.Sprintf("a reader went back from offset %d", want), op)
		}
		due[op.Client] = op.Offset + 1
	}
}

// checkAppendOrder requires that a confirmed message precedes the later ones of its writer, and all
// that were written after its confirm.
func (c *checker) checkAppendOrder(l *streamLog) {
	var earliest *Op             // of the messages at higher offsets, the one confirmed first
	lowest := map[string]int64{} // by writer, the serial number at the next higher offset
	for _, offset := range slices.Backward(sorted(l.at)) {
		op := l.appends[l.at[offset].Message]
		if op.Outcome != OK {
			continue
		}
		writer, serial, _ := parseMessage(op.Message)
		if later, ok := lowest[writer]; ok && later < serial {
			c.violateIn(l, "order", fmt.Sprintf("a message precedes number %d of its writer", later), op)
		} else if earliest != nil && earliest.End < op.Start {
			c.violateIn(l, "order", "a message precedes one that was confirmed before it was written", op, earliest)
		}
		if lowest[writer] = serial; earliest == nil || op.End < earliest.End {
			earliest = op
		}
	}
}
