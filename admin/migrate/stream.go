package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"

	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/link"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	// streamOffset is both the consumer argument and the header of a delivery.
	streamOffset = "x-stream-offset"
	// The copy of a stream's message names the cluster of the original, and its offset there.
	headerOrigin = "x-migration-origin"
	headerOffset = "x-migration-offset"
)

func (v *survey) hasClients(vhost string) bool {
	return slices.ContainsFunc(v.clients, func(c *adminv1.MigrationClient) bool { return c.GetVhost() == vhost || c.GetVhost() == "" })
}

// wakeStream starts the copies of a stream. At the end, the broker that is being left gets none unless it
// has readers, because its stream must come to rest while the other broker's publishers go on.
func (p *pair) wakeStream(ctx context.Context) {
	sp, old := p.r.spec, p.r.spec.leaving()
	used := p.r.surveys[old].hasClients(p.VHost)
	p.change(func(s *pairState) { s.unread[old] = sp.ending() && (!used || sp.IgnoreIdleClients) })
	s := p.look()
	for _, from := range sides {
		if s.copies(from) && (from == old || used) {
			p.spawn(ctx, from, func() (bool, error) {
				if from == there {
					return p.pullStream(ctx)
				}
				return p.copyStream(ctx, from)
			})
		}
	}
}

// copies reports whether the stream of a side may be copied to the other.
func (s *pairState) copies(from side) bool { return s.releases(from) && !s.unread[from.other()] }

// bookmark reads or stores the last offset that was copied from one side. The stream here keeps
// both as stored offsets, so they are as durable as the copies, and a later migration continues
// from them.
func (p *pair) bookmark(ctx context.Context, from side, op stream.Op, offset int64) (stream.Response, error) {
	return p.storedOffset(ctx, from.String(), op, offset)
}

func (p *pair) storedOffset(ctx context.Context, purpose string, op stream.Op, offset int64) (stream.Response, error) {
	h, err := p.r.handle(ctx, p.name)
	if err != nil {
		return stream.Response{}, err
	}
	caller, ok := h.(stream.Caller)
	if q := p.r.broker.State().QueueByID(h.ID()); !ok || q == nil || !q.IsStream() {
		return stream.Response{}, errors.New("the queue of this name at brokerd is not a stream: delete it")
	}
	return caller.Call(stream.Request{Op: op, Offset: uint64(offset), Name: fmt.Sprintf("%s%s.%x", ownPrefix, purpose, idOf(p.r.spec.Cluster))})
}

// incarnationPurpose names a stored offset that tells RabbitMQ's stream from earlier ones of its name.
const incarnationPurpose = "incarnation"

// startOver prepares for a new stream at RabbitMQ. That needs all messages, also those that an earlier one
// has received or supplied.
func (p *pair) startOver(ctx context.Context) error {
	if _, err := p.storedOffset(ctx, incarnationPurpose, stream.OpStoreOffset, rand.Int64()); err != nil {
		return err
	}
	mark, err := p.bookmark(ctx, here, stream.OpQueryOffset, 0)
	if err == nil && mark.Found {
		_, err = p.bookmark(ctx, here, stream.OpDeleteOffset, 0)
	}
	return err
}

// origins returns the values of headerOrigin for the two streams.
func (p *pair) origins(ctx context.Context) ([2]string, error) {
	origins := [2]string{there: p.r.spec.Cluster, here: p.r.origin()}
	incarnation, err := p.storedOffset(ctx, incarnationPurpose, stream.OpQueryOffset, 0)
	if incarnation.Found {
		origins[there] += fmt.Sprintf(".%x", incarnation.Offset)
	}
	return origins, err
}

// A seal is a binding of a stream at RabbitMQ that routes nothing. It goes when the stream is deleted,
// which nothing else reveals if the stream is declared again. A stored offset here has its number.
const (
	sealExchange = "amq.direct"
	sealPurpose  = "seal"
)

var errReplaced = errors.New("the stream at RabbitMQ was deleted and declared again, and is copied from its start")

