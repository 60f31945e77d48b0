package leadership

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/placement"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Rebalancing (docs/behaviour.md 21.3) runs on the metadata leader, so that only one runs at a
// time.

// RebalanceFilter selects the queues to rebalance. An empty pattern matches all.
type RebalanceFilter struct {
	VHostPattern, QueuePattern string // regular expressions
	Type                       string // meta.TypeClassic, TypeQuorum or TypeStream; empty for all
	Unpin                      bool   // first forget the leaders and members that operators chose
}

// RebalanceStep is one queue that was moved, or could not be.
type RebalanceStep struct {
	VHost, Queue string
	From, To     string // node ids
	Err          error  // nil if the queue was moved
	Done         int    // steps so far, this one included
	Planned      int    // total number of steps
	Replica      bool   // a follower moved, not the leader
	bytes        int64
}

// ErrRebalancing reports that another rebalance is running.
var ErrRebalancing = errors.New("a rebalance is in progress")

// Rebalance spreads leaders and replicas evenly over the nodes; see placement.Plan. Draining nodes
// receive none. Exclusive queues and queues that fail to move are skipped. Pinned leaders move last,
// and lose their pin. progress, if not nil, is called after each queue. Errors include
// ErrRebalancing, an invalid pattern and that of ctx.
func (l *Leaders) Rebalance(ctx context.Context, f RebalanceFilter, progress func(RebalanceStep)) error {
	if _, err := f.compile(); err != nil {
		return err
	}
	if progress == nil {
		progress = func(RebalanceStep) {}
	}
	if l.network == nil {
		return nil // standalone node
	}
	if err := l.upToDate(ctx); err != nil {
		return err
	}
	if f.Type != "" && f.Type != meta.TypeClassic && !l.cluster.State().Knows(meta.FeaturePlacement) {
		return nil // an older leader would ignore the type, and move classic queues
	}
	leader := l.cluster.Meta().Leader()
	if leader == l.cluster.NodeID() || leader == "" {
		return l.rebalance(ctx, f, progress)
	}
	conn, err := l.network.Conn(leader)
	if err != nil {
		return fmt.Errorf("node %s, which would do it: %w", l.cluster.NodeName(leader), err)
	}
	stream, err := peerv1.NewMoveServiceClient(conn).Rebalance(ctx, &peerv1.RebalanceRequest{VhostPattern: f.VHostPattern, QueuePattern: f.QueuePattern,
		Type: f.Type, Unpin: f.Unpin})
	if err != nil {
		return err
	}
	for {
		p, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return l.cluster.Meta().ReadIndex(ctx)
		case status.Code(err) == codes.ResourceExhausted:
			return ErrRebalancing
		case err != nil:
			return fmt.Errorf("node %s: %s", l.cluster.NodeName(leader), status.Convert(err).Message())
		}
		s := RebalanceStep{VHost: string(p.GetVhost()), Queue: string(p.GetQueue()), From: p.GetFrom(), To: p.GetTo(),
			Done: int(p.GetDone()), Planned: int(p.GetPlanned()), Replica: p.GetReplica()}
		if p.GetError() != "" {
			s.Err = errors.New(p.GetError())
		}
		progress(s)
	}
}

// Rebalance implements peerv1.MoveServiceServer.
func (m *moveService) Rebalance(r *peerv1.RebalanceRequest, stream grpc.ServerStreamingServer[peerv1.RebalanceProgress]) error {
	if err := m.open(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	f := RebalanceFilter{VHostPattern: r.GetVhostPattern(), QueuePattern: r.GetQueuePattern(), Type: r.GetType(), Unpin: r.GetUnpin()}
	err := m.leaders.rebalance(ctx, f, func(s RebalanceStep) {
		p := &peerv1.RebalanceProgress{Vhost: []byte(s.VHost), Queue: []byte(s.Queue), From: s.From, To: s.To, Done: uint32(s.Done),
			Planned: uint32(s.Planned), Replica: s.Replica}
		if s.Err != nil {
			p.Error = s.Err.Error()
		}
		if stream.Send(p) != nil {
			cancel() // the caller has disconnected
		}
	})
	switch {
	case errors.Is(err, ErrRebalancing):
		return status.Error(codes.ResourceExhausted, err.Error())
	case err != nil:
		return status.Error(codes.Unavailable, err.Error())
	}
	return nil
}

func (f RebalanceFilter) compile() (selected func(*meta.Queue) bool, err error) {
	vhost, err := regexp.Compile(f.VHostPattern)
	if err != nil {
		return nil, fmt.Errorf("vhost pattern %q is no regular expression: %w", f.VHostPattern, err)
	}
	queue, err := regexp.Compile(f.QueuePattern)
	if err != nil {
		return nil, fmt.Errorf("queue pattern %q is no regular expression: %w", f.QueuePattern, err)
	}
	return func(q *meta.Queue) bool {
		return (f.Type == "" || f.Type == q.StorageType()) && vhost.MatchString(q.VHost) && queue.MatchString(q.Name)
	}, nil
}

// rebalance runs a rebalance on this node. It interrupts the balancer.
func (l *Leaders) rebalance(ctx context.Context, f RebalanceFilter, progress func(RebalanceStep)) error {
	if l.balancing.requested.Swap(true) {
		return ErrRebalancing
	}
	defer l.balancing.requested.Store(false)
	if interrupt := l.balancing.interrupt.Load(); interrupt != nil {
		(*interrupt)()
	}
	l.balancing.moving.Lock()
	defer l.balancing.moving.Unlock()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.tasks.Staying(), func() { cancel(errGoingDown) })()
	return l.spread(ctx, f, false, progress)
}

// PlanRebalance returns the moves that Rebalance would make now. It fails if a pattern is invalid
// or ctx ends.
func (l *Leaders) PlanRebalance(ctx context.Context, f RebalanceFilter) (steps []RebalanceStep, err error) {
	err = l.spread(ctx, f, true, func(s RebalanceStep) { steps = append(steps, s) })
	return steps, err
}

// rebalanceWindow is how long a rebalance measures the load.
const rebalanceWindow = time.Second

func (l *Leaders) spread(ctx context.Context, f RebalanceFilter, dry bool, progress func(RebalanceStep)) error {
	selected, err := f.compile()
	if err != nil || l.network == nil || l.cluster.Alone() {
		return err
	}
	if f.Unpin && !dry {
		if err := l.unpin(ctx, selected); err != nil {
			return err
		}
	}
	measured := l.measure(ctx, rebalanceWindow)
	p := &plan{Leaders: l, state: l.cluster.State(), survey: measured, selected: selected, unpinned: f.Unpin, proceed: context.Cause}
	return p.run(ctx, p.moves(placement.Even), dry, progress)
}

func (l *Leaders) unpin(ctx context.Context, selected func(*meta.Queue) bool) (err error) {
	c := meta.PinQueues{Leader: new(""), Members: new(false)}
	for q := range l.cluster.State().AllQueues() {
		if (q.PinnedLeader != "" || q.PinnedMembers) && selected(q) {
			c.IDs = append(c.IDs, q.ID)
		}
	}
	if len(c.IDs) > 0 {
		_, err = l.cluster.Propose(ctx, c)
	}
	return err
}

// targets returns the nodes that may lead queues, sorted.
func (l *Leaders) targets() (nodes []string) {
	for n := range l.cluster.State().Nodes() {
		if l.takesQueues(n) {
			nodes = append(nodes, n.Name)
		}
	}
	slices.Sort(nodes)
	return nodes
}
