package migrate

import (
	"context"
	"errors"
	"fmt"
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
	return slices.ContainsFunc(v.clients, func(c *adminv1.MigrationClient) bool { return c.GetVhost() == vhost })
}

// bookmark reads or stores the last offset that was copied from one side. The stream here keeps
// both as stored offsets, so they are as durable as the copies, and a later migration continues
// from them.
func (p *pair) bookmark(ctx context.Context, from side, op stream.Op, offset int64) (stream.Response, error) {
	h, err := p.r.handle(ctx, p.name)
	if err != nil {
		return stream.Response{}, err
	}
	caller, ok := h.(stream.Caller)
	if q := p.r.broker.State().QueueByID(h.ID()); !ok || q == nil || !q.IsStream() {
		return stream.Response{}, errors.New("the queue of this name at brokerd is not a stream: delete it")
	}
	return caller.Call(stream.Request{Op: op, Offset: uint64(offset), Name: fmt.Sprintf("%s%s.%x", ownPrefix, from, idOf(p.r.spec.Cluster))})
}

// copyStream appends the messages that were published at one side to the other, in order.
func (p *pair) copyStream(stop context.Context, from side) error {
	ctx, cancel := withGrace(stop)
	defer cancel()
	p.change(func(s *pairState) { s.caughtUp[from] = false })
	s, start := p.look(), wire.String("first")
	mark, err := p.bookmark(ctx, from, stream.OpQueryOffset, 0)
	if err != nil || !s.complete() {
		return err
	} else if mark.Found {
		start = wire.Int64(int64(mark.Offset) + 1)
	}
	c, err := p.open(ctx, from, s.queues, int64(p.r.spec.Prefetch), wire.Table{{Name: streamOffset, Value: start}})
	if err != nil {
		return err
	}
	defer c.close()
	for {
		batch, err := c.receive(stop)
		if stop.Err() != nil {
			return nil
		}
		p.change(func(s *pairState) { s.caughtUp[from] = err == nil && len(batch) == 0 })
		if err == nil && len(batch) > 0 {
			err = c.appendCopies(ctx, batch)
		}
		if err != nil {
			return err
		}
	}
}

// appendCopies copies the messages that are not copies themselves, and then moves the bookmark.
func (c *conduit) appendCopies(ctx context.Context, batch []link.Message) error {
	origins := [2]string{there: c.r.spec.Cluster, here: c.r.origin()}
	var copies []link.Message
	var tags []uint64
	var offset wire.Value
	for _, m := range batch {
		var origin wire.Value
		if err := m.Edit(func(p *wire.Properties) {
			offset, _ = p.Headers.Get(streamOffset)
			origin, _ = p.Headers.Get(headerOrigin)
			p.Headers = without(p.Headers, streamOffset).Set(headerOrigin, wire.String(origins[c.from])).Set(headerOffset, offset)
		}); err != nil {
			return err
		}
		if tags = append(tags, m.Tag); origin.Str != origins[c.from.other()] {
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

// checkCopied returns an error unless the copy has reached the stream's last chunk. That tells a
// consumer that has caught up from one that has stalled.
func (p *pair) checkCopied(ctx context.Context, from side, q *queueInfo) error {
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	source, err := p.consume(ctx, from, q, 1, wire.Table{{Name: streamOffset, Value: wire.String("last")}})
	if err != nil {
		return err
	}
	defer source.Close()
	batch, err := source.Receive(ctx)
	if err != nil {
		return fmt.Errorf("reading its last message: %w", err)
	}
	properties, err := wire.ParseProperties(batch[0].Properties)
	if err != nil {
		return err
	}
	last, _ := properties.Headers.Get(streamOffset)
	mark, err := p.bookmark(ctx, from, stream.OpQueryOffset, 0)
	if err == nil && (!mark.Found || int64(mark.Offset) < last.Int) {
		return fmt.Errorf("offset %d is not copied", last.Int)
	}
	return err
}
