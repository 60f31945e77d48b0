package leadership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// moveService serves the RPCs that move and convert queues.
type moveService struct {
	peerv1.UnimplementedMoveServiceServer
	leaders *Leaders
}

var (
	// ErrCannotMove is wrapped by refusals to move a queue.
	ErrCannotMove = errors.New("queue cannot be moved")
	// ErrCannotConvert is wrapped by refusals to change a queue's type.
	ErrCannotConvert = errors.New("queue cannot be converted")
)

// errNotLed reports that the node asked does not currently lead the queue.
var errNotLed = errors.New("queue is led by another node")

// MoveQueue moves a classic queue, with its messages and consumers, to the node with the given name
// or id, and waits until that is done. Clients keep using the queue.
//
// Errors are meta.ErrNoQueue, meta.ErrNoNode and ErrCannotMove, which comes with groups.ErrTryLater
// if the cause is transient. After an error the queue has not moved, unless ctx ended: then the
// move may still complete.
func (l *Leaders) MoveQueue(ctx context.Context, vhost, name, toNode string) error {
	if l.network == nil {
		return fmt.Errorf("%w: this node is in no cluster (cluster.listen)", ErrCannotMove)
	}
	if err := l.upToDate(ctx); err != nil {
		return groups.Refuse(ErrCannotMove, err)
	}
	s := l.cluster.State()
	q := s.Queue(vhost, name)
	if q == nil {
		return &meta.NameError{Err: meta.ErrNoQueue, VHost: vhost, Name: name}
	}
	to, err := l.cluster.FindNode(toNode)
	if err != nil {
		return err
	}
	err = l.Move(ctx, q.ID, to.Name)
	if errors.Is(err, errNotLed) {
		return errTryLater("its leader has changed again and again")
	}
	return groups.Refuse(ErrCannotMove, err)
}

// upToDate waits until this node has applied all committed metadata. It gives up after
// CommitTimeout, so that a caller with a long deadline learns promptly that there is no majority.
func (l *Leaders) upToDate(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, l.opts.CommitTimeout)
	defer cancel()
	return l.cluster.Meta().ReadIndex(ctx)
}

// maxMoveAttempts bounds the retries of a move whose queue keeps changing its leader.
const maxMoveAttempts = 5

// Move is MoveQueue by queue id and node id. It forwards the request to the queue's leader.
func (l *Leaders) Move(ctx context.Context, id uint64, to string) error {
	var err error
	for range maxMoveAttempts {
		q := l.cluster.State().QueueByID(id)
		if q == nil {
			return &meta.NameError{Err: meta.ErrNoQueue, Name: fmt.Sprintf("id %d", id)}
		}
		if q.Leader == to {
			return nil
		}
		if q.Leader == l.cluster.NodeID() {
			err = l.moveAway(ctx, id, to)
		} else {
			err = l.askToMove(ctx, q.Leader, &peerv1.MoveRequest{Queue: id, To: to})
		}
		if !errors.Is(err, errNotLed) {
			return err
		}
		if err := l.cluster.Meta().ReadIndex(ctx); err != nil {
			return err
		}
	}
	return err
}

// askToMove sends r to leader and translates the RPC status back to an error.
func (l *Leaders) askToMove(ctx context.Context, leader string, r *peerv1.MoveRequest) error {
	conn, err := l.network.Conn(leader)
	if err != nil {
		return errTryLater("its leader %s: %v", l.cluster.NodeName(leader), err)
	}
	_, err = peerv1.NewMoveServiceClient(conn).Move(ctx, r)
	switch st, _ := status.FromError(err); st.Code() {
	case codes.OK:
		return l.cluster.Meta().ReadIndex(ctx)
	case codes.FailedPrecondition:
		return errCannotMove("%s", st.Message())
	case codes.Aborted:
		return errTryLater("%s", st.Message())
	case codes.NotFound:
		return errNotLed
	default:
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return errTryLater("its leader %s: %s", l.cluster.NodeName(leader), st.Message())
	}
}

// open returns an error before Recover and after Stop. RPCs can arrive at both times.
func (m *moveService) open() error {
	if m.leaders.Recovered() && !m.leaders.stopping.Load() && !m.leaders.opts.NoMoves {
		return nil
	}
	return status.Error(codes.Unavailable, "the node is starting or stopping")
}

