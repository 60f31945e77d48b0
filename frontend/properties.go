package frontend

import (
	"bytes"
	"strconv"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/budget"
)

// propsMemo caches the analysis of the last message's properties.
type propsMemo struct {
	raw      []byte // copy; as received
	full     []byte // raw with reply-to resolved
	out      []byte // as stored: full without BCC
	view     wire.PropertyView
	failure  *wire.Error // raised when the message is complete
	keys     [][]byte    // further routing keys (CC, BCC)
	hidden   []byte      // the BCC keys, encoded for the record
	deadline int64       // TTL in milliseconds, -1 for none
	persist  bool
	hides    bool // Access.HidesKeys in the chunk hidesIn
	hidesIn  uint64
}

// Properties sets the body size and the properties, in 0-9-1 encoding, which it copies. It may
// block while too many messages are held. A body above Options.MaxMessageSize is refused with
// 406. After an error the message is abandoned.
func (p *Publisher) Properties(bodySize uint64, properties []byte) error {
	if limit := p.c.opts.MaxMessageSize; bodySize > uint64(limit) {
		return p.fail(wire.Errorf(wire.PreconditionFailed, "message size %d is larger than configured max size %d", bodySize, limit))
	}
	if p.vhost == nil || p.crowded || bodySize > budget.Allowance {
		if err := p.awaitBacklogs(properties); err != nil {
			return err
		}
	}
	if p.gaveBuffers {
		p.takeBuffers()
	}
	p.receiving = true
	p.bodySize = bodySize
	p.bodyGot = nil
	if p.stamper != nil && !p.resent {
		properties, p.envelope = p.stamper.stamp(properties, p.envelope)
	}
	m := &p.props
	if len(m.raw) > 0 && bytes.Equal(properties, m.raw) {
		return nil
	}
	if p.route.basis != exchange.ByKeys {
		p.route.vhost = nil // the cached route depends on the old properties
	}
	m.raw = append(m.raw[:0], properties...)
	if err := wire.ScanProperties(m.raw, &m.view); err != nil {
		m.raw = nil
		p.release()
		return err
	}
	p.learnProperties()
	return nil
}

// forgetProperties clears the publishers' caches after the reply consumer has changed.
func (ch *Channel) forgetProperties() {
	for _, p := range ch.publishers {
		p.props.raw = nil
	}
}

// learnProperties fills the memo from its view. Errors are kept for Finish, which reports them in
// RabbitMQ's order.
func (p *Publisher) learnProperties() {
	m := &p.props
	m.failure, m.keys, m.hidden, m.full, m.out, m.deadline = nil, nil, nil, m.raw, m.raw, -1
	m.persist = m.view.DeliveryMode == 2
	if m.failure = wire.CheckValues(m.view.Headers); m.failure != nil {
		return
	}
	if m.view.Has(wire.FlagHeaders) && !p.hidesKeys() {
		m.full = forOlderNodes(m.raw)
		m.out = m.full
	}
	if m.view.Has(wire.FlagReplyTo) && string(m.view.ReplyTo) == ReplyQueue {
		r := p.ch.Deliveries.reply
		if r == nil {
			m.failure = wire.Errorf(wire.PreconditionFailed, "fast reply consumer does not exist")
			return
		}
		m.full = withReplyTo(m.full, &m.view, r.name)
		m.out = m.full
	}
	if m.view.Has(wire.FlagExpiration) {
		if m.deadline, m.failure = parseExpiration(m.view.Expiration); m.failure != nil {
			return
		}
	}
	if m.view.Has(wire.FlagHeaders) {
		p.learnCopies()
	}
}

// hidesKeys asks once for a read chunk, because Access.HidesKeys visits every node.
func (p *Publisher) hidesKeys() bool {
	if m := &p.props; m.hidesIn != p.chunk {
		m.hides, m.hidesIn = p.c.Access.HidesKeys(), p.chunk
	}
	return p.props.hides
}

// learnCopies extracts the CC and BCC keys and removes the BCC header.
func (p *Publisher) learnCopies() {
	m := &p.props
	copies, failure := exchange.CopiesOf(m.view.Headers)
	m.keys, m.failure = copies.Keys, failure
	if failure != nil || !copies.HasBCC {
		return
	}
	out, err := exchange.RemoveBCC(m.full)
	if err != nil {
		m.failure = wire.Errorf(wire.InternalError, "%v", err)
		return
	}
	m.out = out
	if p.hidesKeys() {
		for _, key := range copies.Blind {
			m.hidden = block.AppendHiddenKey(m.hidden, string(key))
		}
	}
}

// forOlderNodes rewrites the header field types that older nodes cannot parse. They would drop the
// message when they dead-letter or delay it.
func forOlderNodes(raw []byte) []byte {
	out := bytes.Clone(raw)
	var view wire.PropertyView
	if wire.ScanProperties(out, &view) != nil || !wire.Translate(view.Headers) {
		return raw
	}
	return out
}

// parseExpiration reads the expiration property: milliseconds as decimal text (docs/behaviour.md
// 6.1), with RabbitMQ's error texts.
func parseExpiration(text []byte) (int64, *wire.Error) {
	invalid := func(why string) (int64, *wire.Error) {
		return 0, wire.Errorf(wire.PreconditionFailed, "invalid expiration '%s': %s", text, why)
	}
	digits := text
	if len(digits) > 0 && (digits[0] == '+' || digits[0] == '-') {
		digits = digits[1:]
	}
	n := 0
	for n < len(digits) && digits[n] >= '0' && digits[n] <= '9' {
		n++
	}
	if n == 0 {
		return invalid("no_integer")
	}
	if n < len(digits) {
		return invalid("{leftover_string,\"" + string(digits[n:]) + "\"}")
	}
	value := string(bytes.TrimLeft(digits, "0"))
	v, err := strconv.ParseInt("0"+value, 10, 64)
	switch {
	case text[0] == '-' && value != "":
		return invalid("{value_negative,-" + value + "}")
	case err != nil || v > maxExpiration:
		return invalid("{value_too_large," + value + "}")
	}
	return v, nil
}

// maxExpiration is ten years in milliseconds.
const maxExpiration = 315_360_000_000
