package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/leadership/handle"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
)

// DeclareQueue implements queue.declare (docs/behaviour.md 5.1 to 5.13). A redeclare changes
// nothing and only asks the queue for its counts.
func (a *Access) DeclareQueue(s QueueSpec) (QueueInfo, error) {
	s.Name = CleanName(s.Name)
	if s.Passive {
		return a.passiveQueue(resource{kindQueue, s.Name, a.vhost})
	}
	s.dropUndefinedType()
	generated := s.Name == ""
	if generated {
		if err := nameQueue(&s, a.vhost); err != nil {
			return QueueInfo{}, err
		}
	}
	r := resource{kindQueue, s.Name, a.vhost}
	if err := a.check(auth.Configure, r); err != nil {
		return QueueInfo{}, err
	}
	if s.Exclusive {
		a.takeName(r)
	}
	a.awaitHome(r)
	return a.inspect(r, func() (queue.Handle, bool, error) {
		q, h, made, err := a.ensureQueue(r, &s, generated)
		if err == nil {
			err = a.redeclareQueue(q, &s)
			if s.Exclusive {
				err = a.awaitOwner(err, q)
			}
		}
		return h, made, err
	})
}

// dropUndefinedType removes RabbitMQ 4's word for no type from the arguments.
func (s *QueueSpec) dropUndefinedType() {
	if v, _ := s.Arguments.Get(argQueueType); v.Str == "undefined" {
		s.Arguments = slices.DeleteFunc(slices.Clone(s.Arguments), func(f wire.Field) bool { return f.Name == argQueueType })
	}
}

// inspect returns the counts of the queue that find returns. If the queue's leader reports it as
// deleted, this node may be behind, so inspect catches up and retries. If the deleted queue was
// created during this call, by any client, the declare has succeeded and must not create another.
func (a *Access) inspect(r resource, find func() (h queue.Handle, made bool, err error)) (QueueInfo, error) {
	var before uint64 // the queue's ID in the previous attempt
	for attempt := 1; ; attempt++ {
		h, made, err := find()
		if err != nil {
			return QueueInfo{}, err
		}
		made = made || attempt > 2 && h.ID() != before // the second attempt has seen all that is older than this call
		before = h.ID()
		status, err := a.use(h, made)
		if errors.Is(err, queue.ErrGone) && made {
			return QueueInfo{Name: r.name}, nil
		}
		if errors.Is(err, queue.ErrGone) && attempt < maxDeclareAttempts {
			if err := a.broker.finder.catchUp(r); err != nil {
				return QueueInfo{}, err
			}
			continue
		}
		if err != nil {
			return QueueInfo{}, a.broker.finder.queueError(err, r)
		}
		return QueueInfo{Name: r.name, Messages: status.Ready, Consumers: status.Consumers}, nil
	}
}

// use tells a queue of a declare, and returns its counts. It waits for an election, but a replicated
// queue that can get no leader has zero counts, as in RabbitMQ. If it may expire, only its leader can
// promise that it stays, unless the declare has made it.
func (a *Access) use(h queue.Handle, made bool) (queue.Status, error) {
	status, err := handle.Declare(h, false)
	for try := 1; try < declareTries && errors.Is(err, queue.ErrUnavailable); try++ {
		if made || !a.expectsLeader(h) {
			break
		}
		status, err = handle.Declare(h, false)
	}
	if !errors.Is(err, queue.ErrUnavailable) {
		return status, err
	}
	switch q := a.State().QueueByID(h.ID()); {
	case q == nil:
		return status, queue.ErrGone
	case q.Group == 0:
		return status, err
	case !made && a.broker.Expires(q):
		return handle.Declare(h, true)
	}
	return queue.Status{}, nil
}

// declareTries bounds the wait of a declare for an election. Each try waits a second.
const declareTries = 10

// expectsLeader reports whether h is a replicated queue with enough members for an election. It
// leaves out those that may expire, for which use waits in any case.
func (a *Access) expectsLeader(h queue.Handle) bool {
	q := a.State().QueueByID(h.ID())
	return q != nil && q.Group != 0 && !a.broker.Expires(q) && reachesMajority(&a.broker.core, q)
}

// maxDeclareAttempts bounds the retries of a declare that races with deletions.
const maxDeclareAttempts = 10

// ensureQueue returns the named queue, whatever its properties, and creates it from s if it is
// missing.
func (a *Access) ensureQueue(r resource, s *QueueSpec, generated bool) (q *meta.Queue, h queue.Handle, made bool, err error) {
	if q, h := a.broker.finder.find(r); q != nil {
		a.broker.finder.waitAllApplied()
		return q, h, false, nil
	}
	q, made, err = a.createQueue(r, s, generated)
	if err != nil {
		return nil, nil, false, err
	}
	if h = a.broker.engines.handle(q); made && q.IsStream() {
		awaitElection(h, func() bool { return reachesMajority(&a.broker.core, q) })
	}
	return q, h, made, nil
}

