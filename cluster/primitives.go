package cluster

import (
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/records/audit"
)

// These operations are for packages that build a protocol's own objects from queues and bindings.

// User returns the identity for which a acts.
func (a *Access) User() *auth.Identity { return a.user }

// VHost returns the name of a's vhost.
func (a *Access) VHost() string { return a.vhost }

// State is Broker.State.
func (a *Access) State() *meta.State {
	if a.draft != nil {
		return a.draft.State()
	}
	return a.broker.State()
}

// policies returns the compiled policies of State in a's vhost, or nil.
func (a *Access) policies() *policy.Set {
	if a.draft != nil {
		return a.draft.policiesOf(a.vhost).in(a.vhost)
	}
	return a.broker.Policies(a.vhost)
}

// Handle returns this node's handle to q. It checks no permission.
func (a *Access) Handle(q *meta.Queue) queue.Handle { return a.broker.engines.handle(q) }

// CatchUp waits until State has all committed changes. The error is 541, and names the queue.
func (a *Access) CatchUp(name string) error {
	return a.broker.finder.catchUp(resource{kindQueue, name, a.vhost})
}

// Unchecked returns an Access that acts in the same name, and may do everything.
func (a *Access) Unchecked() *Access {
	return &Access{broker: a.broker, user: auth.Identity{Name: a.user.Name}.Elevate(), vhost: a.vhost, vhostID: a.vhostID,
		conn: a.conn, client: a.client}
}

// CheckLogin returns 403 if the user's login has ended, or no longer covers the vhost.
func (a *Access) CheckLogin() error {
	if _, err := a.user.Current(); err != nil {
		return errAccessRefused(auth.Cause(err))
	}
	if !a.user.AllowsVHost(a.vhost) {
		return errVHostRefused(a.user, a.vhost)
	}
	return nil
}

// CheckQueue returns 403 unless the user has the permission op on a queue.
func (a *Access) CheckQueue(op auth.Operation, name string) error {
	return a.check(op, resource{kindQueue, name, a.vhost})
}

// CheckExchange is CheckQueue for an exchange.
func (a *Access) CheckExchange(op auth.Operation, name string) error {
	return a.check(op, resource{kindExchange, name, a.vhost})
}

// CheckKey returns 403 unless the user's topic permissions allow op with key, whether or not the
// exchange exists. The caller has checked RestrictsTopics.
func (a *Access) CheckKey(op auth.Operation, exchange string, key []byte) error {
	if a.user.Grants.AllowsTopic(op, auth.Resource{Kind: kindExchange, Name: exchange, VHost: a.vhost}, key) {
		return nil
	}
	return a.errTopic(op, exchange, key)
}

// EnsureQueue is DeclareQueue, but accepts an existing queue with any properties unless it is a stream.
func (a *Access) EnsureQueue(s QueueSpec) (*meta.Queue, error) {
	r := resource{kindQueue, s.Name, a.vhost}
	if err := a.check(auth.Configure, r); err != nil {
		return nil, err
	}
	var q *meta.Queue
	_, err := a.inspect(r, func() (h queue.Handle, made bool, err error) {
		q, h, made, err = a.ensureQueue(r, &s, false)
		return h, made, err
	})
	if err == nil && q.IsStream() {
		err = errPrecondition("%s is a stream", r)
	}
	return q, err
}

// SetArguments commits a meta.SetQueueArguments. It checks no permission.
func (a *Access) SetArguments(q *meta.Queue, args wire.Table) error {
	_, err := a.propose(meta.SetQueueArguments{ID: q.ID, Arguments: args.Encode()})
	return clientError(err, resource{kindQueue, q.Name, a.vhost})
}

// Discard deletes q, and never a later queue of its name. Errors are those of DeleteQueue.
func (a *Access) Discard(q *meta.Queue, ifUnused bool) error {
	if err := a.CheckQueue(auth.Configure, q.Name); err != nil {
		return err
	}
	_, err := a.broker.deleter.delete(audit.WithActor(a.context(), a.actor()), a.user.Name, q, a.Handle(q), ifUnused, false)
	return a.QueueError(err, q.Name)
}
