package frontend

import (
	"errors"
	"runtime/pprof"
)

// errIdle means that the reader's goroutine must end without touching the connection again.
var errIdle = errors.New("idle")

// ExpectIdle tells the connection that no input is likely to follow the current read soon. On a
// plain socket the reader's goroutine then ends, and a new one continues when it is needed. That
// costs a few microseconds, and halves the memory of an idle client. Only the reader may call it.
func (c *Conn) ExpectIdle() { c.idles = true }

// rest hands the socket to the server's watch, and reports whether it did.
func (c *Conn) rest() bool {
	c.idles = false
	if c.In.Raw() == nil {
		return false
	}
	c.In.Turns.Rest()
	c.In.Park()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rested = c.cause == nil && len(c.attention) == 0 && c.srv.idle.Watch(c.In.Raw(), func() {
		pprof.SetGoroutineLabels(readerLabels)
		c.run(c.read)
	})
	return c.rested
}

// wake makes the reader call attend. mu is held.
func (c *Conn) wake() {
	c.WakeReader()
	if c.rested {
		c.rested = false
		c.srv.idle.Wake(c.In.Raw())
	}
}