func sealKey(number uint64) string { return fmt.Sprintf("%s%x", ownPrefix, number) }

// sealed reports whether the stream at RabbitMQ has ever been sealed, and whether it still is.
func (p *pair) sealed(ctx context.Context) (ever, still bool, err error) {
	seal, err := p.storedOffset(ctx, sealPurpose, stream.OpQueryOffset, 0)
	if err != nil || !seal.Found {
		return false, false, err
	}
	var bindings []struct {
		Key string `json:"routing_key"`
	}
	api := p.r.spec.management()
	defer api.close()
	err = api.atAnyNode(func() error {
		return api.get(ctx, "bindings/"+url.PathEscape(p.VHost)+"/e/"+sealExchange+"/q/"+url.PathEscape(p.Name), &bindings)
	})
	for _, b := range bindings {
		still = still || b.Key == sealKey(seal.Offset)
	}
	return true, still, err
}

// seal makes the bookmark refer to the stream that RabbitMQ has now. Any step may be the last
// before a failure. A bookmark without a seal is from a release that made none, and is trusted.
func (p *pair) seal(ctx context.Context) error {
	ever, still, err := p.sealed(ctx)
	if err != nil || still {
		return err
	}
	if ever {
		p.r.log.Warn(errReplaced.Error(), "vhost", p.VHost, "queue", p.Name)
		if _, err := p.bookmark(ctx, there, stream.OpDeleteOffset, 0); err != nil {
			return err
		}
	}
	number := rand.Int64()
	if _, err := p.r.pool.call(ctx, p.connKey(there), &wire.QueueBind{Queue: p.Name, Exchange: sealExchange, RoutingKey: sealKey(uint64(number))}); err != nil {
		return err
	}
	_, err = p.storedOffset(ctx, sealPurpose, stream.OpStoreOffset, number)
	return err
}

// checkSeal returns an error unless the bookmark of a side refers to its present stream.
func (p *pair) checkSeal(ctx context.Context, from side) error {
	if from == here { // the bookmark goes with the stream
		return nil
	}
	if _, still, err := p.sealed(ctx); err != nil || still {
		return err
	}
	return errReplaced
}

func startAt(offset wire.Value) wire.Table { return wire.Table{{Name: streamOffset, Value: offset}} }

// offsetOf returns the position of a message in the stream of one side.
func offsetOf(m *link.Message, at side) int64 {
	if at == here || m.Offset > 0 {
		return int64(m.Offset)
	}
	return header(m, streamOffset).Int
}

// copyStream appends the messages that were published at one side to the other, in order. It reports
// whether to call it again at once, for another window or protocol.
func (p *pair) copyStream(stop context.Context, from side) (again bool, _ error) {
	ctx, cancel := withGrace(stop, &p.moved[from])
	defer cancel()
	p.change(func(s *pairState) { s.caughtUp[from] = false })
	s, start := p.look(), wire.String("first")
	if from == there {
		if err := p.seal(ctx); err != nil {
			return false, err
		}
	}
	mark, err := p.bookmark(ctx, from, stream.OpQueryOffset, 0)
	if err != nil || !s.complete() {
		return false, err
	} else if mark.Found {
		start = wire.Int64(int64(mark.Offset) + 1)
	}
	origins, err := p.origins(ctx)
	if err != nil {
		return false, err
	}
	c, err := p.open(ctx, from, s.queues)
	if err != nil {
		return false, err
	}
	defer c.close()
	// The copy starts over after trouble, which a stream's messages do not mind.
	c.obsolete = func(context.Context) bool { return c.sink == nil }
	window, err := c.attachStream(ctx, s.queues[from], start)
	if err != nil {
		return false, err
	}
	if err := p.checkSeal(ctx, from); err != nil { // a later deletion cancels the consumer
		return false, err
	}
	for {
		batch, err := c.receive(stop)
		if stop.Err() != nil {
			return false, nil
		}
		if now := p.look(); !now.copies(from) {
			p.change(func(s *pairState) { s.caughtUp[from] = false })
			return false, nil
		}
		p.change(func(s *pairState) { s.caughtUp[from] = err == nil && len(batch) == 0 })
		if err != nil {
			return false, err
		} else if len(batch) == 0 {
			continue
		}
		if from == there && !c.admitCopies(batch, window > 0 && !c.reads10()) {
			return true, nil
		}
		if err := c.appendCopies(ctx, batch, origins); err != nil {
			return false, err
		}
		if window > 0 && misfits(window, c.streamWindow(s.queues[from]), int64(p.r.spec.Prefetch)) {
			return true, nil
		}
	}
}

