package api

import (
	"slices"
	"testing"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestWorstQueuesComeFirst(t *testing.T) {
	want := []*adminv1.Queue{
		{Name: "refusing", MessagesReady: 2, Waits: &adminv1.QueueWaits{Refusing: true}},
		{Name: "blocking", MessagesReady: 1, Waits: &adminv1.QueueWaits{Blocking: true}},
		{Name: "dropping fast", Trend: &adminv1.QueueTrend{Discarded: 90}},
		{Name: "growing", Trend: &adminv1.QueueTrend{Growth: 50}},
		{Name: "rejecting its backlog", Consumers: 1, Trend: &adminv1.QueueTrend{Rejected: 5, Growth: -5}},
		{Name: "hung", Consumers: 1, MessagesReady: 3},
		{Name: "dead letters wait", MessagesDlx: 1},
		{Name: "long and idle", MessagesReady: 9000},
		{Name: "idle", MessagesReady: 10},
	}
	got := slices.Clone(want)
	slices.Reverse(got)
	slices.SortStableFunc(got, worstFirst)
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("place %d has %q, want %q", i+1, got[i].GetName(), want[i].GetName())
		}
	}
}
