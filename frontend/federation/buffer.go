package federation

import (
	"context"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
)

// declareBuffer declares the buffer. It empties and replaces one that has other arguments.
func (l exchangeLink) declareBuffer(ctx context.Context, s *session) error {
	d := l.detour(s)
	err := s.call(ctx, d.declaration(d.buffer))
	if link.HasCode(err, wire.PreconditionFailed) && strings.Contains(err.Error(), "inequivalent") && !s.keepBuffer {
		err = d.replaceBuffer(ctx)
	}
	if err != nil {
		return err
	}
	if open, err := s.hasExchange(ctx, d.relay); !open {
		return err
	}
	return d.finish(ctx)
}

// detour catches what is published while the buffer is replaced:
//
//	mirror exchange -> relay exchange -> buffer
//	          or, as its alternate: spare exchange -> spare queue
//
// The one binding from the relay to the buffer decides which queue gets a message, so none is missed
// or doubled. The relay is declared first and deleted last, and each step can be repeated, so a link
// that finds a relay completes the replacement.
type detour struct {
	link                 exchangeLink
	s                    *session
	buffer, relay, spare string
}

func (l exchangeLink) detour(s *session) detour {
	buffer := l.buffer(s)
	return detour{l, s, buffer, buffer + " R", buffer + " S"}
}

func (d detour) declaration(queue string) *wire.QueueDeclare {
	return &wire.QueueDeclare{Queue: queue, Durable: true, Arguments: d.s.bufferArguments}
}

// declare declares the parts of the detour.
func (d detour) declare(ctx context.Context) error {
	fanout := func(name string, arguments ...wire.Field) wire.Method {
		return &wire.ExchangeDeclare{Exchange: name, Type: exchange.Fanout, Durable: true, Internal: true, Arguments: arguments}
	}
	err := d.s.call(ctx, fanout(d.relay, purpose, wire.Field{Name: "alternate-exchange", Value: wire.String(d.spare)}), fanout(d.spare, purpose))
	if err != nil {
		return err
	}
	if _, err := link.EnsureQueue(ctx, d.s.up, *d.declaration(d.spare)); err != nil {
		return err
	}
	return d.s.call(ctx, &wire.QueueBind{Queue: d.spare, Exchange: d.spare})
}

// forMirrorExchanges calls f with each mirror exchange. Usually only one of them exists.
func (d detour) forMirrorExchanges(f func(mirrorExchange string) error) error {
	for _, suffix := range []string{" A", " B"} {
		if err := f(d.buffer + suffix); err != nil && !link.HasCode(err, wire.NotFound) {
			return err
		}
	}
	return nil
}

// replaceBuffer diverts new messages to the spare queue, and then empties and replaces the buffer.
func (d detour) replaceBuffer(ctx context.Context) error {
	if err := d.declare(ctx); err != nil {
		return err
	}
	// If an earlier attempt has diverted messages, later ones must not pass them through the buffer.
	spare, err := d.look(ctx, d.spare)
	if err == nil && spare.MessageCount == 0 {
		err = d.s.call(ctx, &wire.QueueBind{Queue: d.buffer, Exchange: d.relay})
	}
	if err != nil {
		return err
	}
	if err := d.forMirrorExchanges(func(mirrorExchange string) error {
		return d.s.call(ctx, &wire.ExchangeBind{Source: mirrorExchange, Destination: d.relay}, &wire.QueueUnbind{Queue: d.buffer, Exchange: mirrorExchange})
	}); err != nil {
		return err
	}
	if err := d.s.call(ctx, &wire.QueueUnbind{Queue: d.buffer, Exchange: d.relay}); err != nil {
		return err
	}
	if err := d.drain(ctx, d.buffer, d.spare); err != nil {
		return err
	}
	return d.s.call(ctx, &wire.QueueDelete{Queue: d.buffer}, d.declaration(d.buffer))
}

// finish leads new messages to the buffer again, and then empties and removes the detour.
func (d detour) finish(ctx context.Context) error {
	if err := d.declare(ctx); err != nil {
		return err
	}
	if err := d.s.call(ctx, &wire.QueueBind{Queue: d.buffer, Exchange: d.relay}); err != nil {
		return err
	}
	if err := d.forMirrorExchanges(func(mirrorExchange string) error {
		return d.s.call(ctx, &wire.QueueBind{Queue: d.buffer, Exchange: mirrorExchange})
	}); err != nil {
		return err
	}
	if err := d.drain(ctx, d.spare, d.buffer); err != nil {
		return err
	}
	return d.remove(ctx)
}

func (d detour) remove(ctx context.Context) error {
	return d.s.call(ctx, &wire.QueueDelete{Queue: d.spare}, &wire.ExchangeDelete{Exchange: d.spare}, &wire.ExchangeDelete{Exchange: d.relay})
}

func (d detour) look(ctx context.Context, queue string) (*wire.QueueDeclareOk, error) {
	return link.EnsureQueue(ctx, d.s.up, wire.QueueDeclare{Queue: queue, Passive: true})
}

// drain forwards all messages of a queue, and meanwhile keeps the other queue from expiring.
func (d detour) drain(ctx context.Context, queue, other string) error {
	untilEmpty := func(ctx context.Context) error {
		for tasks.Sleep(ctx, pollInterval) {
			if _, err := d.look(ctx, other); err != nil {
				return err
			}
			// A second consumer, such as that of a dead node, may still give messages back.
			q, err := d.look(ctx, queue)
			if s := d.s.reporter.Status(); err != nil || q.MessageCount == 0 && q.ConsumerCount <= 1 && s.Pending == 0 && !d.s.parking.Occupied() {
				return err
			}
		}
		return ctx.Err()
	}
	for {
		begin := time.Now()
		if err := d.link.forwardDuring(ctx, d.s, queue, untilEmpty); err != nil {
			return err
		}
		// A refused message may be on its way back to the queue.
		refused := d.s.reporter.Status().LastErrorAt.After(begin)
		if q, err := d.look(ctx, queue); err != nil || q.MessageCount == 0 && !refused {
			return err
		}
	}
}
