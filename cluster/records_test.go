package cluster

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// TestRecordsAfterAnAttemptDuringTheStart tries to store a record before the node has its queues, as a
// writer does whose first entry comes early. That must not fix the numbers of the run's later records.
func TestRecordsAfterAnAttemptDuringTheStart(t *testing.T) {
	t.Parallel()
	n, to := startNode(t), records.Stream{Name: "notes", MaxAge: time.Hour, MaxBytes: 1 << 20}
	n.beforeQueues = func(ctx context.Context, b *Broker) {
		ctx, cancel := context.WithCancel(ctx)
		cancel()
		if b.Records().Store().Append(ctx, to, []byte("early")) == nil {
			t.Error("a record is stored before the queues have started")
		}
	}
	want := []string{"first", "second", "third"}
	for _, text := range want {
		testmust.Succeed(t, n.Records().Store().Append(t.Context(), to, []byte(text)))
		n.restart()
	}
	var got []string
	testmust.Succeed(t, n.Records().Store().Read(t.Context(), to.Name, time.Time{}, func(data []byte) bool {
		got = append(got, string(data))
		return true
	}))
	if !slices.Equal(got, want) {
		t.Errorf("the stream has %q, want %q", got, want)
	}
}
