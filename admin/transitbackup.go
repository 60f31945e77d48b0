package admin

import (
	"cmp"
	"context"
	"maps"
	"time"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// maxTransitPause bounds how long a backup that has died can hold up dead letters.
const maxTransitPause = time.Minute

func transitOf(t queue.Transit) *adminv1.Transit {
	return &adminv1.Transit{Engine: t.Engine, Arrived: t.Arrived, Left: t.Left}
}

// CheckTransit asks each leader once. It goes on after a failure, so that the pauses of the other
// queues still end.
func (svc *backupService) CheckTransit(ctx context.Context, r *adminv1.CheckTransitRequest) (_ *adminv1.CheckTransitResponse, failure error) {
	out := &adminv1.CheckTransitResponse{Queues: make(map[uint64]*adminv1.Transit)}
	ids, conns := make(map[string][]uint64), make(map[string]grpc.ClientConnInterface)
	for _, id := range r.GetIds() {
		q := svc.broker.State().QueueByID(id)
		if q == nil || q.IsStream() || q.Role() == meta.RoleMQTTStore {
			continue
		}
		leader := svc.broker.Leaders().LeaderOf(q)
		if leader == "" && failure != nil {
			continue // one wait for an election is enough
		}
		switch engine, conn, err := svc.peers.engineFor(ctx, q); {
		case err != nil:
			failure = err
		case conn != nil:
			ids[leader], conns[leader] = append(ids[leader], id), conn
		default:
			engine.PauseTransit(min(time.Duration(r.GetPauseMs())*time.Millisecond, maxTransitPause))
			out.Queues[id] = transitOf(engine.Transit())
		}
	}
	for leader, conn := range conns {
		there, err := adminv1.NewBackupServiceClient(conn).CheckTransit(svc.peers.forPeer(ctx),
			&adminv1.CheckTransitRequest{Ids: ids[leader], PauseMs: r.GetPauseMs()})
		maps.Copy(out.Queues, there.GetQueues())
		failure = cmp.Or(failure, err)
	}
	return out, failure
}
