package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/link"
)

// RabbitMQ stores a stream's messages in the encoding of AMQP 1.0, so one reading shows all of them.
// That uses the stream protocol if RabbitMQ has it, because AMQP silently skips compressed batches.

var errStreamPort = errors.New("RabbitMQ's stream port is unknown, or differs from its AMQP port in the use of TLS")

// streamReading is how a pair reads its stream at RabbitMQ over AMQP. A null annotation crashes
// AMQP 1.0, so the pair finds that message by reading singly, and takes it over 0-9-1.
type streamReading struct {
	singles int  // messages that are still to be read one at a time
	exact   bool // a crash of the present consumer concerns its next message
	detour  bool // that has happened over AMQP 1.0
}

// streamPorts returns the port of the stream protocol by node, and under "" that of any node. It
// returns none if RabbitMQ does not have the protocol.
func (s *spec) streamPorts(ctx context.Context) (ports map[string]int, err error) {
	api := s.management()
	defer api.close()
	secure := strings.HasPrefix(s.AMQP[0], "amqps:")
	err = api.atAnyNode(func() (err error) {
		ports, err = api.streamPorts(ctx, secure)
		return err
	})
	return ports, err
}

func (m *management) streamPorts(ctx context.Context, secure bool) (map[string]int, error) {
	protocol, usual := "stream", 5552
	if secure {
		protocol, usual = "stream/ssl", 5551
	}
	var overview struct {
		Node      string
		Listeners []listener
	}
	if err := m.get(ctx, "overview?columns=node,listeners", &overview); err != nil {
		return nil, err
	}
	if len(overview.Listeners) == 0 { // its statistics are off
		return m.checkStreamPort(ctx, usual)
	}
	ports, enabled := make(map[string]int), false
	for _, l := range overview.Listeners {
		enabled = enabled || strings.HasPrefix(l.Protocol, "stream")
		if l.Protocol != protocol {
			continue
		}
		ports[l.Node] = l.Port
		if l.Node == overview.Node || ports[""] == 0 {
			ports[""] = l.Port
		}
	}
	if enabled && len(ports) == 0 {
		return nil, errStreamPort
	}
	return ports, nil
}

// checkStreamPort is streamPorts by health checks, which can only confirm a port.
func (m *management) checkStreamPort(ctx context.Context, port int) (map[string]int, error) {
	for _, protocol := range []string{"stream", "stream/ssl"} {
		err := m.get(ctx, "health/checks/protocol-listener/"+url.PathEscape(protocol), nil)
		if refused(err, http.StatusServiceUnavailable) {
			continue
		}
		if err == nil {
			err = m.get(ctx, fmt.Sprint("health/checks/port-listener/", port), nil)
		}
		if refused(err, http.StatusServiceUnavailable) {
			err = errStreamPort
		}
		return map[string]int{"": port}, err
	}
	return nil, nil
}

// subscribe reads the stream at RabbitMQ over the stream protocol. It returns no source and no error
// if AMQP has to do.
func (p *pair) subscribe(ctx context.Context, q *queueInfo, start wire.Value) (source link.Source, err error) {
	sp := p.r.spec
	ports, err := sp.streamPorts(ctx)
	if err == nil && len(ports) == 0 {
		return nil, nil
	}
	if err == nil {
		in := p.connKey(there)
		in.use = consuming
		for _, in.node = range append(sp.reachable(q.replicas), "") {
			in.streamPort = cmp.Or(ports[in.node], ports[""])
			source, err = with(ctx, p.r.pool, in, func(conn link.Conn) (link.Source, error) {
				return conn.Source(ctx, link.Subscription{Queue: q.Queue, Prefetch: uint16(sp.Prefetch), Arguments: startAt(start)})
			})
			if err == nil {
				return source, nil
			}
		}
	}
	switch {
	case !errors.Is(err, link.ErrConnecting) && !errors.Is(err, errStreamPort):
		return nil, err
	case sp.Risks:
		p.r.lose(lostBatches(p.name))
		return nil, nil
	}
	return nil, fmt.Errorf("only the stream protocol delivers compressed batches: make its port reachable, "+
		"or leave them behind by starting or finishing with --accept-differences: %w", err)
}

// attachStream starts the consumer of a copy, and returns its window. That is 0 for the stream
// protocol, whose source keeps its own.
func (c *forwarder) attachStream(ctx context.Context, q *queueInfo, start wire.Value) (window int64, err error) {
	if c.from == there {
		source, err := c.subscribe(ctx, q, start)
		if source != nil {
			c.adopt(source)
		}
		if source != nil || err != nil {
			return 0, err
		}
	}
	window = c.streamWindow(q)
	if c.from == there {
		c.exact = window == 1 && c.crash != nil // the pair has its own connection then
	}
	return window, c.attach(ctx, c.reads10(), q, window, startAt(start))
}

// reads10 reports whether a copy over AMQP uses version 1.0.
func (c *forwarder) reads10() bool { return c.from == there && native10(c.r.spec.Version) && !c.detour }

func (c *forwarder) streamWindow(q *queueInfo) int64 {
	if c.from == there && (c.singles > 0 || c.detour) {
		return 1
	}
	return c.sizeEstimates[c.from].safeWidth(q, c.r.spec.Prefetch)
}

// pullStream is copyStream for the stream at RabbitMQ, and reports whether to call it again at once.
func (p *pair) pullStream(ctx context.Context) (again bool, err error) {
	if p.pausedByCrashes() {
		return false, p.crash
	}
	again, err = p.copyStream(ctx, there)
	if !link.Crashed(err) || !native10(p.r.spec.Version) {
		return again, err
	}
	p.noteCrash(err)
	p.singles, p.detour = p.r.spec.Prefetch, p.exact && !p.detour
	return true, nil
}

// admitCopies prepares a batch from RabbitMQ, and reports whether to copy it. A detour ends before a
// message that AMQP 1.0 can deliver.
func (c *forwarder) admitCopies(batch []link.Message, over091 bool) bool {
	if !over091 {
		for i := range batch {
			restore(&batch[i])
		}
	} else if _, convertible := examine(&batch[0]); c.detour && convertible && c.crashes == 0 {
		c.detour = false
		return false
	}
	c.crashes, c.singles = 0, max(c.singles-len(batch), 0)
	return true
}

// originOf returns headerOrigin of a message. One whose annotations do not fit 0-9-1 has no headers.
func originOf(m *link.Message) string {
	if origin := header(m, headerOrigin).Str; origin != "" || !has10(m) {
		return origin
	}
	_, sections, _ := encode10(m)
	return string(sections.Annotations.Lookup(headerOrigin).Bytes())
}
