package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/amqp/block"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// RestoreOptions configure a restore. The zero value restores everything into an empty cluster.
type RestoreOptions struct {
	VHost    string         // the only vhost to restore; the target must not exist
	As       string         // a new name for VHost, if not empty
	Rate     int64          // bytes per second, 0 for no limit
	Progress func(Progress) // may be nil
	Warn     func(string)   // reports what was not restored; may be nil
	// Behaviour is the release whose behaviour a full restore gives the cluster; the backup's if empty.
	Behaviour string
}

// ErrNotEmpty refuses a full restore into a cluster that is in use.
var ErrNotEmpty = errors.New("the cluster is not empty")

// restoration is a backup that is being restored.
type restoration struct {
	backup   *Backup
	conn     grpc.ClientConnInterface
	opts     RestoreOptions
	pace     func(bytes int) error
	progress Progress
	frozen   bool   // the cluster keeps the queues frozen until FinishRestore
	people   []byte // definitions of the users, nil if they stay as they are
	// merged is nil unless the cluster is in use.
	merged  *Selection
	queueAs string // the name for the only queue of RestoreQueue
	source  string // identifies what is restored; see adminv1.BeginRestoreRequest

	repeated, finished bool   // an earlier run has begun this restore, and has finished it
	conflicts          bool   // the cluster has refused a definition, which no repetition mends
	imported           []byte // the definitions besides people
	report             check.Report
}

// Restore restores a verified backup: first definitions, then messages, and users last, because the
// caller's own password may change. TTLs and delays resume from each queue's snapshot. The queues
// are frozen meanwhile, and after a failure the same restore can be run again. It ends by comparing the
// cluster with the backup, and does only that if it has finished before. Errors include check.ErrFailed.
func (b *Backup) Restore(ctx context.Context, conn grpc.ClientConnInterface, o RestoreOptions) (Progress, error) {
	o.VHost = cmp.Or(o.VHost, b.Info.VHost)
	if o.As = cmp.Or(o.As, o.VHost); o.VHost == "" {
		o.As = ""
	}
	r := &restoration{backup: b, conn: conn, opts: o, pace: pacer(ctx, o.Rate)}
	err := r.define(ctx)
	switch {
	case err != nil && (!r.frozen || r.finished):
		return r.progress, err
	case r.finished:
		err = r.compareAgain(ctx)
		return r.progress, err
	case err == nil:
		err = r.fillInOrder(ctx, func(q *Queue) bool { return q.Stream == nil })
	}
	if err == nil {
		err = r.compareFilled(ctx)
	}
	if err == nil {
		err = r.chooseBehaviour(ctx)
	}
	err = r.finish(ctx, err)
	return r.progress, cmp.Or(err, check.Err(r.report.Proto()))
}

// begin checks that the target is unused, or holds an earlier attempt of this restore.
func (r *restoration) begin(ctx context.Context) error {
	r.source = "backup " + r.backup.Info.ID
	if r.opts.VHost != "" {
		r.source = fmt.Sprintf("vhost '%s' of %s", r.opts.VHost, r.source)
	}
	request := &adminv1.BeginRestoreRequest{Vhost: r.opts.As, Source: r.source, LoadedDefinitions: r.backup.Info.LoadedDefinitions}
	answer, err := adminv1.NewBackupServiceClient(r.conn).BeginRestore(ctx, request)
	switch code := status.Code(err); {
	case code == codes.Unimplemented && r.opts.VHost == "":
		return r.checkEmpty(ctx)
	case code == codes.Unimplemented:
		return nil
	case (code == codes.FailedPrecondition || code == codes.AlreadyExists) && r.finishedBefore(ctx):
		r.finished, err = true, nil
	case code == codes.FailedPrecondition:
		return fmt.Errorf("%w: %s", ErrNotEmpty, status.Convert(err).Message())
	}
	r.frozen, r.repeated = err == nil, answer.GetRepeated()
	return err
}

