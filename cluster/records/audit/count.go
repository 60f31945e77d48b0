package audit

import (
	"strconv"
	"sync"
)

// Count is the number of messages that an action has removed.
type Count struct {
	Messages  uint64
	Uncounted bool `json:",omitempty"` // there may have been more, in a queue that could not be asked
}

// Plus returns the sum of two counts. Nil stands for an action that concerns no messages.
func (c *Count) Plus(d *Count) *Count {
	switch {
	case c == nil:
		return d
	case d == nil:
		return c
	}
	return &Count{c.Messages + d.Messages, c.Uncounted || d.Uncounted}
}

// String returns the count in the words of Entry.Detail.
func (c *Count) String() string {
	text := strconv.FormatUint(c.Messages, 10) + " messages"
	switch {
	case c.Uncounted && c.Messages == 0:
		return "an unknown number of messages"
	case c.Uncounted:
		return text + " or more"
	case c.Messages == 1:
		return "1 message"
	}
	return text
}

// Tally adds up what the parts of one request have removed. It is safe for concurrent use.
type Tally struct {
	mu  sync.Mutex
	sum *Count
}

// Add adds c. Both t and c may be nil.
func (t *Tally) Add(c *Count) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sum = t.sum.Plus(c)
}

// Sum returns nil if no count was added.
func (t *Tally) Sum() *Count {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sum
}