// Move implements peerv1.MoveServiceServer.
func (m *moveService) Move(ctx context.Context, r *peerv1.MoveRequest) (*peerv1.MoveResponse, error) {
	if err := m.open(); err != nil {
		return nil, err
	}
	var err error
	switch {
	case r.GetClassic():
		err = m.leaders.returnHere(ctx, r.GetQueue())
	case r.GetSeal() != 0:
		var caller string
		if caller, err = callerOf(ctx); err != nil {
			return nil, err
		}
		err = m.leaders.sealHere(ctx, r.GetQueue(), r.GetSeal(), caller)
	case r.GetRegroup():
		err = m.leaders.regroupHere(ctx, r.GetQueue(), r.GetGroup())
	case r.GetGroup() != 0:
		err = m.leaders.convertHere(ctx, r.GetQueue(), r.GetGroup())
	default:
		err = m.leaders.moveAway(ctx, r.GetQueue(), r.GetTo())
	}
	switch {
	case errors.Is(err, errNotLed):
		return nil, status.Error(codes.NotFound, err.Error())
	case err != nil:
		var refusal *groups.Refusal
		switch {
		case errors.As(err, &refusal) && refusal.Later:
			return nil, status.Error(codes.Aborted, refusal.Reason)
		case refusal != nil:
			return nil, status.Error(codes.FailedPrecondition, refusal.Reason)
		}
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return &peerv1.MoveResponse{}, nil
}

// errCannotMove returns a permanent refusal. Its reason is preserved across RPCs.
func errCannotMove(format string, args ...any) error {
	return &groups.Refusal{What: ErrCannotMove, Reason: fmt.Sprintf(format, args...)}
}

// errTryLater returns a transient refusal, such as for a lost node.
func errTryLater(format string, args ...any) error {
	return &groups.Refusal{What: ErrCannotMove, Reason: fmt.Sprintf(format, args...), Later: true}
}

// permanent are the errors that a retry would meet again. Others come from nodes that are lost,
// stuck or busy.
var permanent = []error{meta.ErrTooNew, meta.ErrTooLarge, meta.ErrInvalidArgument, block.ErrCorrupt}

// moveError classifies the error of a failed attempt to move or convert q.
func moveError(q *meta.Queue, err error) error {
	var refusal *groups.Refusal
	switch {
	case errors.Is(err, queue.ErrGone), errors.Is(err, meta.ErrNoQueue):
		return &meta.NameError{Err: meta.ErrNoQueue, VHost: q.VHost, Name: q.Name}
	case errors.As(err, &refusal):
		return err
	case slices.ContainsFunc(permanent, func(l error) bool { return errors.Is(err, l) }):
		return errCannotMove("%v", err)
	}
	return &groups.Refusal{What: ErrCannotMove, Reason: err.Error(), Later: true, Cause: err}
}

// checkMove returns an error if q cannot move from this node to node to now.
func (l *Leaders) checkMove(q *meta.Queue, to string) error {
	n := l.cluster.State().Node(to)
	switch {
	case q.Exclusive:
		return errCannotMove("an exclusive queue stays on the node of its connection")
	case n == nil:
		return errCannotMove("node %s is not a member of the cluster", to)
	case n.Draining:
		return errCannotMove("node %s is being drained", l.cluster.NodeName(to))
	case !l.cluster.Reachable(to):
		return errTryLater("node %s cannot be reached", l.cluster.NodeName(to))
	}
	return nil
}

// moveAway moves a queue that this node leads. If ctx ends while the outcome is unknown, the move
// continues in the background.
func (l *Leaders) moveAway(ctx context.Context, id uint64, to string) error {
	e := l.queues.get(id)
	q := l.cluster.State().QueueByID(id)
	if e == nil || q == nil || q.Leader != l.cluster.NodeID() {
		return errNotLed
	}
	if err := l.checkMove(q, to); err != nil {
		return err
	}
	return l.runHandoff(ctx, e, l.whileSpace([]string{to}, func(work context.Context) error { return l.runMove(work, e, q, to) }))
}

// runHandoff calls run in a background task with e.moving held.
func (l *Leaders) runHandoff(ctx context.Context, e *ledQueue, run func(work context.Context) error) error {
	if !e.moving.TryLock() {
		return errCannotMove("it is being moved already")
	}
	err := l.inTask(ctx, func(work context.Context) error {
		defer e.moving.Unlock()
		return run(work)
	})
	if errors.Is(err, errGoingDown) {
		e.moving.Unlock()
	}
	return err
}

var errGoingDown = errTryLater("its node is going down")

// inTask calls run in a background task and waits for it. If ctx ends, it cancels run's context and
// returns at once. It returns errGoingDown if run was not called.
func (l *Leaders) inTask(ctx context.Context, run func(work context.Context) error) error {
	done := make(chan error, 1)
	if !l.tasks.Spawn(func() {
		work, cancel := context.WithCancelCause(l.tasks.Staying())
		defer cancel(nil)
		stop := context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })
		defer stop()
		done <- run(work)
	}) {
		return errGoingDown
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// runMove does the work of moveAway. ctx cancels it until the move is proposed.
func (l *Leaders) runMove(ctx context.Context, e *ledQueue, q *meta.Queue, to string) error {
	began := time.Now()
	if err := l.awaitAttached(ctx, e); err != nil {
		return err
	}
	t := l.newTransfer(e.queue, q, to)
	e.transfer.Store(t)
	defer e.transfer.Store(nil)
	err := t.copy(ctx)
	if err == nil {
		err = l.checkMove(q, to) // again, because copying takes time
	}
	var index uint64
	if err == nil {
		t.pausedAt = time.Now()
		index, err = l.handOver(ctx, e, t)
	}
	switch {
	case err == nil:
	case errors.Is(err, errClosing): // the outcome is unknown until this node restarts
		l.CancelWaits() // other nodes must not conclude that the queue was deleted
		e.queue.Stop()  // shutdown waits for requests that are blocked on the queue
		return err
	default:
		e.handoff.Store(nil)
		t.giveUp()
		l.log.Warn("queue was not moved", "vhost", q.VHost, "queue", q.Name, "to", l.cluster.NodeName(to), "error", err)
		return moveError(q, err)
	}
	if !tasks.Await(e.left, l.tasks.Context().Done()) {
		return context.Cause(l.tasks.Context())
	}
	l.log.Info("queue moved", "vhost", q.VHost, "queue", q.Name, "to", l.cluster.NodeName(to), "took", time.Since(began), "held", time.Since(t.pausedAt),
		"bytes", t.sent, "bytes_held", t.last)
	l.cluster.WaitApplied(l.tasks.Context(), index)
	return nil
}

// handOver pauses the queue, sends the last part and commits the new leader.
func (l *Leaders) handOver(ctx context.Context, e *ledQueue, t *transfer) (index uint64, err error) {
	if err := t.handoff.Pause(ctx); err != nil {
		return 0, err
	}
	e.handoff.Store(t.handoff)
	if err := t.send(ctx, true); err != nil {
		return 0, err
	}
	return l.commitMove(t.queue, meta.MoveQueue{ID: t.queue.ID, From: l.cluster.NodeID(), To: t.to, FromRun: t.run, ToRun: t.toRun})
}

// settleTime bounds the wait for clients of a queue that has just moved here.
const settleTime = 30 * time.Second

// awaitAttached waits until all clients have re-attached after the queue's previous move.
func (l *Leaders) awaitAttached(ctx context.Context, e *ledQueue) error {
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	if !tasks.Await(e.begun, ctx.Done()) {
		return context.Cause(ctx)
	}
	if !l.cluster.WaitAttached(ctx, e.since) {
		return errTryLater("another node is not done with the last time it moved")
	}
	return nil
}

var errClosing = errors.New("node is going down")

// commitMove proposes c, which changes the leader of queue was, until the outcome is certain. It
// returns a metadata index that includes the change.
func (l *Leaders) commitMove(was *meta.Queue, c meta.Command) (index uint64, err error) {
	unknown := false
	for backoff := new(tasks.Backoff); ; {
		ctx, cancel := context.WithTimeout(l.tasks.Context(), l.opts.CommitTimeout)
		r, err := l.cluster.Meta().Propose(ctx, c)
		cancel()
		var name *meta.NameError
		switch {
		case err == nil:
			return r.Index, nil
		case errors.As(err, &name): // rejected, but an earlier proposal may have been applied
			ctx, cancel := context.WithTimeout(l.tasks.Context(), l.opts.CommitTimeout)
			known := l.cluster.Meta().ReadIndex(ctx)
			cancel()
			if known != nil {
				break
			}
			if q := l.cluster.State().QueueByID(was.ID); q != nil && q.Leader != was.Leader {
				return l.cluster.State().Index(), nil
			}
			return 0, err
		case !unknown && (errors.Is(err, meta.ErrNoLeader) || errors.Is(err, meta.ErrTooNew) || errors.Is(err, meta.ErrTooLarge)):
			return 0, err
		case errors.Is(err, meta.ErrShutdown), errors.Is(err, meta.ErrIncompatible):
			return 0, fmt.Errorf("%w: %w", errClosing, err)
		}
		unknown = true
		l.log.Warn("whether a queue has moved is not known yet, asking again", "queue_id", was.ID, "error", err)
		if !backoff.Wait(l.tasks.Staying()) {
			return 0, errClosing
		}
	}
}

// Change handles a change of a queue's leader or group, from was to q, at the given metadata index.
// It is called while the change is applied and does not block.
func (l *Leaders) Change(was, q *meta.Queue, index uint64) {
	r, s := &l.queues, &l.handles
	r.mu.Lock()
	e := r.led[q.ID]
	delete(r.led, q.ID)
	leaves := e != nil && was.Group == 0 // a quorum queue's engine is ended by its group
	if leaves {
		r.leaving[q.ID] = e
	}
	r.mu.Unlock()
	s.leaderOrder.Lock()
	defer s.leaderOrder.Unlock()
	u := s.redefine(q)
	if was.Group != 0 {
		l.replicas.Forget(q.ID)
	}
	if leaves && u != nil {
		u.Yield()
	}
	// Register the pending attach before this node reports the change as applied. Use the first
	// index of the batch, because other nodes may apply smaller batches.
	since := l.cluster.State().Index() + 1
	l.cluster.BeginAttach(since)
	attached := func() { l.cluster.EndAttach(since) }
	if q.Leader == l.cluster.NodeID() {
		l.takeOver(was.Leader, q, index)
	}
	if q.Group == 0 {
		l.converted.Delete(q.ID)
	} else {
		l.converted.Store(q.ID, index)
		// Start the engine now, so that messages expire even if the queue is not used.
		l.tasks.Spawn(func() { l.replicas.Led(q) })
	}
	switch {
	case leaves && l.tasks.Spawn(func() { l.leave(e, u, q, index, attached) }):
	case leaves: // shutting down: stopLeaving refuses the waiting requests
		close(e.left)
		l.deferred.add(func() {
			if u != nil {
				u.Restore(nil)
			}
			attached()
		})
	case u == nil:
		attached()
	case !l.follow(u, attached):
		l.lose([]*usedQueue{u}, 0)
		time.AfterFunc(lossTime, attached)
	}
}

// leave ends the engine of a queue that moved away at index, and attaches this node's clients to
// the new leader.
func (l *Leaders) leave(e *ledQueue, u *usedQueue, q *meta.Queue, index uint64, attached func()) {
	defer close(e.left)
	// Consumers are cancelled below, and the metadata must already show why.
	_ = l.cluster.Meta().Await(l.tasks.Staying(), index)
	d := e.handoff.Load()
	if d == nil { // the metadata was changed without a handoff
		l.log.Error("a queue was given to another node without its messages, which are dropped", "vhost", q.VHost, "queue", q.Name,
			"to", l.cluster.NodeName(q.Leader))
		d = e.queue.StartHandoff()
		if err := d.Pause(l.tasks.Staying()); err != nil {
			d.Abort()
		}
	}
	if u != nil {
		u.AwaitIdle()
	}
	handoffState := d.Complete()
	l.queues.mu.Lock()
	delete(l.queues.leaving, q.ID)
	l.queues.mu.Unlock()
	if l.links != nil {
		l.service.Left(q.ID, e.queue)
	}
	if l.links != nil && q.Group == 0 {
		l.links.Release(q.Leader, q.ID)
	}
	if u == nil {
		attached()
		return
	}
	l.handles.leaderOrder.Lock()
	defer l.handles.leaderOrder.Unlock()
	u.Restore(handoffState)
	if !l.follow(u, attached) {
		l.lose([]*usedQueue{u}, 0)
		time.AfterFunc(lossTime, attached)
	}
}

// takeOver starts the engine of a queue that this node leads from now on.
func (l *Leaders) takeOver(from string, q *meta.Queue, index uint64) {
	if a := l.arrivals.take(q.ID); a != nil {
		l.start(q, source{log: a.LogID(), arrival: a.IncomingQueue, since: index, pausedAt: a.pausedAt})
		return
	}
	if name, ok := q.StoreOf(); ok && q.Role() == meta.RoleDeduplication {
		l.log.Warn("an exchange has lost what it compares messages with, because its node was removed", "vhost", q.VHost, "exchange", name)
	} else {
		l.log.Error("a queue was given to this node without its messages", "vhost", q.VHost, "queue", q.Name, "from", l.cluster.NodeName(from))
	}
	empty := l.arrivals.empty(q)
	l.start(q, source{log: empty.LogID(), arrival: empty, since: index})
}

// Forget implements peerv1.MoveServiceServer.
func (m *moveService) Forget(ctx context.Context, r *peerv1.ForgetRequest) (*peerv1.ForgetResponse, error) {
	caller, err := callerOf(ctx)
	if err != nil {
		return nil, err
	}
	m.leaders.arrivals.forget(caller, r.GetQueue(), r.GetArrival())
	return &peerv1.ForgetResponse{}, nil
}
