package standby

import (
	"context"
	"slices"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
)

// gapLen is how many offsets a stream skips in a forced promotion. The former primary has given an
// unknown number of them to messages that this cluster lacks. A reader that resumes after those would
// miss new messages with the same offsets.
const gapLen = 4_000_000_000

// streamsToSkip returns the IDs of the streams whose offsets clients know.
func streamsToSkip(s *meta.State) (ids []uint64) {
	for q := range s.Queues() {
		if q.IsStream() && q.Lasts(meta.ThroughStandby) {
			ids = append(ids, q.ID)
		}
	}
	return ids
}

// skipOffsets adds a gap to streams, and returns those that still need one. A second gap does no harm.
func (s *Service) skipOffsets(ctx context.Context, p *pair, ids []uint64) (left []uint64) {
	if !s.broker.State().MayStore(meta.FeatureGaps) {
		return nil
	}
	parcels := map[uint64]*parcel{}
	for _, id := range ids {
		parcels[id] = new(parcel)
	}
	receipts := s.deliver(ctx, opSkip, p.Revision, parcels)
	return slices.DeleteFunc(slices.Clone(ids), func(id uint64) bool {
		return receipts[id].Failure == "" || s.broker.State().QueueByID(id) == nil
	})
}

// skipLate adds the gap to the streams that had no leader during the promotion.
func (s *Service) skipLate(ctx context.Context, p *pair) error {
	left := s.skipOffsets(ctx, p, p.Unskipped)
	if len(left) == len(p.Unskipped) {
		return nil
	}
	return s.edit(ctx, p, func(p *pair) meta.PairRole {
		p.Unskipped = left
		return p.Role
	})
}

// skip is the leader's side of skipOffsets.
func skip(_ context.Context, e *cluster.Engine, _ *parcel, _ *receipt) error {
	if e.Stream == nil {
		return errKind
	}
	return e.Stream.Skip(gapLen)
}
