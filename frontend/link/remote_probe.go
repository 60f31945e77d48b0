package link

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
)

// A consumer of AMQP 0-9-1 keeps the prefetch count with which it has started. A Wary source therefore
// begins with a probe, which is a consumer with a count of 1, and later replaces it. While the messages are
// large, the replacement is another probe with a count that fits them.

const (
	probeTag = "link-probe"
	// streamOffset is both the argument of a consumer and the header of a delivery.
	streamOffset = "x-stream-offset"
)

// probe is such a consumer, with what it knows of its last message.
type probe struct {
	tag    string
	window int
	sizes  Gauge
	fresh  bool       // no consumer had returned it
	offset wire.Value // in a stream
}

func (p *probe) note(m *Message, s *Subscription) {
	p.fresh = m.Failures == 0 && !(m.Redelivered && s.afterCrash)
	p.sizes.Note(m)
	properties, _ := wire.ParseProperties(m.Properties) // the sink refuses malformed ones
	p.offset, _ = properties.Headers.Get(streamOffset)
}

// needsProbe reports whether returned messages may wait for a Wary source.
func (c *remoteConn) needsProbe(ctx context.Context, s *Subscription) bool {
	_, stream := s.Arguments.Get(streamOffset)
	if !s.Wary || s.NoAck || s.Exclusive || stream || IsBrokerd(c) {
		return false
	}
	ready, err := backlog(ctx, c, s.Queue)
	return err != nil || ready > 0
}

// widen replaces the probe. It precedes the acknowledgement of the probe's message, so the first probe
// gets no further one. The new consumer comes first, which keeps an auto-delete queue. conn.mu is
// held, except while it waits.
func (ch *channel) widen() {
	s := &ch.subscription
	consume := &wire.BasicConsume{Queue: s.Queue, ConsumerTag: s.Tag, NoWait: true, Arguments: s.Arguments}
	full := int(cmp.Or(s.Prefetch, defaultCredit10))
	window := ch.probe.sizes.linkWindow(full)
	narrow := window < full
	if narrow && window < 2*ch.probe.window {
		return
	}
	final := !narrow
	// A queue's message may have come from a stream. Only the first probe knows where a stream goes on.
	if offset := ch.probe.offset; offset.IsInteger() && ch.probe.window == 1 {
		switch err := ch.conn.tryOffset(s.Queue); {
		case ch.probe == nil, ch.err != nil: // it has ended meanwhile
			return
		case err == nil:
			consume.Arguments = slices.Clone(s.Arguments).Set(streamOffset, wire.Int64(offset.Int+1))
			final = true
		case !HasCode(err, wire.PreconditionFailed):
			return // the next message tries again
		}
	}
	count, replaced := s.Prefetch, ch.probe.tag
	if narrow {
		count = uint16(window)
	}
	if final {
		ch.probe = nil
	} else {
		consume.ConsumerTag = fmt.Sprint(probeTag, "-", window)
		ch.probe.tag, ch.probe.window = consume.ConsumerTag, window
	}
	ch.conn.send(ch.id, &wire.BasicQos{PrefetchCount: count})
	ch.conn.send(ch.id, consume)
	ch.conn.send(ch.id, &wire.BasicCancel{ConsumerTag: replaced, NoWait: true})
}

// tryOffset starts and ends a consumer that only a stream accepts. mu is held, except while it waits.
func (c *remoteConn) tryOffset(queue string) error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	ch := new(channel)
	err := c.open(ctx, ch, &wire.BasicQos{PrefetchCount: 1},
		&wire.BasicConsume{Queue: queue, ConsumerTag: probeTag, Arguments: wire.Table{}.Set(streamOffset, wire.String("next"))})
	if err == nil {
		ch.close(errClosed)
	}
	return err
}
