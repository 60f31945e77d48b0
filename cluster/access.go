package cluster

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/events"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/pcre"
	"github.com/brokerd/brokerd/internal/tasks"
)

// connection names a client connection within the cluster.
type connection struct {
	broker *Broker // of the node that serves the connection
	id     uint64  // unique on this node and in this process
}

// owns reports whether the connection declared the exclusive queue q.
func (c connection) owns(q *meta.Queue) bool {
	return q.Owner == c.broker.cluster.Run() && q.Connection == c.id
}

// Access is one connection's view of one virtual host. Its errors are *wire.Error; the front end
// adds the failing method. The connection's channels may use it concurrently. Any check of a
// permission may wait if auth.Identity.Asks.
type Access struct {
	broker  *Broker
	user    *auth.Identity
	vhost   string
	vhostID uint64
	conn    connection
	client  Client          // see AuditAs; may be nil
	ctx     context.Context // bounds an administrative operation; nil for a connection
	draft   *Draft          // nil unless the changes go to a draft

	channels  int                        // open channels; guarded by usage.mu
	consumers int                        // likewise
	charged   int64                      // likewise; see Charge
	patterns  []*pcre.Shared             // likewise; see usage.chargePatterns
	revoked   atomic.Pointer[wire.Error] // see Revoked
	refused   atomic.Uint64              // see refuse
	events    events.Connection          // describes the connection in events

	// exclusive is read-locked while an exclusive queue is being declared, so that Close misses
	// none.
	exclusive tasks.RWMutex
	closed    bool        // guarded by exclusive
	owning    atomic.Bool // an exclusive queue may have been declared
}

// Open admits a connection to a vhost and counts it against limits until Close. id must be non-zero
// and unique in this run of the node. It returns 530 if the vhost does not exist, a connection
// limit is reached, or user may not use the vhost, and 320 if the cluster does not serve or the
// user's backend does not answer.
func (b *Broker) Open(user *auth.Identity, vhost string, id uint64) (*Access, error) {
	a := &Access{
		broker: b,
		user:   user,
		vhost:  vhost,
		conn:   connection{broker: b, id: id},
		events: events.Connection{ID: id, Node: b.nodeInEvents(), VHost: vhost, User: user.Name},
	}
	stored := user.Backend == auth.Internal
	if b.State().VHost(vhost) == nil || stored && !user.AllowsVHost(vhost) {
		b.readIndex(b.tasks.Context())
	}
	granted := !stored && b.State().VHost(vhost) != nil && user.AllowsVHost(vhost) // may wait
	if !granted && user.Unanswered() {
		return nil, wire.Errorf(wire.ConnectionForced, "%v: try again", auth.ErrLoginDelayed).Because(auth.ErrLoginDelayed)
	}
	// With the lock held, a concurrent deletion of the vhost is either visible here or revokes a.
	b.mu.RLock()
	defer b.mu.RUnlock()
	if s := b.State(); !s.Serves() {
		return nil, wire.Forced(s.Refusal())
	} else if s.VHost(vhost) == nil {
		return nil, errNotAllowed("vhost %s not found", vhost)
	}
	a.vhostID = b.State().VHostIdentity(vhost).ID
	if err := b.usage.connect(a, granted || stored && user.AllowsVHost(vhost)); err != nil {
		return nil, err
	}
	user.OnCompile(func() { b.usage.chargePatterns(a) })
	return a, nil
}

// Revoked returns the 320 with which the connection must be closed because its vhost, user or
// exclusive queues were deleted, or nil. Host.CloseConnections reaches only connections that the
// server has registered, so the server calls Revoked after registering one. It does not block.
func (a *Access) Revoked() error {
	if e := a.revoked.Load(); e != nil {
		return e
	}
	return nil
}

// OpenChannel counts a channel, or returns 530 if the user's limit is reached (docs/behaviour.md
// 2.1). It does not block.
func (a *Access) OpenChannel() error {
	return a.broker.usage.openChannel(a)
}

// CloseChannel is the counterpart of a successful OpenChannel. It does not block.
func (a *Access) CloseChannel() {
	a.broker.usage.closeChannel(a)
}

// Report is like Announce for an event of a channel or a consumer.
func (a *Access) Report(key string, details func() wire.Table) {
	a.broker.events.Report(&a.events, key, details)
}

// Announce publishes the event connection.created. details returns further headers under RabbitMQ's
// names (name, peer_host, protocol, ...). It is called only if there are listeners, and is not
// retained. Announce does not block.
func (a *Access) Announce(details func() wire.Table) {
	a.broker.events.ConnectionCreated(&a.events, details)
}

// Routes returns the current routing state of the vhost, nil when the vhost is gone. It does not
// block.
func (a *Access) Routes() *routing.VHost { return a.broker.routing.Load().VHost(a.vhost) }

// CheckPublish checks the write permission on an exchange.
func (a *Access) CheckPublish(exchange string) error {
	return a.check(auth.Write, resource{kindExchange, exchange, a.vhost})
}

// impersonator is the tag of users who may publish in the name of others.
const impersonator = "impersonator"

// CheckUserID returns 406 unless a message's user-id property names the connection's user, or that
// user currently has the tag impersonator (docs/behaviour.md 9.5). It does not block.
func (a *Access) CheckUserID(userID []byte) error {
	if string(userID) == a.user.Name || slices.Contains(a.user.CurrentTags(), impersonator) {
		return nil
	}
	return errPrecondition("user_id property set to '%s' but authenticated user was '%s'", userID, a.user.Name)
}

