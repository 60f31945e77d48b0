package link

import "github.com/brokerd/brokerd/internal/budget"

// A link keeps each message until its destination has confirmed it, which may need memory of this
// very node. So a link never waits for the budget. It counts what it holds, and works with a small
// window while all links together have taken their share.

// leastWindow is that window, in bytes. A larger message passes alone.
const leastWindow = 256 << 10

// Budget returns the node's memory for input, or nil without a Server.
func (d *Dialer) Budget() *budget.Budget {
	if d.Server == nil {
		return nil
	}
	return d.Server.Budget()
}

// tab is what a pump or a line has told the budget, which may be nil.
type tab struct {
	budget *budget.Budget
	bytes  int
}

func (t *tab) set(bytes int) {
	if t.budget != nil && bytes != t.bytes {
		t.budget.Count(budget.Links, int64(bytes-t.bytes))
		t.bytes = bytes
	}
}

// squeezed reports whether the holder must pass messages on before it takes more.
func (t *tab) squeezed() bool { return t.bytes > leastWindow && t.budget.Full(budget.Links) }

// mayRead reports whether the sources have room for more. mu is held.
func (c *line) mayRead() bool {
	c.tab.set(c.unread)
	return c.unread <= maxUnread && !c.tab.squeezed()
}
