package leadership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// maintenance is the reason given to clients of a drained node. The text is RabbitMQ's.
const maintenance = "Node was put into maintenance mode"

// Drain takes this node out of service, so that it can be stopped without an outage
// (docs/behaviour.md 21.1). The node accepts no new queues or connections, disconnects its clients,
// and transfers leadership of the metadata and of its queues. Exclusive queues are deleted with
// their connections. A failed step is logged and skipped, and the error lists what remains. Calling
// Drain again retries that. Resume or a restart ends the drain.
func (l *Leaders) Drain(ctx context.Context) error { return l.drain(ctx, true) }

// DrainInPlace is Drain without moving classic queues. They are unavailable while the node is down,
// so it suits a short stop.
func (l *Leaders) DrainInPlace(ctx context.Context) error { return l.drain(ctx, false) }

func (l *Leaders) drain(ctx context.Context, evacuate bool) error {
	l.draining.Lock()
	defer l.draining.Unlock()
	if _, err := l.cluster.Propose(ctx, meta.SetDraining{Node: l.cluster.NodeID(), Draining: true}); err != nil {
		return notBegunError{err}
	}
	l.log.Info("node is being drained", "node", l.cluster.NodeName(l.cluster.NodeID()))
	l.opts.Host.Draining(ctx)
	l.dismissClients()
	if l.network == nil || l.cluster.Alone() {
		return nil
	}
	var failed []error
	if l.cluster.Meta().IsLeader() {
		if err := l.cluster.Meta().TransferLeadership(ctx, ""); err != nil {
			l.log.Warn("drain: the leadership of the metadata stays here", "error", err)
			failed = append(failed, err)
		}
	}
	l.replicas.GiveAway(ctx)
	if evacuate {
		if err := l.evacuate(ctx); err != nil {
			failed = append(failed, err)
		}
		l.awaitSuccessors(ctx)
	}
	return errors.Join(failed...)
}

// notBegunError is why a drain has done nothing.
type notBegunError struct{ error }

func (e notBegunError) Unwrap() error { return e.error }

// dismissClients closes the listeners and the connections.
func (l *Leaders) dismissClients() {
	l.opts.Host.Refuse(true)
	//lint:ignore ST1005 clients know this text from RabbitMQ
	l.opts.Host.CloseConnections(func(uint64, string, string) bool { return true }, errors.New(maintenance))
}

// awaitSuccessors waits until the moved queues have resumed on their new nodes. If this node
// stopped earlier, their engines could not tell which deliveries never reached a consumer, and
// would mark them redelivered (see begin). That is the only harm, so errors are ignored.
func (l *Leaders) awaitSuccessors(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, successorTime)
	defer cancel()
	var all sync.WaitGroup
	for _, node := range l.successors() {
		all.Go(func() {
			if conn, err := l.network.Conn(node); err == nil {
				_, _ = peerv1.NewMoveServiceClient(conn).AwaitBegun(ctx, &peerv1.AwaitBegunRequest{})
			}
		})
	}
	all.Wait()
}

// successorTime bounds awaitSuccessors, so that a hung node cannot block a drain.
const successorTime = 5 * time.Second

// AwaitBegun implements peerv1.MoveServiceServer.
func (m *moveService) AwaitBegun(ctx context.Context, _ *peerv1.AwaitBegunRequest) (*peerv1.AwaitBegunResponse, error) {
	if err := m.open(); err != nil {
		return nil, err
	}
	for _, e := range m.leaders.queues.all() {
		if e.def.Group != 0 { // begun is nil: the group waits for the clients
			continue
		}
		if !tasks.Await(e.begun, ctx.Done()) {
			return nil, status.FromContextError(ctx.Err()).Err()
		}
	}
	return &peerv1.AwaitBegunResponse{}, nil
}

// drainPatience is how long a drain keeps trying without progress.
const drainPatience = 30 * time.Second

// evacuate moves this node's classic queues to other nodes. It retries while some node could take
// them, until nothing has moved for drainPatience. The error is a strandedError.
func (l *Leaders) evacuate(ctx context.Context) error {
	// Stop early, so that the caller gets the list of remaining queues instead of a timeout.
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-time.Until(deadline)/5))
		defer cancel()
	}
	progress, backoff := time.Now(), tasks.Backoff{Last: time.Second}
	for round := 0; ; round++ {
		moved, left := l.evacuateOnce(ctx, round)
		if moved > 0 {
			progress = time.Now()
			backoff.Reset()
		}
		if len(left) == 0 {
			return nil
		}
		if l.hasSuccessor() && time.Since(progress) < drainPatience {
			select {
			case <-time.After(backoff.Next()):
				continue
			case <-ctx.Done():
			case <-l.tasks.Leaving():
			}
		}
		l.log.Warn("drain: queues stay here", "queues", len(left), "error", left)
		return left
	}
}

