//go:build linux

package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/client"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// resumeTime bounds how long a drained node is asked to take part again. A node that was restarted
// meanwhile does so by itself.
const resumeTime = 60 * time.Second

const movePause = 30 * time.Millisecond // between moves

// ask makes requests of a node's administrator.
func (n *node) ask(request func(*grpc.ClientConn) error) error {
	conn, err := client.Target{DataDir: n.dataDir()}.Dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	return request(conn)
}

// operate does what an operator does, until ctx ends. What cannot be done, since a node is down or
// cut off, is left.
func (n *nemesis) operate(ctx context.Context, f Fault) {
	switch f.Kind {
	case Move:
		rng := rand.New(rand.NewPCG(uint64(f.At), uint64(f.For)))
		for ctx.Err() == nil {
			if !n.move(ctx, rng) {
				pause(ctx, retryPause)
			}
			pause(ctx, time.Duration(rng.Int64N(int64(2*movePause))))
		}
	case Convert:
		// Clients of those that were declared as quorum queues are promised more.
		queues := slices.DeleteFunc(slices.Clone(n.stable), replicated)
		rng := rand.New(rand.NewPCG(uint64(f.At), uint64(f.For)))
		for ctx.Err() == nil && len(queues) > 0 {
			if !n.convert(ctx, rng, queues[rng.IntN(len(queues))]) {
				pause(ctx, retryPause)
			}
		}
	case Rebalance:
		_ = n.nodes[f.Node].ask(func(conn *grpc.ClientConn) error {
			steps, err := adminv1.NewClusterServiceClient(conn).RebalanceQueues(ctx, &adminv1.RebalanceQueuesRequest{})
			return n.follow(steps, err)
		})
	case Drain:
		_ = n.nodes[f.Node].ask(func(conn *grpc.ClientConn) error {
			steps, err := adminv1.NewNodeServiceClient(conn).DrainNode(ctx, &adminv1.DrainNodeRequest{})
			for err == nil {
				_, err = steps.Recv()
			}
			return err
		})
	}
}

// replicated reports whether a queue was declared as a quorum queue or a stream.
func replicated(name string) bool {
	return strings.Contains(name, quorumMark) || strings.Contains(name, "mqtt") || streams[name].Stream
}

// move moves one queue and records that. It returns whether the queue has moved.
func (n *nemesis) move(ctx context.Context, rng *rand.Rand) bool {
	queue := n.stable[rng.IntN(len(n.stable))]
	if other := n.used.recentQueue(rng); other != "" && rng.IntN(4) == 0 {
		queue = other
	}
	asked, to := n.running(rng), n.nodes[rng.IntN(len(n.nodes))]
	// Sometimes the operator does not wait for the answer.
	if rng.IntN(5) == 0 {
		short, cancel := context.WithTimeout(ctx, time.Duration(rng.Int64N(int64(30*time.Millisecond))))
		defer cancel()
		ctx = short
	}
	op := Op{Client: "operator", Node: asked.index, Kind: MoveQueue, Name: queue, To: to.name(), Start: n.history.Now(), Outcome: OK}
	if replicated(queue) {
		op.Kind = TransferQueue
	}
	err := asked.ask(func(conn *grpc.ClientConn) error {
		if op.Kind == TransferQueue { // it goes to the group of that node, for it shares its own with others
			_, err := adminv1.NewMemberServiceClient(conn).TransferLeadership(ctx, &adminv1.TransferLeadershipRequest{Vhost: "/", Name: queue, Node: op.To})
			return err
		}
		_, err := adminv1.NewQueueServiceClient(conn).MoveQueue(ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: queue, Node: op.To})
		return err
	})
	return n.record(op, err)
}

// convert gives a queue one of the types, and records that. It returns whether the queue has that.
func (n *nemesis) convert(ctx context.Context, rng *rand.Rand, queue string) bool {
	asked, kind := n.running(rng), [...]string{"quorum", "classic"}[rng.IntN(2)]
	op := Op{Client: "operator", Node: asked.index, Kind: ConvertQueue, Name: queue, To: kind, Start: n.history.Now(), Outcome: OK}
	err := asked.ask(func(conn *grpc.ClientConn) error {
		_, err := adminv1.NewQueueServiceClient(conn).ConvertQueue(ctx, &adminv1.ConvertQueueRequest{Vhost: "/", Name: queue, Type: kind})
		return err
	})
	return n.record(op, err)
}

// record notes an operation that has ended with err, and returns whether it has succeeded.
func (n *nemesis) record(op Op, err error) bool {
	if err != nil {
		op.Outcome, op.Error = Unknown, err.Error()
	}
	op.End = n.history.Now()
	n.history.Add(op)
	return err == nil
}

// running returns one of the nodes whose processes are there, any if there is none.
func (n *nemesis) running(rng *rand.Rand) *node {
	order := rng.Perm(len(n.nodes))
	for _, i := range order {
		if n.nodes[i].Running() {
			return n.nodes[i]
		}
	}
	return n.nodes[order[0]]
}

// follow records the steps of a rebalance.
func (n *nemesis) follow(steps grpc.ServerStreamingClient[adminv1.RebalanceQueuesResponse], err error) error {
	for err == nil {
		op := Op{Client: "operator", Kind: MoveQueue, Start: n.history.Now(), Outcome: OK}
		var step *adminv1.RebalanceQueuesResponse
		if step, err = steps.Recv(); err != nil {
			break
		}
		op.Name, op.To, op.Error, op.End = step.GetQueue(), step.GetTo(), step.GetError(), n.history.Now()
		if op.Error != "" {
			op.Outcome = Unknown
		}
		n.history.Add(op)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// resume takes a node that was drained back into service.
func (n *nemesis) resume(node *node) {
	ctx, cancel := context.WithTimeout(context.Background(), resumeTime)
	defer cancel()
	for {
		err := node.ask(func(conn *grpc.ClientConn) error {
			_, err := adminv1.NewNodeServiceClient(conn).ResumeNode(ctx, &adminv1.ResumeNodeRequest{})
			return err
		})
		if err == nil || !pause(ctx, retryPause) {
			return // a node that is still drained is found at the end of the round
		}
	}
}

// replace removes a node that has ended from the cluster, and its data with it, so that its next
// start makes a new member of it.
func (n *nemesis) replace(gone *node) error {
	ctx, cancel := context.WithTimeout(context.Background(), resumeTime)
	defer cancel()
	for other := gone.index + 1; ; other++ {
		if other%len(n.nodes) == gone.index {
			continue
		}
		err := n.nodes[other%len(n.nodes)].ask(func(conn *grpc.ClientConn) error {
			_, err := adminv1.NewClusterServiceClient(conn).RemoveNode(ctx, &adminv1.RemoveNodeRequest{Node: gone.name(), Force: true})
			return err
		})
		if err == nil || status.Code(err) == codes.NotFound { // the answer before was lost
			return os.RemoveAll(gone.dataDir())
		}
		if !pause(ctx, retryPause) {
			return fmt.Errorf("removing %s: %w", gone.name(), err)
		}
	}
}
