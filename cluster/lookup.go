package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/tasks"
)

// finder finds exchanges and queues by name, whichever node they were declared on.
type finder struct {
	cluster *membership.Cluster
	engines engines
	tasks   *tasks.Tasks
	timeout time.Duration // Options.CommitTimeout
	effect  *sync.RWMutex // Broker.mu, held while a state takes effect
}

// catchUp applies everything committed before the call, so that a name that is still missing does
// not exist. It also waits for the other nodes, so that none finds a name that this node reports as
// deleted. It returns 541 if the cluster does not answer.
func (f *finder) catchUp(r resource) error {
	if f.cluster.Network() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(f.tasks.Context(), f.timeout)
	defer cancel()
	if err := f.cluster.CatchUp(ctx); err != nil {
		return wire.Errorf(wire.InternalError, "whether there is %s could not be found out: %v", r, err)
	}
	f.cluster.WaitVisible(ctx)
	return nil
}

// CatchUp waits until this node has applied all that was committed before the call. It fails after the
// commit timeout, with the errors of package meta.
func (b *Broker) CatchUp(ctx context.Context) error { return b.deleter.majority(ctx) }

// waitAllApplied waits, for at most the commit timeout, until the other nodes have applied this
// node's state. A redeclare needs it: the original declare may still be in flight, and success
// promises that all nodes know the entity. It returns at once if nothing is in flight.
func (f *finder) waitAllApplied() {
	if f.cluster.Network() == nil {
		return
	}
	ctx, cancel := context.WithTimeout(f.tasks.Context(), f.timeout)
	defer cancel()
	f.cluster.WaitVisible(ctx)
}

// queueError is clientError for the errors of a queue, and names its node if that is down. A
// queue's leader learns of its deletion first, so queueError then waits for the other nodes: a
// client that gets 404 must not find the queue elsewhere.
func (f *finder) queueError(err error, r resource) error {
	if errors.Is(err, queue.ErrGone) {
		_ = f.catchUp(r) // the queue is gone even if this fails
	}
	if !errors.Is(err, queue.ErrUnavailable) {
		return f.awaitHolder(err, r)
	}
	q := f.cluster.State().Queue(r.vhost, r.name)
	if q == nil {
		return clientError(err, r)
	}
	if q.Group != 0 {
		return f.errLeaderless(q, r)
	}
	durable := ""
	if q.Durable {
		durable = "durable "
	}
	down := wire.Errorf(wire.NotFound, "home node '%s' of %s%s is down or inaccessible", f.cluster.NodeName(q.Leader), durable, r)
	if q.Durable && q.Leader != f.cluster.NodeID() && !f.cluster.Stopped(q.Leader) {
		away := LeaderAway{error: down}
		if upgrade.ReturningClients.In(f.cluster.State()) {
			away.DownFrom = f.cluster.AwaitedUntil(q.Leader)
		}
		return away
	}
	if !q.Durable && f.cluster.Awaited(q.Leader, f.timeout) { // the deletion takes a commit
		return LeaderAway{error: down, Bounded: true}
	}
	if f.cluster.JustStopped(q.Leader) { // the request came too early for awaitHome
		return LeaderAway{error: down, Bounded: true}
	}
	return down
}

// LeaderAway wraps the error for a queue that may soon be back: a durable classic queue whose node
// has failed, or a replicated one with a running majority, which may still be reading its logs.
type LeaderAway struct {
	error
	// Bounded marks a transient queue on a silent node, a queue on one that has just stopped, or one that
	// is reserved for a client that may have left. Each state ends in time, so the caller needs no limit
	// of its own.
	Bounded bool
	// DownFrom, if set, is when the queue's silent node counts as down. The caller's limit starts then.
	DownFrom time.Time
}

func (e LeaderAway) Unwrap() error { return e.error }

// QueueError turns an error of a queue.Handle into the *wire.Error for the client, without a
// method: 404, 403 (exclusive use), 406 (in use, not empty), or 541. A *wire.Error and nil are
// returned as they are.
func (a *Access) QueueError(err error, name string) error {
	return a.broker.finder.queueError(err, resource{kindQueue, name, a.vhost})
}

