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

// maintenance is the text with which clients of a node that is drained are closed; RabbitMQ's.
const maintenance = "Node was put into maintenance mode"

// Drain takes this node out of service, so that it can be stopped without anybody missing it (docs/behaviour.md 21.1): it gets no new queues and
// connections, its clients are sent away, and others take over the metadata and the queues that it leads. Exclusive queues go
// with their connections. A step that fails is logged and skipped; the error says what was left. Resume undoes it, and so does a
// restart. Draining again moves what is left.
func (l *Leaders) Drain(ctx context.Context) error { return l.drain(ctx, true) }

// DrainInPlace is Drain without moving the queues that this node leads: for a stop that is so short that they may be missed.
func (l *Leaders) DrainInPlace(ctx context.Context) error { return l.drain(ctx, false) }

func (l *Leaders) drain(ctx context.Context, evacuate bool) error {
	l.draining.Lock()
	defer l.draining.Unlock()
	if _, err := l.cluster.Propose(ctx, meta.SetDraining{Node: l.cluster.NodeID(), Draining: true}); err != nil {
		return err
	}
	l.log.Info("node is being drained", "node", l.cluster.NodeName(l.cluster.NodeID()))
	if l.opts.Refuse != nil {
		l.opts.Refuse(true)
	}
	if l.opts.CloseConnections != nil {
		l.opts.CloseConnections(func(uint64, string, string) bool { return true }, maintenance)
	}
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

// awaitSuccessors returns when the queues that have moved to other nodes go on there. If this node stopped before, their engines could not tell which
// messages were only on their way to consumers, and would mark those as redelivered (see begin). That is all the harm, so errors are left at that.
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

// successorTime bounds awaitSuccessors: a node that hangs holds up a drain no longer.
const successorTime = 5 * time.Second

// AwaitBegun implements peerv1.MoveServiceServer.
func (m *moveService) AwaitBegun(ctx context.Context, _ *peerv1.AwaitBegunRequest) (*peerv1.AwaitBegunResponse, error) {
	if err := m.open(); err != nil {
		return nil, err
	}
	for _, e := range m.leaders.queues.all() {
		if e.def.Group != 0 { // it has no begun: its group waits for the clients
			continue
		}
		select {
		case <-e.begun:
		case <-ctx.Done():
			return nil, status.FromContextError(ctx.Err()).Err()
		}
	}
	return &peerv1.AwaitBegunResponse{}, nil
}

// drainPatience is how long a drain goes on trying while no queue can be moved.
const drainPatience = 30 * time.Second

// evacuate moves the queues that this node leads to the others. What does not move is tried again as long as there is a node that could
// take it, until nothing has moved for drainPatience. The error is a strandedError.
func (l *Leaders) evacuate(ctx context.Context) error {
	if deadline, ok := ctx.Deadline(); ok { // whoever has so much time hears what was left, and not that the time is up
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-time.Until(deadline)/5))
		defer cancel()
	}
	progress, wait := time.Now(), tasks.FirstPause
	for round := 0; ; round++ {
		moved, left := l.evacuateOnce(ctx, round)
		if moved > 0 {
			progress, wait = time.Now(), tasks.FirstPause
		}
		if len(left) == 0 {
			return nil
		}
		if l.hasSuccessor() && time.Since(progress) < drainPatience {
			select {
			case <-time.After(wait):
				wait = min(2*wait, time.Second)
				continue
			case <-ctx.Done():
			case <-l.tasks.Leaving():
			}
		}
		l.log.Warn("drain: queues stay here", "queues", len(left), "error", left)
		return left
	}
}

// evacuateOnce tries to move each queue once, each time to another node than the round before.
func (l *Leaders) evacuateOnce(ctx context.Context, round int) (moved int, left strandedError) {
	for q := range l.cluster.State().AllQueues() {
		if q.Leader != l.cluster.NodeID() || q.Exclusive {
			continue
		}
		err := context.Cause(ctx)
		if err == nil {
			err = l.sendOff(ctx, q.ID, round)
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

// sendOff moves a queue to another node: to the one with the fewest in round 0, to the next one in round 1, and so on.
func (l *Leaders) sendOff(ctx context.Context, id uint64, round int) error {
	to := l.successors()
	if len(to) == 0 {
		return l.whyNoSuccessor()
	}
	s := l.cluster.State()
	slices.SortStableFunc(to, func(x, y string) int { return cmp.Compare(s.AllQueuesLedBy(x), s.AllQueuesLedBy(y)) })
	return l.Move(ctx, id, to[round%len(to)])
}

// successors returns the nodes that can take over what this one leads now.
func (l *Leaders) successors() []string {
	return slices.DeleteFunc(l.targets(), func(n string) bool { return n == l.cluster.NodeID() })
}

// hasSuccessor says whether another node could take over what this one leads: at once, or when it can be reached again. The cluster ends
// the runs of those that do not come back.
func (l *Leaders) hasSuccessor() bool {
	for n := range l.cluster.State().Nodes() {
		if n.Name != l.cluster.NodeID() && !n.Draining && !n.Ended && n.Incarnation > 0 {
			return true
		}
	}
	return false
}

// whyNoSuccessor tells what is wrong with each of the other nodes.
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

// strandedError is ErrCannotMove for the queues that a drain left where they are.
type strandedError []stranded

// stranded is a queue that could not be moved, and why.
type stranded struct {
	queue *meta.Queue
	err   error
}

// maxStranded is how many queues the text names.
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
		var refusal *groups.Refusal
		if errors.As(s.err, &refusal) {
			why = refusal.Reason
		}
		fmt.Fprintf(&text, "%c %s '%s' in vhost '%s' (%s)", ":,"[min(i, 1)], kind, name, s.queue.VHost, why)
	}
	if errors.Is(e, groups.ErrTryLater) {
		text.WriteString("; " + groups.ErrTryLater.Error())
	}
	return text.String()
}

// Unwrap returns groups.ErrTryLater, too, if that goes for all of the queues.
func (e strandedError) Unwrap() []error {
	if slices.ContainsFunc(e, func(s stranded) bool { return !errors.Is(s.err, groups.ErrTryLater) }) {
		return []error{ErrCannotMove}
	}
	return []error{ErrCannotMove, groups.ErrTryLater}
}

// Resume takes this node back into service after Drain. The queues stay where they are; Rebalance brings some back.
func (l *Leaders) Resume(ctx context.Context) error {
	l.draining.Lock()
	defer l.draining.Unlock()
	if _, err := l.cluster.Propose(ctx, meta.SetDraining{Node: l.cluster.NodeID()}); err != nil {
		return err
	}
	if l.opts.Refuse != nil {
		l.opts.Refuse(false)
	}
	l.log.Info("node is back in service", "node", l.cluster.NodeName(l.cluster.NodeID()))
	return nil
}

// EndDraining takes a node that was restarted back into service.
func (l *Leaders) EndDraining(ctx context.Context) error {
	if n := l.cluster.Meta().State().Node(l.cluster.NodeID()); n == nil || !n.Draining {
		return nil
	}
	_, err := l.cluster.ProposeWithRetry(ctx, "return into service", meta.SetDraining{Node: l.cluster.NodeID()})
	return err
}
