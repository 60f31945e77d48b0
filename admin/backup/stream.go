package backup

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/stream"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Offsets returns the number of messages in the records of a block. A record of a stream may hold
// many.
func Offsets(records []byte) (n uint64) {
	for ; len(records) > 0; records = records[block.RecordLen(records):] {
		n += stream.Span(records)
	}
	return n
}

// streamBlocks visits the stored blocks that hold a stream's messages, and checks that they have no
// gap. The first one may begin with messages that were trimmed, which do not count.
func (b *Backup) streamBlocks(q *Queue, visit func(stored []byte, messages uint64) error) error {
	first := q.Stream.GetFirstOffset()
	next := first
	err := b.blocks(q, func(stored []byte, h block.Header, records []byte) error {
		end := h.Base + Offsets(records)
		if end <= first {
			return nil
		}
		if max(h.Base, first) != next {
			return fmt.Errorf("%w: a block begins at offset %d instead of %d", ErrDamaged, h.Base, next)
		}
		messages := end - next
		next = end
		return visit(stored, messages)
	})
	if err == nil && (next != q.Stream.GetNextOffset() || next-first != q.Messages) {
		err = fmt.Errorf("%w: stream '%s' in vhost '%s' has %d messages of %d", ErrDamaged, q.Name, q.VHost, next-first, q.Messages)
	}
	return err
}

// streams declares and fills the streams before any binding or shovel can feed them, because a new
// message would take the offset of a saved one. The complete import that follows gives the warnings.
func (r *restoration) streams(ctx context.Context, vhost string, definitions []byte) error {
	if r.backup.Info.Format < formatStreams {
		return nil
	}
	var sections map[string]json.RawMessage
	if err := json.Unmarshal(definitions, &sections); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrDamaged, definitionsFile, err)
	}
	delete(sections, "bindings")
	delete(sections, "parameters")
	unbound, err := json.Marshal(sections)
	if err == nil {
		_, err = adminv1.NewDefinitionServiceClient(r.conn).ImportDefinitions(ctx,
			&adminv1.ImportDefinitionsRequest{File: definitionsFile, SpreadLeaders: true, Vhost: vhost, Definitions: unbound})
	}
	if err != nil {
		return err
	}
	return r.fill(ctx, func(q *Queue) bool { return q.Stream != nil })
}

// sendStream sends the blocks of a stream as they are stored, with their offsets.
func (r *restoration) sendStream(q *Queue, s *sending) error {
	return r.backup.streamBlocks(q, func(stored []byte, messages uint64) error {
		s.blocks = append(s.blocks, stored...)
		return r.added(s, messages, len(stored))
	})
}