// Exists reports whether a queue exists, as far as this node knows. It is already false when a
// consumer is cancelled by the queue's deletion. It does not block.
func (a *Access) Exists(queueID uint64) bool {
	return a.broker.applying.Load().QueueByID(queueID) != nil
}

// IsQuorum reports whether a queue is a quorum queue. It does not block.
func (a *Access) IsQuorum(queueID uint64) bool {
	q := a.broker.applying.Load().QueueByID(queueID)
	return q != nil && q.StorageType() == typeQuorum
}

// queue is like find, but catches up with the cluster before it reports a queue as missing.
func (f *finder) queue(r resource) (*meta.Queue, queue.Handle, error) {
	if q, h := f.find(r); q != nil {
		return q, h, nil
	}
	if err := f.catchUp(r); err != nil {
		return nil, nil, err
	}
	q, h := f.find(r)
	return q, h, nil
}

// exchange returns an exchange, nil if there is none. The error is 541.
func (f *finder) exchange(r resource) (*meta.Exchange, error) {
	if x := f.cluster.State().Exchange(r.vhost, r.name); x != nil {
		return x, nil
	}
	if err := f.catchUp(r); err != nil {
		return nil, err
	}
	return f.cluster.State().Exchange(r.vhost, r.name), nil
}

// needQueue is like queue, but a missing queue is an error.
func (f *finder) needQueue(r resource) (*meta.Queue, queue.Handle, error) {
	q, h, err := f.queue(r)
	if err == nil && q == nil {
		err = errNotFound(r)
	}
	return q, h, err
}

// needExchange is like exchange, but a missing exchange is an error.
func (f *finder) needExchange(r resource) (*meta.Exchange, error) {
	x, err := f.exchange(r)
	if err == nil && x == nil {
		err = errNotFound(r)
	}
	return x, err
}

// lookUpExchange is finder.exchange in a's State.
func (a *Access) lookUpExchange(r resource) (*meta.Exchange, error) {
	if a.draft != nil {
		return a.State().Exchange(r.vhost, r.name), nil
	}
	return a.broker.finder.exchange(r)
}

// lookUpQueue is finder.queue in a's State.
func (a *Access) lookUpQueue(r resource) (*meta.Queue, error) {
	if a.draft != nil {
		return a.State().Queue(r.vhost, r.name), nil
	}
	q, _, err := a.broker.finder.queue(r)
	return q, err
}

// FindExchange checks that an exchange exists, catching up with the cluster if necessary. A
// publisher calls it after a miss in Routes, and then loads the routes again. Errors are 404 and
// 541.
func (a *Access) FindExchange(name string) error {
	_, err := a.broker.finder.needExchange(resource{kindExchange, name, a.vhost})
	return err
}

// find returns the queue r and its handle, or nil. It waits for a pending auto-delete, because a
// client that has cancelled the last consumer expects the queue to be gone.
func (f *finder) find(r resource) (q *meta.Queue, h queue.Handle) {
	awaitSettled(context.Background(), f.timeout, func() (departure <-chan struct{}) {
		q, h, departure = f.look(r)
		return departure
	})
	return q, h
}

// awaitSettled calls look and waits on the channel it returns, until look returns nil, limit has
// passed or ctx ends.
func awaitSettled(ctx context.Context, limit time.Duration, look func() (departure <-chan struct{})) {
	departure := look()
	if departure == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for departure != nil {
		if !tasks.Await(departure, ctx.Done()) {
			return
		}
		departure = look()
	}
}

// look is find without waiting; departure ends when it is settled whether the queue stays, nil if
// it does.
func (f *finder) look(r resource) (q *meta.Queue, h queue.Handle, departure <-chan struct{}) {
	f.effect.RLock()
	defer f.effect.RUnlock()
	q = f.cluster.State().Queue(r.vhost, r.name)
	if q == nil {
		return nil, nil, nil
	}
	if e := f.engines.get(q.ID); e != nil {
		return q, f.engines.handle(q), e.deletion()
	}
	return q, f.engines.handle(q), nil
}
