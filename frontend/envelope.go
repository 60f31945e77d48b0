package frontend

import (
	"context"

	"github.com/brokerd/brokerd/amqp/wire"
)

// maxEnvelope bounds an envelope in bytes. Unlike a large body, it is copied for each queue.
const maxEnvelope = 1 << 20

// EnableEnvelopes fails with meta.ErrTooNew while a node of the cluster cannot read envelopes. A
// protocol that needs them calls it in its handshake. It may wait for the cluster.
func (c *Conn) EnableEnvelopes() error {
	ctx, cancel := context.WithTimeout(context.Background(), c.opts.HandshakeTimeout)
	defer cancel()
	return c.srv.broker.EnableEnvelopes(ctx)
}

// Envelope attaches what 0-9-1 properties cannot express (see block.Record) to the next message.
// A protocol that uses it calls it before every Route, with nil for no envelope. b must stay valid
// until Finish. More than 1 MiB is refused with 406. The first envelope may block or fail like
// Conn.EnableEnvelopes.
func (p *Publisher) Envelope(b []byte) error {
	if len(b) > maxEnvelope {
		return wire.Errorf(wire.PreconditionFailed, "envelope size %d is larger than max size %d", len(b), maxEnvelope)
	}
	if len(b) > 0 && !p.mayEnvelop {
		p.Push(false)
		p.suspend()
		defer p.c.Resume()
		if err := p.c.EnableEnvelopes(); err != nil {
			return err
		}
		p.mayEnvelop = true
	}
	p.envelope = b
	return nil
}