// createQueue checks and proposes a queue that does not exist. made is as for makeQueue.
func (a *Access) createQueue(r resource, s *QueueSpec, generated bool) (q *meta.Queue, made bool, err error) {
	if reserved(r.name) && !generated {
		return nil, false, errReserved(r)
	}
	typed := *s
	typed.Unchecked = s.Unchecked || a.broker.LikeRabbitMQ()
	if !generated {
		a.withDefaultType(&typed)
	}
	if err := a.checkNewQueue(r, &typed); err != nil {
		return nil, false, err
	}
	return a.makeQueue(r, &typed, declaredType(s.Arguments) == typeQuorum)
}

func (a *Access) passiveQueue(r resource) (QueueInfo, error) {
	if err := a.checkAny(r); err != nil {
		return QueueInfo{}, err
	}
	return a.inspect(r, func() (queue.Handle, bool, error) {
		_, h, err := a.reach(r)
		return h, false, err
	})
}

// nameQueue gives s a name that was never used before (docs/behaviour.md 5.2).
func nameQueue(s *QueueSpec, vhost string) error {
	if v, ok := s.Arguments.Get(argQueueType); ok && (v.Str == typeQuorum || v.Str == typeStream) {
		return errPrecondition("Cannot declare a server-named queue for type %s", v.Str)
	}
	prefix := generatedPrefix
	if v, ok := s.Arguments.Get(argNamePrefix); ok && v.Kind == wire.KindString && v.Str != "" {
		if len(v.Str) > maxNamePrefix {
			return errPrecondition("Queue name prefix '%s' exceeds the %d-byte limit", v.Str, maxNamePrefix)
		}
		prefix = CleanName(v.Str)
		if reserved(prefix) && prefix != generatedPrefix {
			return errReserved(resource{kindQueue, prefix, vhost})
		}
		s.Arguments = slices.DeleteFunc(slices.Clone(s.Arguments), func(f wire.Field) bool { return f.Name == argNamePrefix })
	}
	s.Name = generateName(prefix)
	return nil
}

// checkNewQueue makes the checks that a redeclare skips.
func (a *Access) checkNewQueue(r resource, s *QueueSpec) error {
	return cmp.Or(a.checkTarget(r, s.Arguments, argDeadLetter), checkQueueArguments(r, s.checkedArguments()), checkQueueType(r, s))
}

// makeQueue proposes a new queue. made is false if another client declared it first.
func (a *Access) makeQueue(r resource, s *QueueSpec, namedQuorum bool) (q *meta.Queue, made bool, err error) {
	kind := declaredType(s.Arguments)
	switch kind {
	case typeQuorum:
		err = a.broker.State().Require(meta.FeatureReplicas)
	case typeStream:
		err = a.broker.State().Require(meta.FeatureStreams)
	}
	if err != nil {
		return nil, false, errPrecondition("queue type '%s' of %s is not available yet: %v", kind, r, err)
	}
	for _, f := range s.Arguments {
		if err := a.broker.State().Require(meta.FeatureOfArgument(f.Name, "")); err != nil {
			return nil, false, errBadArgument(f.Name, "arg '%s' of %s is not available yet: %v", f.Name, r, err)
		}
	}
	ctx, cancel := context.WithTimeout(a.broker.tasks.Context(), a.broker.opts.CommitTimeout)
	defer cancel()
	done, err := a.reserveQueue(ctx, r, kind)
	if err != nil {
		// Another client may have reached the limit by declaring this very queue.
		if q := a.State().Queue(r.vhost, r.name); q != nil {
			return q, false, nil
		}
		return nil, false, err
	}
	defer done()
	declared := meta.Queue{
		VHost:      a.vhost,
		Name:       s.Name,
		Type:       kind,
		Durable:    s.Durable && !s.Exclusive,
		AutoDelete: s.AutoDelete,
		Exclusive:  s.Exclusive,
		Creator:    a.user.Name,
		ManagedBy:  s.ManagedBy,
		Arguments:  s.Arguments.Encode(),
	}
	declared.NamedQuorum = namedQuorum
	// MQTT has no priorities, and promises the order of a topic.
	if _, own := s.Arguments.Get("x-max-priority"); !own && kind == typeQuorum && declared.Role() == meta.RoleOrdinary {
		declared.StrictPriorities = a.broker.Rabbit43()
		declared.TwoPriorities = !declared.StrictPriorities && a.broker.opts.TwoPriorities && a.broker.State().Knows(meta.FeatureTwoPriorities)
	}
	propose := func() (meta.Result, error) { return a.propose(meta.DeclareQueue{Queue: declared}) }
	if declared.Exclusive {
		declared.Connection = a.conn.id
		declare := propose
		propose = func() (meta.Result, error) { return a.declareOwned(declare) }
	}
	result, err := a.broker.cluster.InRun(func() (meta.Owner, meta.Result, error) {
		leader := a.broker.cluster.Run()
		if !s.Exclusive && !s.Here { // Place leaves out this node while it drains
			leader = a.broker.leaders.Place(a.State(), a.balanced(&declared, s.Arguments))
		}
		if s.Turn > 0 {
			leader = a.broker.leaders.PlaceInTurn(s.Turn)
		}
		if kind != typeClassic {
			result, err := a.proposeReplicated(&declared.Group, a.placementOf(&declared, s.Arguments, leader.Node), propose)
			return leader, result, err
		}
		declared.Leader = leader.Node
		if !declared.Lasts(meta.ThroughRestart) {
			declared.Owner = leader
		}
		result, err := propose()
		return leader, result, err
	})
	if err != nil {
		return nil, false, clientError(err, r)
	}
	if result.Created && a.draft == nil {
		a.broker.warnOfIgnored(r, s.Arguments)
	}
	return result.Queue, result.Created, nil
}

