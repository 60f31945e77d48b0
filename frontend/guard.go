package frontend

import "github.com/brokerd/brokerd/internal/contain"

// Guard calls f, which works for this connection alone. If f panics, it drops the connection. The
// client gets no further byte, because a confirm or a frame may be incomplete.
func (c *Conn) Guard(f func()) { _ = c.guard(func() error { f(); return nil }) }

func (c *Conn) guard(f func() error) error {
	err := contain.Call(contain.Connection, f)
	if err == contain.ErrInternal {
		c.Break()
		c.End(err)
	}
	return err
}

// probeLocks returns unless a lock of a connection stays held. Queues take those to deliver.
func (s *Server) probeLocks() {
	for _, c := range s.allConns() {
		c.Out.Lock()
		c.Out.UnlockForFlush()
		for _, ch := range c.channelsOf() {
			ch.Deliveries.probe()
		}
	}
}

func (d *Deliveries) probe() {
	d.mu.Lock()
	defer d.mu.Unlock()
}