// appendCopies copies the messages that are not copies themselves, and then moves the bookmark.
func (c *forwarder) appendCopies(ctx context.Context, batch []link.Message, origins [2]string) error {
	var copies []link.Message
	var tags []uint64
	var offset wire.Value
	for _, m := range batch {
		origin := originOf(&m)
		offset = wire.Int64(offsetOf(&m, c.from))
		if err := m.Edit(func(p *wire.Properties) {
			p.Headers = without(p.Headers, streamOffset).Set(headerOrigin, wire.String(origins[c.from])).Set(headerOffset, offset)
		}); err != nil {
			return err
		}
		if c.from == there {
			dropAnnotations(&m, streamOffset)
		}
		annotate(&m, wire.Table{{Name: headerOrigin, Value: wire.String(origins[c.from])}, {Name: headerOffset, Value: offset}})
		tags = append(tags, m.Tag)
		if origin != origins[c.from.other()] {
			copies = append(copies, m)
		}
	}
	if _, err := c.send(ctx, copies); err != nil {
		return err
	}
	if _, err := c.bookmark(ctx, c.from, stream.OpStoreOffset, offset.Int); err != nil {
		return err
	}
	return c.ack(tags)
}

// checkCopied returns an error unless the copy has reached the stream's last message. That tells a
// consumer that has caught up from one that has stalled. RabbitMQ may count 0 for a stream that has
// messages, so only silence shows that one is empty.
func (p *pair) checkCopied(ctx context.Context, from side, q *queueInfo, hasMessages bool) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	mark, err := p.bookmark(ctx, from, stream.OpQueryOffset, 0)
	if err != nil {
		return err
	}
	last := wire.String("last")
	if from == there {
		if source, err := p.subscribe(ctx, q, last); err != nil {
			return err
		} else if source != nil {
			return p.checkTail(ctx, source, from, mark, hasMessages)
		}
	}
	in := p.connKey(from)
	in.amqp10 = from == there && native10(p.r.spec.Version)
	check := func(start wire.Value) error {
		source, err := p.consume(ctx, in, q, int64(p.r.spec.Prefetch), startAt(start))
		if err != nil {
			return err
		}
		return p.checkTail(ctx, source, from, mark, hasMessages)
	}
	err = check(last)
	// The last chunk may have messages that need different protocols, but the last message needs only one.
	for _, in.amqp10 = range []bool{true, false} {
		if link.Crashed(err) && from == there && native10(p.r.spec.Version) {
			p.noteCrash(err)
			err = check(wire.Int64(int64(mark.Offset)))
		}
	}
	return err
}

// checkTail returns an error if source has a message that lies beyond the bookmark. It closes source.
func (p *pair) checkTail(ctx context.Context, source link.Source, from side, mark stream.Response, hasMessages bool) error {
	defer source.Close()
	c := &forwarder{pair: p, from: from, source: source}
	for {
		batch, err := c.receive(ctx)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return fmt.Errorf("reading its last message: %w", err)
		}
		if len(batch) == 0 && hasMessages {
			return errors.New("it does not deliver its last message")
		} else if len(batch) == 0 {
			return p.checkSeal(ctx, from)
		}
		hasMessages = false
		for _, m := range batch {
			if offset := offsetOf(&m, from); !mark.Found || int64(mark.Offset) < offset {
				return fmt.Errorf("offset %d is not copied", offset)
			}
			if err := c.source.Ack(m.Tag); err != nil {
				return err
			}
		}
	}
}
