package rates

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/msgstat"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// TestTrend follows a queue that grows, rests, grows again and is purged.
func TestTrend(t *testing.T) {
	t.Parallel()
	var s series
	now := Sample{at: time.Unix(1000, 0)}
	after := func(what string, samples int, change func(), want *adminv1.QueueTrend, ready float64) {
		t.Helper()
		for range samples {
			before := now.at
			now.at = now.at.Add(Interval)
			change()
			s.add(now, before)
		}
		if got := s.trend(now.at); !proto.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
		if got := s.rates(now.at).GetReady(); got != ready {
			t.Errorf("%s: ready messages change by %v/s, want %v", what, got, ready)
		}
	}
	load := func() {
		now.Counts.Add(msgstat.Counts{msgstat.Published: 100, msgstat.Acknowledged: 40})
		now.Counts[msgstat.GivenUp] += 10
		now.Counts[msgstat.Discarded] += 20
		now.Ready += 30
		now.saturated += 2500
	}
	loaded := func(share float64, backlog uint64) *adminv1.QueueTrend {
		return &adminv1.QueueTrend{Incoming: 20 * share, Consumed: 8 * share, Rejected: 2 * share,
			Discarded: 4 * share, Growth: 6 * share, Backlog: backlog, ConsumerCapacity: 1 - share/2}
	}
	rest := func() {}
	after("one sample", 1, load, loaded(0, 0), 0)
	after("too early to tell a backlog", 1, load, loaded(1, 0), 6)
	after("under load", 8, load, loaded(1, 120), 6)
	after("half a window later", 3, rest, loaded(0.5, 210), 0)
	after("a window later", 3, rest, loaded(0, 300), 0)
	after("17 minutes later", 200, rest, loaded(0, 300), 0)
	after("under load again", 3, load, loaded(0.5, 300), 6)
	after("at rest again", 6, rest, loaded(0, 390), 0)
	after("purged", 1, func() { now.Ready = 0 }, &adminv1.QueueTrend{Growth: -13, ConsumerCapacity: 1}, -78)
}
