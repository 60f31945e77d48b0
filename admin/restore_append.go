package admin

import (
	"cmp"
	"context"

	"github.com/brokerd/brokerd/admin/backup/history"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// The restore of one queue cannot freeze and refill it, because it has clients and messages of its own.
// So the cluster remembers how many messages the queue has taken, and a repetition skips those.

func (svc *backupService) BeginQueueRestore(ctx context.Context, r *adminv1.BeginQueueRestoreRequest) (*adminv1.BeginQueueRestoreResponse, error) {
	s := svc.broker.State()
	switch {
	case r.GetSource() == "":
		return nil, violation("source", "want what is restored")
	case r.GetName() == "":
		return nil, violation("name", "want the name of a queue")
	case s.VHost(r.GetVhost()) == nil:
		return nil, toStatus(noVHost(r.GetVhost()))
	}
	if err := checkShort("name", r.GetName()); err != nil {
		return nil, err
	}
	if q := s.Queue(r.GetVhost(), r.GetName()); q != nil {
		return &adminv1.BeginQueueRestoreResponse{Declares: earlierRestore(s, q, r.GetSource()).Declares}, nil
	}
	begun := history.Restore{Source: r.GetSource(), VHost: s.VHostIdentity(r.GetVhost()), Queue: r.GetName(), Declares: true, After: s.LastID()}
	return &adminv1.BeginQueueRestoreResponse{Declares: true}, svc.noteRestore(ctx, begun)
}

// earlierRestore returns how far a restore from source has come with q itself, and not with a former
// queue of that name.
func earlierRestore(s *meta.State, q *meta.Queue, source string) history.Restore {
	r := history.RestoreInto(s, q.VHost, q.Name, source)
	if r.QueueID != q.ID && (r.QueueID != 0 || q.ID <= r.After) {
		r = history.Restore{}
	}
	r.Source, r.VHost, r.Queue, r.QueueID = source, s.VHostIdentity(q.VHost), q.Name, q.ID
	return r
}

// appendOnce is restoreQueue for a call with a source.
func (svc *backupService) appendOnce(ctx context.Context, q *meta.Queue, engine *queue.Queue, first *adminv1.RestoreQueueRequest,
	receive func() (*adminv1.RestoreQueueRequest, error), answer *adminv1.RestoreQueueResponse) error {
	defer keepUsed(engine)()
	endTurn, err := svc.turns.appending.take(ctx)
	if err != nil {
		return err
	}
	defer endTurn()
	if err := svc.broker.Cluster().CatchUp(ctx); err != nil {
		return err
	}
	books, ok := engine.Books()
	if !ok {
		return errMoving(q)
	}
	lasting := context.WithoutCancel(ctx) // the note must be true whether or not the client stays
	r := earlierRestore(svc.broker.State(), q, first.GetSource())
	known := rewind(&r, &books)
	r.Open, r.Finished = known, false
	if err := svc.noteRestore(lasting, r); err != nil {
		return err
	}
	if !known {
		return notHere("an earlier run was cut off, and it is unknown which of the saved messages queue '%s' has: "+
			"the next run appends all of them, so purge or delete the queue first, or choose another with --as", text(q.Name))
	}
	added, exact, err := svc.restoreQueue(ctx, engine, first, receive, r.Taken)
	if !exact {
		return err
	}
	answer.Messages, answer.Skipped = r.Taken+added, r.Taken
	r.Taken, r.Open, r.Finished = r.Taken+added, false, err == nil
	return cmp.Or(err, svc.noteRestore(lasting, r))
}

// rewind sets r.Taken to 0 unless the queue still counts as having those messages. known is false if it
// may have some of them.
//
// An operator who repeats a finished restore after a purge, or for an empty queue, wants the messages again.
func rewind(r *history.Restore, books *queue.Books) (known bool) {
	var dropped uint64
	for _, how := range mishaps {
		dropped += books.Left[how]
	}
	empty := books.Present == 0
	mishap := dropped != r.Dropped && (r.Taken > 0 || r.Open)
	r.Dropped = dropped
	switch {
	case r.Finished && (empty || mishap), empty && mishap:
		r.Taken = 0
	case r.Open || mishap:
		r.Taken = 0
		return false
	}
	return true
}
