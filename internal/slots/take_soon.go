package slots

import (
	"context"
	"time"
)

const (
	// Patience is how long TakeSoon waits. It lets a burst of short requests through.
	Patience = 2 * time.Second
	// hurriedPatience replaces it for a context from Hurry.
	hurriedPatience = Patience / 4
	// maxLine is how many requests of one owner TakeSoon lets wait. Each holds a goroutine.
	maxLine = 1000
)

type hurryKey struct{}

// Hurry returns a context with which TakeSoon waits less. It is for a request that holds something
// for which others wait, such as one of the last connections of a listener.
func Hurry(ctx context.Context) context.Context { return context.WithValue(ctx, hurryKey{}, true) }

// TakeSoon returns one slot, or nil if the owner would have to wait for longer than Patience, or ctx
// ends. It is for requests that are refused then.
func (p *Pool) TakeSoon(ctx context.Context, o Owner) *Claim {
	c := p.Request(o, 1)
	if waiting := c.line(); waiting == 0 || waiting > maxLine {
		return c.ifGranted()
	}
	patience := Patience
	if ctx.Value(hurryKey{}) != nil {
		patience = hurriedPatience
	}
	select {
	case <-c.granted:
	case <-ctx.Done():
	case <-time.After(patience):
	}
	return c.ifGranted()
}

// line returns how many claims of the same owner wait, or 0 if c does not.
func (c *Claim) line() int {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	if c.place == nil {
		return 0
	}
	return c.account.waiting.Len()
}
