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

// isGap reports whether a block stands for offsets without messages.
func isGap(records []byte) bool { return len(records) > 0 && stream.IsFiller(records) }

// Gaps returns the offsets of a saved stream that have no message.
func Gaps(s *adminv1.SavedStream) (gaps stream.Gaps) {
	for _, g := range s.GetGaps() {
		gaps = append(gaps, stream.Gap{First: g.GetFirstOffset(), Next: g.GetNextOffset()})
	}
	return gaps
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

// sendStream sends the blocks of a stream as they are stored, with their offsets. The first one may
// begin with messages that were trimmed, which do not count.
func (r *restoration) sendStream(q *Queue, s *sending) error {
	first := q.Stream.GetFirstOffset()
	return r.backup.blocks(q, func(stored []byte, h block.Header, records []byte) error {
		end := h.Base + Offsets(records)
		if end <= first {
			return nil
		}
		s.blocks = append(s.blocks, stored...)
		return r.added(s, Gaps(q.Stream).Count(max(h.Base, first), end), len(stored))
	})
}
