package backup

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/check"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// queuesPerCheck bounds the queues of one call of CheckRestore.
const queuesPerCheck = 1000

// unknownMethod reports whether a node of an earlier release has refused a call. Some of them answer
// as if the caller lacked a right, which the calls before have shown it to have.
func unknownMethod(err error) bool {
	return status.Code(err) == codes.Unimplemented || status.Code(err) == codes.PermissionDenied
}

// compareFilled compares the cluster with the backup before its queues run, while their counts are
// exact. It fails, which leaves them frozen, if a repetition is likely to mend what it finds. Any other
// failure must not keep the cluster from serving, and is reported at the end.
func (r *restoration) compareFilled(ctx context.Context) error {
	refill, err := r.compare(ctx, r.imported, r.inScope)
	if err != nil {
		return err
	}
	if refill || (r.frozen && !r.repeated && !r.conflicts) {
		return check.Err(r.report.Proto())
	}
	return nil
}

// compareAgain is all that a finished restore does. It adds nothing that is missing now, because an
// operator may have deleted it.
func (r *restoration) compareAgain(ctx context.Context) error {
	r.warn("this restore has finished before, so it is only checked")
	_, err := r.compare(ctx, r.imported, func(q *Queue) bool {
		if r.inScope(q) {
			r.progress.Messages += q.Messages
		}
		return r.inScope(q)
	})
	if err == nil && r.people != nil {
		_, err = r.ask(ctx, &adminv1.CheckRestoreRequest{Definitions: r.people})
	}
	if err != nil {
		return err
	}
	r.progress.Queues = r.progress.Total
	return check.Err(r.report.Proto())
}

func (r *restoration) inScope(q *Queue) bool { return r.opts.VHost == "" || q.VHost == r.opts.VHost }

// compare adds to the report what the cluster lacks of some definitions, and of the wanted queues'
// messages. refill is as in adminv1.CheckRestoreResponse.
func (r *restoration) compare(ctx context.Context, definitions []byte, wanted func(*Queue) bool) (refill bool, _ error) {
	request := &adminv1.CheckRestoreRequest{Vhost: r.opts.As, Definitions: definitions}
	flush := func() error {
		answer, err := r.ask(ctx, request)
		request = new(adminv1.CheckRestoreRequest)
		refill = refill || answer.GetRefill()
		return err
	}
	err := r.backup.Queues(func(q *Queue) error {
		if wanted(q) && (q.Messages > 0 || q.Stream != nil) { // the definitions have the empty ones
			request.Queues = append(request.Queues, r.promise(q))
		}
		if len(request.Queues) < queuesPerCheck {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	return refill, err
}

func (r *restoration) promise(q *Queue) *adminv1.RestoredQueue {
	to := r.request(q)
	return &adminv1.RestoredQueue{Vhost: to.GetVhost(), Name: to.GetName(), Messages: q.Messages, Stream: q.Stream}
}

// ask adds the findings of one call to the report. A restore into an earlier release stays a success:
// that has confirmed each queue's messages, and can say no more.
func (r *restoration) ask(ctx context.Context, request *adminv1.CheckRestoreRequest) (*adminv1.CheckRestoreResponse, error) {
	answer, err := adminv1.NewBackupServiceClient(r.conn).CheckRestore(ctx, request)
	if unknownMethod(err) {
		if request.Definitions != nil {
			r.warn("the result is not compared with the backup, because the node runs an earlier release")
		}
		return nil, nil
	}
	r.report.Add(answer.GetCheck())
	return answer, err
}

// finishedBefore reports whether the cluster knows that this restore has finished.
func (r *restoration) finishedBefore(ctx context.Context) bool {
	request := &adminv1.CheckRestoreRequest{Vhost: r.opts.As, Source: r.source}
	answer, _ := adminv1.NewBackupServiceClient(r.conn).CheckRestore(ctx, request) // else the refusal stands
	return answer.GetFinished()
}

// holds reports whether the cluster is known to have got all of q.
func (r *restoration) holds(ctx context.Context, q *Queue) bool {
	request := &adminv1.CheckRestoreRequest{Queues: []*adminv1.RestoredQueue{r.promise(q)}}
	answer, err := adminv1.NewBackupServiceClient(r.conn).CheckRestore(ctx, request)
	return err == nil && check.Err(answer.GetCheck()) == nil
}
