package chaos

import (
	"cmp"
	"fmt"
	"slices"
)

// checkGroups looks at the deliveries of each message group, repeated ones too, in the order in
// which clients received them. None may begin while a client works on another, or follow a later
// message of its channel.
func (c *checker) checkGroups(messages map[string]*message) {
	groups := map[string][]*Op{}
	for _, m := range messages {
		if p := m.publish; p.Group != "" && p.Outcome == OK {
			name := p.Group + " of queue " + p.Name
			groups[name] = append(groups[name], m.own...)
		}
	}
	for _, name := range sorted(groups) {
		var working []*Op
		highest := map[string]*Op{} // by channel
		slices.SortFunc(groups[name], func(a, b *Op) int { return cmp.Compare(a.Start, b.Start) })
		for _, op := range groups[name] {
			// stale reports whether the queue had taken op back before it arrived.
			stale := func(other *Op) bool {
				return messages[op.Message].repeated() && (c.late(other.Start, op.Start) || c.sentAway(op))
			}
			working = slices.DeleteFunc(working, func(o *Op) bool { return o.Worked <= op.Start })
			for _, o := range working {
				if !stale(o) && !(messages[o.Message].repeated() && c.cutOff(o, op.Start)) {
					c.violate("shared", fmt.Sprintf("group %s had two deliveries at a time\n    %s\n    %s", name, o.line(), op.line()))
				}
			}
			working = append(working, op)
			channel, serial, _ := parseMessage(op.Message)
			before := cmp.Or(highest[channel], op)
			if _, last, _ := parseMessage(before.Message); serial >= last {
				highest[channel] = op
			} else if !stale(before) {
				c.violate("order", fmt.Sprintf("group %s went back to an earlier message\n    %s\n    %s", name, before.line(), op.line()))
			}
		}
	}
}

// repeated reports whether m came more than once, as it does if the queue takes a delivery back.
func (m *message) repeated() bool { return len(m.own)+len(m.letters) > 1 }

// cutOff reports whether the queue may have lost the consumer of a delivery by the given time.
func (c *checker) cutOff(op *Op, at int64) bool {
	return c.lostLinks(op.Start, at) ||
		slices.ContainsFunc(c.drains, func(d *Op) bool { return d.Fault.Node == op.Node && d.Start <= at && op.Start <= d.End })
}
