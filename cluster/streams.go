package cluster

import (
	"errors"
	"slices"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/leadership/handle"
	"github.com/brokerd/brokerd/cluster/meta"
)

// A stream is a queue, so the operations on queues apply to it. Those in this file are for callers
// that know only streams: they treat a queue of another type as missing.

// Stream is a stream as the clients of this node use it, whichever node leads it.
type Stream struct {
	*handle.Queue
	// Def is the definition at the time of the lookup.
	Def *meta.Queue
}

// StreamEngine returns the engine of a stream, nil if another node leads it.
func (b *Broker) StreamEngine(id uint64) *stream.Stream {
	if e := b.engines.get(id); e != nil {
		return e.stream
	}
	return nil
}

// CallStream sends a request to the leader of stream q, without checking any permission. Errors are
// those of stream.Caller.
func (b *Broker) CallStream(q *meta.Queue, r stream.Request) (stream.Response, error) {
	if h := b.leaders.StreamHandle(q); h != nil {
		return h.Call(r)
	}
	return stream.Response{}, queue.ErrGone
}

// IsStream reports whether a queue is a stream. It does not block.
func (a *Access) IsStream(queueID uint64) bool {
	q := a.broker.applying.Load().QueueByID(queueID)
	return q != nil && q.IsStream()
}

// FindStream finds a stream without checking any permission. Errors: 404, 541.
func (a *Access) FindStream(name string) (Stream, error) {
	r := resource{kindQueue, CleanName(name), a.vhost}
	q, _, err := a.broker.finder.needQueue(r)
	if err != nil {
		return Stream{}, err
	}
	if !q.IsStream() {
		return Stream{}, wire.Errorf(wire.NotFound, "%s is a %s queue, not a stream", r, q.Type)
	}
	h := a.broker.leaders.StreamHandle(q)
	if h == nil {
		return Stream{}, errNotFound(r)
	}
	return Stream{Queue: h, Def: q}, nil
}

// OpenStream finds a stream on which the user has the permission op. Errors: 403, 404, 541.
func (a *Access) OpenStream(name string, op auth.Operation) (Stream, error) {
	if err := a.CheckStream(name, op); err != nil {
		return Stream{}, err
	}
	return a.FindStream(name)
}

// CheckStream returns 403 unless the user has the permission op on a stream.
func (a *Access) CheckStream(name string, op auth.Operation) error {
	return a.check(op, resource{kindQueue, CleanName(name), a.vhost})
}

// streamSpec returns the declaration of a stream with these arguments.
func streamSpec(name string, args wire.Table) QueueSpec {
	args = slices.DeleteFunc(slices.Clone(args), func(f wire.Field) bool { return f.Name == argQueueType })
	return QueueSpec{Name: CleanName(name), Durable: true,
		Arguments: append(args, wire.Field{Name: argQueueType, Value: wire.String(typeStream)})}
}

// CreateStream declares a stream. args are those of queue.declare, such as x-max-age. created is
// false if an equivalent stream exists. Errors: 403; 406 for an invalid name or argument, a limit,
// or a different queue of that name; 541.
func (a *Access) CreateStream(name string, args wire.Table) (created bool, err error) {
	return a.createStream(streamSpec(name, args))
}

func (a *Access) createStream(s QueueSpec) (created bool, err error) {
	r := resource{kindQueue, s.Name, a.vhost}
	if err := a.checkCreatable(r); err != nil {
		return false, err
	}
	q, _, created, err := a.ensureQueue(r, &s, false)
	switch {
	case err != nil:
		return false, err
	case !q.IsStream():
		return false, errInequivalent(argQueueType, r, "'"+typeStream+"'", "'"+q.Type+"'")
	}
	return created, a.redeclareQueue(q, &s)
}

// electionTries bounds awaitElection. Each try waits a second.
const electionTries = 5

// awaitElection starts the engine of a new stream, which is listed as down until then. A new group
// must first create its files and elect a leader. The stream exists even if that is not possible.
func awaitElection(h queue.Handle, possible func() bool) {
	for i := 0; i < electionTries && possible(); i++ {
		if _, err := h.Status(); err == nil || errors.Is(err, queue.ErrGone) {
			return
		}
	}
}

// checkCreatable checks the name of a new stream or super stream, and the permission to create it.
func (a *Access) checkCreatable(r resource) error {
	if err := checkResourceName(r); err != nil {
		return errPrecondition("%v", err)
	}
	if reserved(r.name) {
		return errPrecondition("the name of %s has the reserved prefix '%s'", r, reservedPrefix)
	}
	return a.check(auth.Configure, r)
}

// DeleteStream deletes a stream. Errors: 403, 404, 541.
func (a *Access) DeleteStream(name string) error {
	if err := a.CheckStream(name, auth.Configure); err != nil {
		return err
	}
	if err := a.catchUpToDelete(resource{kindQueue, CleanName(name), a.vhost}); err != nil {
		return err
	}
	s, err := a.OpenStream(name, auth.Configure)
	if err != nil {
		return err
	}
	return a.Discard(s.Def, false)
}

// reachesMajority reports whether this node reaches most voters of the group of q.
func reachesMajority(c *core, q *meta.Queue) bool {
	def := c.cluster.State().ReplicaGroup(q.Group)
	return def != nil && c.leaders.Replicas().Quorum(def).Majority()
}
