package admin

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// electionTime is how long a request waits while a quorum queue elects a leader.
const electionTime = 5 * time.Second

// awaitLeader is leaderOf for a request that can wait.
func (p *peers) awaitLeader(ctx context.Context, q *meta.Queue) (grpc.ClientConnInterface, error) {
	for end := time.Now().Add(electionTime); p.broker.Leaders().LeaderOf(q) == "" && time.Now().Before(end); {
		if !tasks.Sleep(ctx, electionTime/100) {
			return nil, status.FromContextError(ctx.Err()).Err()
		}
	}
	return p.leaderOf(q)
}

// leaderOf returns a connection to q's leader, nil for this node. The error is UNAVAILABLE.
func (p *peers) leaderOf(q *meta.Queue) (grpc.ClientConnInterface, error) {
	leader := p.broker.Leaders().LeaderOf(q)
	if leader == p.broker.NodeID() {
		return nil, nil
	}
	if leader == "" {
		return nil, status.Errorf(codes.Unavailable, "INTERNAL_ERROR - %s queue '%s' in vhost '%s' has no leader at the moment", q.StorageType(), q.Name, q.VHost)
	}
	if conn := p.conns()[leader]; conn != nil && p.broker.Cluster().Reachable(leader) {
		return conn, nil
	}
	return nil, status.Errorf(codes.Unavailable, "NOT_FOUND - home node '%s' of queue '%s' in vhost '%s' is down or inaccessible",
		p.broker.Cluster().NodeName(leader), q.Name, q.VHost)
}

// engineFor returns a queue's engine if this node leads it, or else a connection to its leader.
func (p *peers) engineFor(ctx context.Context, q *meta.Queue) (*queue.Queue, grpc.ClientConnInterface, error) {
	if engine := p.broker.QueueEngine(q.ID); engine != nil {
		return engine, nil, nil
	}
	conn, err := p.awaitLeader(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	if conn != nil && !fromPeer(ctx) {
		return nil, conn, nil
	}
	if q.Group != 0 {
		p.broker.Leaders().Replicas().Led(q) // starts the engine of a queue that nobody has used yet
	}
	if engine := p.broker.QueueEngine(q.ID); engine != nil {
		return engine, nil, nil
	}
	return nil, nil, errMoving(q)
}

// onlyHolder returns a connection to the node with the only copy of q. That is nil for this node, for a
// queue with several copies, and for a request that has been forwarded already.
func (p *peers) onlyHolder(ctx context.Context, q *meta.Queue) (grpc.ClientConnInterface, error) {
	s := p.broker.State()
	for n := range s.Nodes() {
		if s.OnlyOn(q, n.Name) && !fromPeer(ctx) {
			return p.find(n.Name)
		}
	}
	return nil, nil
}

func errMoving(q *meta.Queue) error {
	return status.Errorf(codes.Unavailable, "queue '%s' in vhost '%s' is on its way to another node, try again", text(q.Name), text(q.VHost))
}
