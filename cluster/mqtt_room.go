package cluster

import (
	"context"
	"time"

	"github.com/brokerd/brokerd/cluster/diskroom"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/tasks"
)

// awaitRoom implements mqttstore.Options.AwaitRoom. The store frees the space of a message only when its
// queues have it. So even without room, a queue gets messages if its consumers have emptied it. That
// happens for one queue at a time.
func (mq *MQTT) awaitRoom(ctx context.Context, to *routing.Queue, bytes int) (done func()) {
	claim := mq.cluster.DiskRoom().Claim(diskroom.DemandOf(to.Def, bytes, true))
	backoff := tasks.Backoff{Last: time.Second}
	for !claim.Await(nil, ctx.Done(), func() bool { return true }) {
		if !backoff.Wait(ctx) || mq.cluster.State().Deleted(to.Def.ID) {
			break
		}
		if s, err := to.Handle.Status(); err == nil && s.Held() == 0 && s.Consumers > 0 {
			mq.unclaimed.Lock()
			return mq.unclaimed.Unlock
		}
	}
	return claim.End
}
