package peer

import (
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// inboundPublication is a publication received from another node. It acts as the publication's
// queue.Flow. Its batch numbers the records from 0.
type inboundPublication struct {
	s     *serverLink
	id    uint64
	size  int
	left  atomic.Int64 // bytes of budget that the queue has not released
	late  atomic.Bool  // the queue is behind, see queue.Flow
	pub   queue.Publication
	batch queue.Batch
}

func newInboundPublication(s *serverLink, m *peerv1.Publish, b block.Block) *inboundPublication {
	in := &inboundPublication{s: s, id: m.Id, size: b.Size()}
	in.pub = queue.Publication{Block: b, SenderRetains: m.Letters, Unawaited: m.Unawaited}
	if m.Confirm {
		in.batch.Last = uint64(max(b.Count, 1) - 1)
		in.batch.Complete = in.complete
		in.batch.Add()
		in.pub.Batch = &in.batch
		if o := m.Origin; o != nil && o.Run != 0 && o.First != 0 && o.Open != 0 && o.Open <= o.First && o.Missing < o.First {
			in.pub.Origin = &queue.Origin{Queue: o.Queue, Run: o.Run, First: o.First, Open: o.Open, Missing: o.Missing,
				Publisher: o.Publisher, Keeps: o.Keeps}
		}
	}
	if m.Release {
		in.left.Store(int64(in.size))
		in.pub.Flow = in
	}
	return in
}

// complete sends the queue's answer to the other node.
func (in *inboundPublication) complete(b *queue.Batch) {
	var refused []uint32
	for _, seq := range b.Refused() {
		refused = append(refused, uint32(seq))
	}
	if in.pub.Unawaited && len(refused) == 0 && !b.Unstored() {
		in.s.out.doneSoon(in.id)
		return
	}
	if out := in.s.out; b.Inline() {
		out.writes.hold()
		defer out.writes.release(out.writeLast)
	}
	in.s.out.done(in.id, refused, b)
}

// Done implements queue.Flow.
func (in *inboundPublication) Done(n int) {
	if left := in.left.Add(-int64(n)); left <= 0 && left+int64(n) > 0 || in.size == 0 {
		in.s.out.released(in.id, in.size, in.late.Load())
	}
}

// Behind implements queue.Flow.
func (in *inboundPublication) Behind(behind bool) { in.late.Store(behind) }