// warnOfIgnored logs the arguments of a new queue that have no effect.
func (b *Broker) warnOfIgnored(r resource, args wire.Table) {
	if keys := inertArguments(args); len(keys) > 0 {
		b.log.Warn("queue arguments without a meaning here are stored and ignored", "vhost", r.vhost, "queue", r.name, "arguments", keys)
	}
	if err := checkQueueArguments(r, args); err != nil {
		b.log.Warn("an invalid queue argument is stored and ignored", "vhost", r.vhost, "queue", r.name, "cause", err)
	}
}

// DeleteQueue implements queue.delete (docs/behaviour.md 5.14) and returns the number of ready
// messages deleted. Deleting a missing queue succeeds.
func (a *Access) DeleteQueue(name string, ifUnused, ifEmpty bool) (messages int, err error) {
	r := resource{kindQueue, CleanName(name), a.vhost}
	q, h, err := a.deletable(r)
	if q == nil || err != nil {
		return 0, err
	}
	// A late commit harms nobody if the only user of the queue has given it up.
	givenUp := q.Exclusive && a.conn.owns(q) && !ifUnused && !ifEmpty
	if !givenUp {
		if err := a.catchUpToDelete(r); err != nil {
			return 0, err
		}
		if q, h, err = a.deletable(r); q == nil || err != nil {
			return 0, err
		}
	}
	ctx := context.WithValue(a.broker.tasks.Context(), foreverKey{}, a.context().Value(foreverKey{}))
	messages, err = a.broker.deleter.deleteNow(audit.WithActor(ctx, a.actor()), a.user.Name, q, h, ifUnused, ifEmpty)
	return messages, a.broker.finder.queueError(err, r)
}

// deletable returns the queue r, or nil if there is none. It fails unless the client may delete it.
func (a *Access) deletable(r resource) (*meta.Queue, queue.Handle, error) {
	if err := a.check(auth.Configure, r); err != nil {
		return nil, nil, err
	}
	q, h, err := a.broker.finder.queue(r)
	if q == nil || err != nil {
		return nil, nil, err
	}
	return q, h, a.checkExclusive(q)
}

// catchUpToDelete must precede the lookup of what a client deletes by name. A node that is behind may
// know an earlier queue of that name, and would report its deletion while the present one stays.
func (a *Access) catchUpToDelete(r resource) error {
	return clientError(a.broker.deleter.majority(a.broker.tasks.Context()), r)
}

// PurgeQueue implements queue.purge (docs/behaviour.md 5.15) and returns the number of ready
// messages removed.
func (a *Access) PurgeQueue(name string) (messages int, err error) {
	h, err := a.QueueForRead(name)
	if err != nil {
		return 0, err
	}
	if a.IsStream(h.ID()) {
		return 0, wire.Errorf(wire.NotImplemented, "queue.purge not supported by stream queues %s", resource{kindQueue, CleanName(name), a.vhost})
	}
	if messages, err = h.Purge(); err == nil || messages > 0 {
		a.auditPurge(CleanName(name), messages)
	}
	if messages > 0 {
		a.broker.records.blame(a.State().QueueByID(h.ID()), queue.ExitPurged, a.actor())
	}
	return messages, a.QueueError(err, CleanName(name))
}
