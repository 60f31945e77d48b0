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
	"github.com/brokerd/brokerd/internal/tasks"
)

// finder finds exchanges and queues by name, whichever node they were declared on.
type finder struct {
	cluster *membership.Cluster
	engines engines
	tasks   *tasks.Tasks
	timeout time.Duration // of a change of the metadata
	effect  *sync.RWMutex // Broker.mu, held while a state takes effect
}

// catchUp brings this node up to what the cluster had agreed on before the call, so that a name that is not found does not exist.
// It also waits for the other nodes, so that none finds a name that this one has said to be gone. The error is 541: the cluster does not answer.
func (f *finder) catchUp(r resource) error {
	if f.cluster.Network() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(f.tasks.Context(), f.timeout)
	defer cancel()
	if err := f.cluster.CatchUp(ctx); err != nil {
		return wire.Errorf(wire.InternalError, "whether there is %s could not be found out: %v", r, err)
	}
	f.cluster.WaitApplied(ctx, f.cluster.State().Index())
	return nil
}

// waitAllApplied waits, as long as a change may take, until the other nodes have applied what this one has: for an answer that says no more
// than that something is there already. It may be there by a change that is still under way, and whoever made that is not told
// before all nodes have it. When nothing is under way this does not wait.
func (f *finder) waitAllApplied() {
	if f.cluster.Network() == nil {
		return
	}
	ctx, cancel := context.WithTimeout(f.tasks.Context(), f.timeout)
	defer cancel()
	f.cluster.WaitApplied(ctx, f.cluster.State().Index())
}

// queueError is clientError for what a queue said: that of a node that is down names the node. The node that leads a queue knows first that
// it is deleted, so queueError waits for the others then: whoever hears of a 404 must not find the queue elsewhere.
func (f *finder) queueError(err error, r resource) error {
	if errors.Is(err, queue.ErrGone) {
		_ = f.catchUp(r) // if nobody can tell it is gone all the same
	}
	if !errors.Is(err, queue.ErrUnavailable) {
		return clientError(err, r)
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
	return wire.Errorf(wire.NotFound, "home node '%s' of %s%s is down or inaccessible", f.cluster.NodeName(q.Leader), durable, r)
}

// QueueError turns an error of a queue.Handle into the *wire.Error for the client, without a method: 404, 403 (exclusive use),
// 406 (in use, not empty), or 541. A *wire.Error and nil are returned as they are.
func (a *Access) QueueError(err error, name string) error {
	return a.broker.finder.queueError(err, resource{kindQueue, name, a.vhost})
}

// Exists reports whether a queue is not deleted, as far as this node knows. It never waits. A consumer that hears of the end of its queue
// because that is deleted gets false.
func (a *Access) Exists(queueID uint64) bool {
	return a.broker.applying.Load().QueueByID(queueID) != nil
}

// IsQuorum reports whether a queue is a quorum queue. It never waits.
func (a *Access) IsQuorum(queueID uint64) bool {
	q := a.broker.applying.Load().QueueByID(queueID)
	return q != nil && q.Group != 0
}

// queue is find for a name that somebody may have declared on another node.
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

// FindExchange is for a publisher that does not find an exchange in Routes: it brings this node up to date and returns the routes
// then. Errors are 404 and 541.
func (a *Access) FindExchange(name string) error {
	r := resource{kindExchange, name, a.vhost}
	x, err := a.broker.finder.exchange(r)
	if err == nil && x == nil {
		err = errNotFound(r)
	}
	return err
}

// find returns the queue r and what stands for it on this node; nil if there is none. A queue that is being deleted because
// its last consumer left is gone already for whoever asks afterwards, so find waits until that is settled.
func (f *finder) find(r resource) (q *meta.Queue, h queue.Handle) {
	awaitSettled(context.Background(), f.timeout, func() (departure <-chan struct{}) {
		q, h, departure = f.look(r)
		return departure
	})
	return q, h
}

// awaitSettled calls look until it returns no departure any more, each time when the one before is settled. It gives up after limit, or when
// ctx ends.
func awaitSettled(ctx context.Context, limit time.Duration, look func() (departure <-chan struct{})) {
	departure := look()
	if departure == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for departure != nil {
		select {
		case <-departure:
			departure = look()
		case <-ctx.Done():
			return
		}
	}
}

// look is find without waiting; departure ends when it is settled whether the queue stays, nil if it does.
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