// finish restores the users and lets the queues run. err is the outcome so far.
func (r *restoration) finish(ctx context.Context, err error) error {
	if r.frozen && err == nil {
		var answer *adminv1.FinishRestoreResponse
		request := &adminv1.FinishRestoreRequest{Vhost: r.opts.As, Definitions: r.people, LoadedDefinitions: r.backup.Info.LoadedDefinitions}
		answer, err = adminv1.NewBackupServiceClient(r.conn).FinishRestore(ctx, request)
		for _, w := range answer.GetWarnings() {
			r.warn(w)
		}
		r.report.Add(answer.GetCheck())
	} else if !r.frozen && r.people != nil { // also if messages are missing, because there is no second try
		if failed := r.load(ctx, &adminv1.ImportDefinitionsRequest{File: definitionsFile, Definitions: r.people}); failed != nil {
			err = errors.Join(err, fmt.Errorf("users and permissions are missing, import them from %s: %w", definitionsFile, failed))
		}
	}
	if err != nil && r.frozen {
		r.warn("the restore is unfinished, and its queues serve no client: run it again")
	} else if err != nil {
		r.warn("the restore is unfinished: delete its queues or its virtual host before you run it again")
	}
	return err
}

// fillInOrder fills the queues with held dead letters last. Where queues are not frozen, those then
// still follow their targets' own messages.
func (r *restoration) fillInOrder(ctx context.Context, wanted func(*Queue) bool) error {
	if err := r.fill(ctx, func(q *Queue) bool { return wanted(q) && len(q.Held) == 0 }); err != nil {
		return err
	}
	return r.fill(ctx, func(q *Queue) bool { return wanted(q) && len(q.Held) > 0 })
}

// fill restores the messages of the wanted queues.
func (r *restoration) fill(ctx context.Context, wanted func(*Queue) bool) error {
	o := &r.opts
	return r.backup.Queues(func(q *Queue) error {
		if o.VHost != "" && q.VHost != o.VHost || !wanted(q) {
			return nil
		}
		if err := r.pause(ctx, q); err != nil {
			return fmt.Errorf("queue '%s' in vhost '%s': %w", q.Name, q.VHost, err)
		}
		if r.merged != nil && !r.merged.declares(q.VHost, q.Name) {
			q.UndoGuard = 0 // the cluster may have ended it
		}
		if q.Messages > 0 || q.Stream != nil || len(q.Keys) > 0 || q.UndoGuard > 0 {
			before := r.progress
			err := r.fillQueue(ctx, q)
			if status.Code(err) == codes.NotFound { // expired or deleted
				r.progress = before
				r.progress.Total -= countQueue(q.Name)
				r.report.Failf("%v is gone again, and its %d messages with it; they are still in the backup",
					check.Queue(r.request(q).GetVhost(), q.Name), q.Messages)
				return nil
			}
			if err != nil {
				return fmt.Errorf("queue '%s' in vhost '%s': %w", q.Name, q.VHost, err)
			}
		}
		r.progress.Queues += countQueue(q.Name)
		r.tell()
		return nil
	})
}

// fillQueue restores the messages and the keys of q. Each attempt starts a frozen queue anew, so it
// tries again if that queue changes its leader meanwhile.
func (r *restoration) fillQueue(ctx context.Context, q *Queue) error {
	before := r.progress
	attempt := func() (int64, error) {
		r.progress = before
		err := r.queue(ctx, q)
		if err == nil && len(q.Keys) > 0 {
			err = r.keys(ctx, q)
		}
		return r.progress.Bytes - before.Bytes, err
	}
	if r.frozen {
		return retry(ctx, moveTime, r.opts.Warn, attempt)
	}
	_, err := attempt()
	return err
}

// pause pauses q if it was saved so. A cluster in use has the later state of its own queues.
func (r *restoration) pause(ctx context.Context, q *Queue) error {
	if !q.Paused || r.merged != nil && !r.merged.declares(q.VHost, q.Name) {
		return nil
	}
	vhost := r.request(q).GetVhost()
	_, err := adminv1.NewQueueServiceClient(r.conn).PauseQueue(ctx, &adminv1.PauseQueueRequest{Vhost: vhost, Name: q.Name})
	switch status.Code(err) {
	case codes.OK, codes.NotFound: // expired or deleted
		return nil
	case codes.Unimplemented, codes.FailedPrecondition:
		r.warn(fmt.Sprintf("queue '%s' in vhost '%s' is no longer paused: the cluster has nodes of an older release", q.Name, vhost))
		return nil
	}
	return err
}

func (r *restoration) tell() {
	if r.opts.Progress != nil {
		r.opts.Progress(r.progress)
	}
}

func (r *restoration) warn(w string) {
	if r.opts.Warn != nil {
		r.opts.Warn(w)
	}
}