// evacuateOnce tries once to move each queue.
func (l *Leaders) evacuateOnce(ctx context.Context, round int) (moved int, left strandedError) {
	for q := range l.cluster.State().AllQueues() {
		if q.Leader != l.cluster.NodeID() || q.Exclusive {
			continue
		}
		err := context.Cause(ctx)
		if err == nil {
			err = l.evacuateQueue(ctx, q.ID, round)
		}
		switch {
		case err == nil:
			moved++
		case !errors.Is(err, meta.ErrNoQueue):
			left = append(left, stranded{q, err})
		}
	}
	return moved, left
}

// evacuateQueue moves a queue to the node with the fewest queues in round 0, to the next one in
// round 1, and so on.
func (l *Leaders) evacuateQueue(ctx context.Context, id uint64, round int) error {
	to := l.successors()
	if len(to) == 0 {
		return l.whyNoSuccessor()
	}
	s := l.cluster.State()
	slices.SortStableFunc(to, func(x, y string) int { return cmp.Compare(s.AllQueuesLedBy(x), s.AllQueuesLedBy(y)) })
	return l.Move(ctx, id, to[round%len(to)])
}

// successors returns the other nodes that can accept queues now.
func (l *Leaders) successors() []string {
	return slices.DeleteFunc(l.targets(), func(n string) bool { return n == l.cluster.NodeID() })
}

// hasSuccessor reports whether another node is in service, even if it is unreachable at the moment.
// The cluster marks a node that does not come back as ended.
func (l *Leaders) hasSuccessor() bool {
	for n := range l.cluster.State().Nodes() {
		if n.Name != l.cluster.NodeID() && !n.Draining && !n.Ended && n.Incarnation > 0 {
			return true
		}
	}
	return false
}

// whyNoSuccessor returns a refusal that explains why each other node cannot accept queues.
func (l *Leaders) whyNoSuccessor() error {
	var why []string
	lost := false
	for n := range l.cluster.State().Nodes() {
		switch {
		case n.Name == l.cluster.NodeID():
		case n.Ended, n.Incarnation == 0:
			why, lost = append(why, "node "+l.cluster.NodeName(n.Name)+" is down"), true
		case n.Draining:
			why = append(why, "node "+l.cluster.NodeName(n.Name)+" is being drained")
		default:
			why, lost = append(why, "node "+l.cluster.NodeName(n.Name)+" cannot be reached"), true
		}
	}
	return &groups.Refusal{What: ErrCannotMove, Reason: strings.Join(why, ", "), Later: lost}
}

// strandedError lists the queues that a drain could not move. It wraps ErrCannotMove.
type strandedError []stranded

// stranded is a queue that could not be moved, and why.
type stranded struct {
	queue *meta.Queue
	err   error
}

// maxStranded is how many queues the error message names.
const maxStranded = 5

func (e strandedError) Error() string {
	var text strings.Builder
	text.WriteString(ErrCannotMove.Error())
	for i, s := range e {
		if i == maxStranded {
			fmt.Fprintf(&text, ", and %d more", len(e)-i)
			break
		}
		kind, name := "queue", s.queue.Name
		if exchange, ok := s.queue.StoreOf(); ok {
			kind, name = "exchange", exchange
		}
		why := s.err.Error()
		if refusal, ok := errors.AsType[*groups.Refusal](s.err); ok {
			why = refusal.Reason
		}
		fmt.Fprintf(&text, "%c %s '%s' in vhost '%s' (%s)", ":,"[min(i, 1)], kind, name, s.queue.VHost, why)
	}
	if errors.Is(e, groups.ErrTryLater) {
		text.WriteString("; " + groups.ErrTryLater.Error())
	}
	return text.String()
}

// Unwrap returns ErrCannotMove, and groups.ErrTryLater if every failure was transient.
func (e strandedError) Unwrap() []error {
	if slices.ContainsFunc(e, func(s stranded) bool { return !errors.Is(s.err, groups.ErrTryLater) }) {
		return []error{ErrCannotMove}
	}
	return []error{ErrCannotMove, groups.ErrTryLater}
}

// Resume takes this node back into service after Drain. The queues stay where they are; Rebalance
// brings some back.
func (l *Leaders) Resume(ctx context.Context) error {
	l.draining.Lock()
	defer l.draining.Unlock()
	if _, err := l.cluster.Propose(ctx, meta.SetDraining{Node: l.cluster.NodeID()}); err != nil {
		return err
	}
	l.opts.Host.Refuse(false)
	l.log.Info("node is back in service", "node", l.cluster.NodeName(l.cluster.NodeID()))
	return nil
}

// EndDraining returns this node to service after a restart.
func (l *Leaders) EndDraining(ctx context.Context) error {
	if n := l.cluster.Meta().State().Node(l.cluster.NodeID()); n == nil || !n.Draining {
		return nil
	}
	_, err := l.cluster.ProposeWithRetry(ctx, "return into service", meta.SetDraining{Node: l.cluster.NodeID()})
	return err
}
