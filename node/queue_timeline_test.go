package node_test

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestQueueInheritsNoTimeline(t *testing.T) {
	configured(t, func(*config.Config) {}, func(c *three, t *testing.T) {
		admin := c.Nodes[0].Admin()
		expect := func(want int) {
			t.Helper()
			published := 0.5
			for _, p := range orPanic(admin.GetTimeline(t.Context(), &adminv1.GetTimelineRequest{Vhost: "/", Queue: "q"})).GetPoints() {
				published += p.GetPublished() * float64(p.GetKnownSeconds())
			}
			if int(published) != want {
				t.Errorf("%d were published, want %d", int(published), want)
			}
		}
		c.useVHost(9, 70*time.Second)
		orPanic(c.channel(t, 0).QueueDelete("q", false, false, false))
		expect(9)
		c.useVHost(2, 70*time.Second) // a chart lacks the end of a span that is still open
		expect(2)
		orPanic(admin.ConvertQueue(t.Context(), &adminv1.ConvertQueueRequest{Vhost: "/", Name: "q", Type: "quorum"}))
		expect(2)
	})
}
