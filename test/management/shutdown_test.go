package management

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// A restore notes what it has done even if its caller is gone, and needs a majority for that.
func TestStuckAdminCallLeavesTimeToShutDown(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 3)
		s.define(`{"policies": [{"vhost": "/", "name": "undo", "pattern": "", "apply-to": "queues", "definition": {"undo": "1h"}}]}`)
		s.declare("q", "classic", amqp.Table{"x-queue-leader-locator": "client-local"})
		s.put("q", "back", "stays")
		s.ok(s.admin.PurgeQueue(s.ctx, &adminv1.PurgeQueueRequest{Vhost: "/", Name: "q"}))
		time.Sleep(5 * time.Second) // on fake time, until undo has stored the purge
		for _, n := range s.Nodes[1:] {
			s.Slow(s.Nodes[0], n, 50*time.Millisecond)
		}

		s.ok(s.admin.RestoreKept(s.ctx, &adminv1.RestoreKeptRequest{Vhost: "/", Name: "q", Reasons: []string{"purged"},
			Filter: &adminv1.MessageFilter{BodyContains: "back"}}))
		for q := s.state().Queue("/", "q"); s.counts(q).Ready == 0; {
			time.Sleep(time.Millisecond) // on fake time, and shorter than the round trip that notes the restore
		}
		s.Isolate(s.Nodes[0])
		if err := s.Nodes[0].Stop(); err != nil {
			t.Errorf("the shutdown has run out of time: %v", err)
		}
	})
}