// define restores the definitions and the streams.
func (r *restoration) define(ctx context.Context) error {
	data, err := r.backup.Definitions()
	if err != nil {
		return err
	}
	if err := r.backup.Queues(func(q *Queue) error {
		if r.opts.VHost == "" || q.VHost == r.opts.VHost {
			r.progress.Total += countQueue(q.Name)
		}
		return nil
	}); err != nil {
		return err
	}
	// A restored copy must not take messages from the brokers that the original was linked to.
	request := &adminv1.ImportDefinitionsRequest{File: definitionsFile, SpreadLeaders: true, HoldBackLinks: new(true)}
	if r.opts.VHost == "" {
		if err := r.begin(ctx); err != nil {
			return err
		}
		if data, r.people, err = withoutUsers(data); err != nil {
			return err
		}
		if data, err = r.guardShovels(data); err != nil {
			return err
		}
	} else {
		v := r.backup.Info.vhost()
		if r.backup.Info.VHost == "" {
			if v, data, err = ofVHost(data, r.opts.VHost); err != nil {
				return err
			}
		}
		if r.opts.As != r.opts.VHost {
			if data, err = withoutOwners(data); err != nil {
				return err
			}
		}
		v.Name, request.Vhost = r.opts.As, r.opts.As
		if err := r.begin(ctx); err != nil {
			return err
		}
		if err := r.createVHost(ctx, v); err != nil {
			return err
		}
	}
	r.imported = data
	if r.finished {
		return nil
	}
	r.compareVersions(ctx)
	if err := r.behave(ctx); err != nil {
		return err
	}
	if err := r.streams(ctx, request.Vhost, data); err != nil {
		return err
	}
	request.Definitions = data
	if err := r.load(ctx, request); err != nil {
		return err
	}
	return r.restoreFormer(ctx, func(*adminv1.SavedFormerArguments) bool { return true })
}

// createVHost accepts the vhost of an earlier run.
func (r *restoration) createVHost(ctx context.Context, v *adminv1.VHost) error {
	if r.finished {
		return nil
	}
	_, err := adminv1.NewVHostServiceClient(r.conn).PutVHost(ctx, &adminv1.PutVHostRequest{Vhost: v, Mode: adminv1.PutMode_PUT_MODE_CREATE})
	if r.repeated && status.Code(err) == codes.AlreadyExists {
		return nil
	}
	return err
}

func (r *restoration) load(ctx context.Context, request *adminv1.ImportDefinitionsRequest) error {
	answer, err := adminv1.NewDefinitionServiceClient(r.conn).ImportDefinitions(ctx, request)
	if err != nil {
		return err
	}
	for _, w := range answer.GetPlan().GetWarnings() {
		r.warn(w)
	}
	for _, s := range answer.GetPlan().GetSteps() {
		if s.GetAction() == adminv1.DefinitionAction_DEFINITION_ACTION_CONFLICT {
			r.conflicts = true
			r.warn(fmt.Sprintf("%s '%s' in vhost '%s' was there already, is another one, and stays as it is: %s", s.GetKind(), s.GetName(), s.GetVhost(), s.GetText()))
		}
	}
	return nil
}

func (r *restoration) checkEmpty(ctx context.Context) error {
	list, err := adminv1.NewQueueServiceClient(r.conn).ListQueues(ctx, &adminv1.ListQueuesRequest{PageSize: 1})
	if err != nil {
		return err
	}
	if n := list.GetTotalSize(); n > 0 {
		return fmt.Errorf("%w: it has %d queues; restore into a new one, or one virtual host under a new name", ErrNotEmpty, n)
	}
	return nil
}

// restorePart is the size in bytes at which buffered blocks are sent.
const restorePart = 256 << 10

func (r *restoration) queue(ctx context.Context, q *Queue) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := r.open(ctx, q)
	if err != nil {
		return err
	}
	s := &sending{stream: stream}
	if q.Stream != nil {
		err = r.sendStream(q, s)
	} else {
		err = r.sendMessages(q, s)
	}
	if err == nil {
		s.endBlock()
		err = s.flush()
	}
	if err != nil && !errors.Is(err, io.EOF) { // after io.EOF, CloseAndRecv returns the cause
		return err
	}
	answer, err := stream.CloseAndRecv()
	if err != nil {
		return err
	}
	if answer.GetMessages() != q.Messages {
		return fmt.Errorf("it has taken %d messages of %d", answer.GetMessages(), q.Messages)
	}
	r.progress.Earlier += answer.GetSkipped()
	if answer.GetOverLimit() {
		r.warn(fmt.Sprintf("queue '%s' in vhost '%s' holds more than its limit; "+
			"it drops the oldest if it restarts or moves before they are consumed", q.Name, q.VHost))
	}
	return nil
}