// QueueForRead finds a queue for basic.consume and basic.get. Errors: 403 it may not be read, 404
// it does not exist, 405 it is another connection's exclusive queue.
func (a *Access) QueueForRead(name string) (queue.Handle, error) {
	_, h, err := a.readable(name)
	return h, err
}

// readable checks the read permission for a queue and finds it.
func (a *Access) readable(name string) (*meta.Queue, queue.Handle, error) {
	r := resource{kindQueue, CleanName(name), a.vhost}
	if err := a.check(auth.Read, r); err != nil {
		return nil, nil, err
	}
	return a.reach(r)
}

// reach finds a queue that the connection may use, and waits for its node if that may only be
// restarting. Errors: 404, 405.
func (a *Access) reach(r resource) (*meta.Queue, queue.Handle, error) {
	a.awaitHome(r)
	q, h, err := a.broker.finder.needQueue(r)
	if err != nil {
		return nil, nil, err
	}
	if err := a.checkExclusive(q); err != nil {
		return nil, nil, err
	}
	return q, h, nil
}

// awaitHome waits if the queue's node has just become unreachable: until the node is back, or is
// declared down and its non-durable queue is deleted. A recovering client then finds its queue or
// can redeclare it. Many clients do not retry after one refusal.
func (a *Access) awaitHome(r resource) {
	b := a.broker
	q := b.State().Queue(r.vhost, r.name)
	if q == nil || q.Group != 0 || q.Leader == b.opts.NodeID { // a replicated queue does not wait for one node
		return
	}
	limit := b.opts.NodeTimeout
	if !q.Durable {
		limit += b.opts.CommitTimeout
	}
	b.cluster.WaitBack(a.context(), q.Leader, limit, func() bool { return b.State().QueueByID(q.ID) == nil })
}

// checkExclusive returns 405 when q is another connection's.
func (a *Access) checkExclusive(q *meta.Queue) error {
	if q.Exclusive && !a.user.Elevated() && !a.conn.owns(q) {
		return errLocked(resource{kindQueue, q.Name, q.VHost})
	}
	return nil
}

// Close releases the connection's share of the limits and deletes its exclusive queues before it
// returns. If the deletion cannot be committed now, the broker retries in the background. Close
// must be called only once.
func (a *Access) Close() {
	a.exclusive.Lock()
	a.closed = true
	a.exclusive.Unlock()
	defer a.broker.events.ConnectionClosed(&a.events)
	a.broker.usage.disconnect(a)
	if a.owning.Load() {
		a.broker.owners.Delete(a.conn.id) // first, so that dropOrphan catches a late declare
		a.broker.endOwner(a.broker.cluster.Run(), a.conn.id)
	}
}

// propose commits a change in the name of the connection's user.
func (a *Access) propose(c meta.Command) (meta.Result, error) {
	if a.draft != nil {
		return a.draft.add(c)
	}
	ctx := a.broker.records.countCascade(c).in(a.context())
	return a.broker.cluster.ProposeAs(audit.WithActor(ctx, a.actor()), a.user.Name, c)
}

// context returns the context that bounds a's operations.
func (a *Access) context() context.Context {
	if a.ctx == nil {
		return a.broker.tasks.Context()
	}
	return a.ctx
}

// declareOwned runs propose, which may make a queue that belongs to the connection.
func (a *Access) declareOwned(propose func() (meta.Result, error)) (meta.Result, error) {
	a.exclusive.RLock()
	defer a.exclusive.RUnlock()
	if a.closed {
		return meta.Result{}, wire.Errorf(wire.InternalError, "connection is closed")
	}
	a.owning.Store(true)
	a.broker.owners.Store(a.conn.id, a.user.Key())
	return propose()
}

// HidesKeys reports whether all nodes can read stored messages with hidden (BCC) routing keys. It
// does not block.
func (a *Access) HidesKeys() bool { return a.broker.State().HidesKeys() }

// Clock returns the time by which messages are stamped and expire.
func (a *Access) Clock() *clock.Clock { return a.broker.cluster.Clock() }

// VHostID returns the meta.VHost.ID of the vhost that a was made for, or 0 if a is nil.
func (a *Access) VHostID() uint64 {
	if a == nil {
		return 0
	}
	return a.vhostID
}

// Act returns an Access without a connection, for one administrative operation bounded by ctx. A
// nil user may do everything, under the name of ctx's actor. The Access counts against no limit and
// need not be closed. Errors: *meta.NameError if the vhost does not exist, 403 if user may not use
// it.
func (b *Broker) Act(ctx context.Context, user *auth.Identity, vhost string) (*Access, error) {
	if err := needVHost(b.State(), vhost); err != nil {
		return nil, err
	}
	if user == nil {
		user = auth.Identity{Name: membership.ActorOf(ctx)}.Elevate()
	}
	if !user.AllowsVHost(vhost) {
		return nil, errVHostRefused(user, vhost)
	}
	return &Access{broker: b, user: user, vhost: vhost, vhostID: b.State().VHostIdentity(vhost).ID, conn: connection{broker: b}, ctx: ctx}, nil
}
