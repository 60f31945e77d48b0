package failover

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// A message for which a follower has no room waits at its publisher's node, where it is in nobody's
// way. It goes on when the follower has room again, or is gone.
func TestPublishWaitsForTheFullestDisk(t *testing.T) {
	for name, relieve := range map[string]func(*testcluster.Node){"mended": (*testcluster.Node).MendDisk, "killed": (*testcluster.Node).Kill} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3)
				v, full := newVictim(t, c, c.Nodes[0], "orders", "quorum", 2), c.Nodes[2]
				publisher := channelAt(c, v.n)
				testmust.Succeed(t, publisher.Confirm(false))
				full.FillDisk(100 << 20)
				time.Sleep(2 * time.Second) // of fake time, in which the node measures its disk
				confirm := must(publisher.PublishWithDeferredConfirm("", v.name, false, false, amqp.Publishing{Body: make([]byte, 1000)}))
				time.Sleep(5 * time.Second) // of fake time, in which a confirm would come
				if purged := must(v.ch.QueuePurge(v.name, false)); purged != 2 || tasks.Closed(confirm.Done()) {
					t.Fatalf("%d messages are purged, want 2 and the third still unconfirmed", purged)
				}
				relieve(full)
				v.soon("true", func() string { return fmt.Sprint(confirm.Acked()) })
			})
		})
	}
}
