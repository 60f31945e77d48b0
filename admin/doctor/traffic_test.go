package doctor

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestSlowness(t *testing.T) {
	t.Parallel()
	type trend = adminv1.QueueTrend
	for name, c := range map[string]struct {
		trend *trend
		want  string
	}{
		"grows":    {&trend{Backlog: 200, Consumed: 2, Growth: 10}, "take 2.0 messages/s, and the backlog grows by 10.0/s"},
		"stuck":    {&trend{Backlog: 500}, "acknowledge nothing"},
		"constant": {&trend{Backlog: 500, Consumed: 1}, "lasts more than 10 minutes"},
		"drains":   {&trend{Backlog: 500, Consumed: 10, Growth: -10}, ""},
		"burst":    {&trend{Consumed: 1, Growth: 16}, ""},
		"fast":     {&trend{Backlog: 200, Incoming: 10_010, Consumed: 10_000, Growth: 10}, ""},
	} {
		if got := slowness(c.trend, 500); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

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
