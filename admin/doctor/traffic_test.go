package doctor

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestCountsAt(t *testing.T) {
	t.Parallel()
	history := []*adminv1.Sample{
		{Time: &timestamppb.Timestamp{Seconds: 10}, Messages: &adminv1.MessageCounts{Dropped: 1}},
		{Time: &timestamppb.Timestamp{Seconds: 20}, Messages: &adminv1.MessageCounts{Dropped: 7}},
	}
	for at, want := range map[int64]uint64{5: 0, 15: 1, 900: 7} {
		if got := countsAt(history, time.Unix(at, 0)).GetDropped(); got != want {
			t.Errorf("at %d: got %d, want %d", at, got, want)
		}
	}
}
