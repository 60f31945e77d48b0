package leadership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Rebalancing (docs/behaviour.md 21.3) runs on the metadata leader, so that only one runs at a
// time.

// RebalanceFilter selects the queues to rebalance. An empty pattern matches all.
type RebalanceFilter struct {
	VHostPattern, QueuePattern string // regular expressions
}

// RebalanceStep is one queue that was moved, or could not be.
type RebalanceStep struct {
	VHost, Queue string
	From, To     string // node ids
	Err          error  // nil if the queue was moved
	Done         int    // steps so far, this one included
	Planned      int    // total number of steps
}

// ErrRebalancing reports that another rebalance is running.
var ErrRebalancing = errors.New("a rebalance is in progress")

// Rebalance moves classic queues, shortest first, until no node leads more than its share. Draining
// nodes receive none. Exclusive queues and queues that fail to move are skipped. progress, if not
// nil, is called after each queue. Errors include ErrRebalancing, an invalid pattern and that of
// ctx.
func (l *Leaders) Rebalance(ctx context.Context, f RebalanceFilter, progress func(RebalanceStep)) error {
	if _, _, err := f.compile(); err != nil {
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
	leader := l.cluster.Meta().Leader()
	if leader == l.cluster.NodeID() || leader == "" {
		return l.rebalance(ctx, f, progress)
	}
	conn, err := l.network.Conn(leader)
	if err != nil {
		return fmt.Errorf("node %s, which would do it: %w", l.cluster.NodeName(leader), err)
	}
	stream, err := peerv1.NewMoveServiceClient(conn).Rebalance(ctx, &peerv1.RebalanceRequest{VhostPattern: f.VHostPattern, QueuePattern: f.QueuePattern})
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
			Done: int(p.GetDone()), Planned: int(p.GetPlanned())}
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
	f := RebalanceFilter{VHostPattern: r.GetVhostPattern(), QueuePattern: r.GetQueuePattern()}
	err := m.leaders.rebalance(ctx, f, func(s RebalanceStep) {
		p := &peerv1.RebalanceProgress{Vhost: []byte(s.VHost), Queue: []byte(s.Queue), From: s.From, To: s.To, Done: uint32(s.Done),
			Planned: uint32(s.Planned)}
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

func (f RebalanceFilter) compile() (vhost, queue *regexp.Regexp, err error) {
	if vhost, err = regexp.Compile(f.VHostPattern); err != nil {
		return nil, nil, fmt.Errorf("vhost pattern %q is no regular expression: %w", f.VHostPattern, err)
	}
	if queue, err = regexp.Compile(f.QueuePattern); err != nil {
		return nil, nil, fmt.Errorf("queue pattern %q is no regular expression: %w", f.QueuePattern, err)
	}
	return vhost, queue, nil
}

// rebalance runs a rebalance on this node.
func (l *Leaders) rebalance(ctx context.Context, f RebalanceFilter, progress func(RebalanceStep)) error {
	if !l.rebalancing.TryLock() {
		return ErrRebalancing
	}
	defer l.rebalancing.Unlock()
	vhosts, queues, err := f.compile()
	if err != nil {
		return err
	}
	plan := l.planRebalance(ctx, vhosts, queues)
	for i, s := range plan {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if q := l.cluster.State().Queue(s.queue.VHost, s.queue.Name); q == nil || q.ID != s.queue.ID || q.Leader != s.queue.Leader {
			continue // moved or deleted since the plan was made
		}
		progress(RebalanceStep{VHost: s.queue.VHost, Queue: s.queue.Name, From: s.queue.Leader, To: s.to,
			Err: l.Move(ctx, s.queue.ID, s.to), Done: i + 1, Planned: len(plan)})
	}
	return nil
}

// PlanRebalance returns the moves that Rebalance would make now. It fails if a pattern is invalid
// or ctx ends.
func (l *Leaders) PlanRebalance(ctx context.Context, f RebalanceFilter) ([]RebalanceStep, error) {
	vhosts, queues, err := f.compile()
	if err != nil || l.network == nil {
		return nil, err
	}
	plan := l.planRebalance(ctx, vhosts, queues)
	steps := make([]RebalanceStep, len(plan))
	for i, s := range plan {
		steps[i] = RebalanceStep{VHost: s.queue.VHost, Queue: s.queue.Name, From: s.queue.Leader, To: s.to, Done: i + 1, Planned: len(plan)}
	}
	return steps, ctx.Err()
}

func (l *Leaders) planRebalance(ctx context.Context, vhosts, queues *regexp.Regexp) []plannedMove {
	var list []*meta.Queue
	for q := range l.cluster.State().Queues() {
		if !q.Exclusive && vhosts.MatchString(q.VHost) && queues.MatchString(q.Name) {
			list = append(list, q)
		}
	}
	return planRebalance(l.byLength(ctx, list), l.targets())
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

// byLength sorts queues by their number of ready messages. It omits unreachable queues, which
// cannot be moved.
func (l *Leaders) byLength(ctx context.Context, list []*meta.Queue) []*meta.Queue {
	type length struct {
		q     *meta.Queue
		ready int
	}
	var known []length
	for _, q := range list {
		if ctx.Err() != nil {
			return nil
		}
		if !l.cluster.Reachable(q.Leader) {
			continue
		}
		if s, err := l.Handle(q).Status(); err == nil {
			known = append(known, length{q, s.Ready})
		}
	}
	slices.SortStableFunc(known, func(a, b length) int { return cmp.Or(cmp.Compare(a.ready, b.ready), cmp.Compare(a.q.ID, b.q.ID)) })
	list = list[:0]
	for _, k := range known {
		list = append(list, k.q)
	}
	return list
}

// plannedMove is a queue and its target node.
type plannedMove struct {
	queue *meta.Queue
	to    string
}

// planRebalance returns moves, in the order of queues, after which each of nodes leads at most its
// share, rounded up. Queues on other nodes are moved wherever there is room.
func planRebalance(queues []*meta.Queue, nodes []string) (plan []plannedMove) {
	if len(nodes) == 0 {
		return nil
	}
	led := make(map[string]int)
	for _, q := range queues {
		led[q.Leader]++
	}
	share := (len(queues) + len(nodes) - 1) / len(nodes)
	for _, q := range queues {
		if slices.Contains(nodes, q.Leader) && led[q.Leader] <= share {
			continue
		}
		to := slices.MinFunc(nodes, func(a, b string) int { return cmp.Compare(led[a], led[b]) })
		if to == q.Leader || led[to] >= share {
			continue
		}
		led[q.Leader]--
		led[to]++
		plan = append(plan, plannedMove{q, to})
	}
	return plan
}
