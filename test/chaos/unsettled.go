//go:build linux

package chaos

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// settleTime is how long deliveries may count as unsettled after all clients have settled what they
// had.
const settleTime = 15 * time.Second

// lookForUnsettled waits until no queue has deliveries that are not settled: no client has any
// more.
func (e *finalCheck) lookForUnsettled(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	for _, name := range e.stable {
		var q *adminv1.Queue
		for {
			err := e.nodes[0].ask(func(conn *grpc.ClientConn) error {
				r, err := adminv1.NewQueueServiceClient(conn).GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: name})
				q = r.GetQueue()
				return err
			})
			if err == nil && q.GetMessagesUnacknowledged() == 0 || status.Code(err) == codes.NotFound { // deletions are looked at elsewhere
				break
			}
			if !pause(ctx, retryPause) {
				return fmt.Errorf("queue %s, led by %s, has %d deliveries that no client has: %w", name, q.GetLeader(), q.GetMessagesUnacknowledged(), err)
			}
		}
	}
	return nil
}