// sendMessages sends the messages of a queue, in new blocks for each delivery history.
func (r *restoration) sendMessages(q *Queue, s *sending) error {
	return r.backup.messages(q, func(run Run, record []byte) error {
		run.First, run.Last = 0, 0
		if run != s.past || len(s.records)+len(record) > block.TargetLen {
			s.endBlock()
		}
		if run != s.past {
			if err := s.flush(); err != nil {
				return err
			}
			s.past = run
			s.turned = true
		}
		s.records = append(s.records, record...)
		s.count++
		return r.added(s, 1, len(record))
	})
}

// added counts messages that were added to s, and sends its blocks once they fill a part.
func (r *restoration) added(s *sending, messages uint64, bytes int) error {
	r.progress.Messages += messages
	r.progress.Bytes += int64(bytes)
	if len(s.blocks) < restorePart {
		return nil
	}
	if err := r.pace(len(s.blocks)); err != nil {
		return err
	}
	r.tell()
	return s.flush()
}

// request returns the first part of a restore of q.
func (r *restoration) request(q *Queue) *adminv1.RestoreQueueRequest {
	vhost := q.VHost
	if r.opts.VHost != "" {
		vhost = r.opts.As
	}
	first := &adminv1.RestoreQueueRequest{Vhost: vhost, Name: cmp.Or(r.queueAs, q.Name), Moment: timestamppb.New(q.Moment), Begun: r.frozen}
	if s := r.merged; s != nil {
		first.QueueId = s.Target(q.VHost, q.Name)
		if !s.Now.IsZero() && q.Moment.After(s.Now) {
			first.Moment = timestamppb.New(s.Now)
		}
	}
	return first
}

// awaitLeader sends empty restores to q until one succeeds.
func (r *restoration) awaitLeader(ctx context.Context, q *Queue) error {
	return retry(ctx, moveTime, r.opts.Warn, func() (int64, error) {
		empty, err := adminv1.NewBackupServiceClient(r.conn).RestoreQueue(ctx)
		if err != nil {
			return 0, err
		}
		if err := empty.Send(r.request(q)); err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		_, err = empty.CloseAndRecv()
		return 0, err
	})
}

// open opens a stream to a queue. A queue that is not frozen gets only one attempt, so open first waits for its leader.
func (r *restoration) open(ctx context.Context, q *Queue) (grpc.ClientStreamingClient[adminv1.RestoreQueueRequest, adminv1.RestoreQueueResponse], error) {
	if !r.frozen {
		if err := r.awaitLeader(ctx, q); err != nil {
			return nil, err
		}
	}
	first := r.request(q)
	stream, err := adminv1.NewBackupServiceClient(r.conn).RestoreQueue(ctx)
	if err != nil {
		return nil, err
	}
	first.Stream, first.KeysFollow = q.Stream, q.Keys != nil
	first.UndoGuardSeconds = q.UndoGuard
	if r.queueAs != "" {
		first.Source = r.source
	}
	if err := stream.Send(first); err != nil && !errors.Is(err, io.EOF) { // after io.EOF, CloseAndRecv returns the cause
		return nil, err
	}
	return stream, nil
}

// sending buffers the messages for one queue.
type sending struct {
	stream  grpc.ClientStreamingClient[adminv1.RestoreQueueRequest, adminv1.RestoreQueueResponse]
	past    Run // of what is in records and blocks
	turned  bool
	records []byte
	count   uint32
	blocks  []byte
}

func (s *sending) endBlock() {
	if s.count > 0 {
		s.blocks = block.AppendExported(s.blocks, block.Header{Count: s.count}, s.records)
		s.records, s.count = s.records[:0], 0
	}
}

// flush sends the blocks in chunks that any node accepts.
func (s *sending) flush() error {
	for blocks := range slices.Chunk(s.blocks, 4*restorePart) {
		part := &adminv1.RestoreQueueRequest{Blocks: blocks}
		if s.turned {
			part.Past = &adminv1.RestoredPast{Redelivered: s.past.Redelivered, Failures: s.past.Failures, Returns: s.past.Returns,
				RetryDelayMs: s.past.RetryDelay, DeathReason: uint32(s.past.Reason), DeathOrder: s.past.Order, Correction: s.past.Correction}
			s.turned = false
		}
		if err := s.stream.Send(part); err != nil {
			return err
		}
	}
	s.blocks = nil // Send takes ownership
	return nil
}
