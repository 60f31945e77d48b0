package admin

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/admin/backup/history"
	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// nameable reports whether JSON can hold the name of q.
func nameable(q *meta.Queue) bool { return utf8.ValidString(q.Name) && utf8.ValidString(q.VHost) }

// leftOutOfBackup announces the queues that a backup of a vhost, or of all for "", does not hold. Their
// messages stay in the cluster, so they are no loss.
func leftOutOfBackup(s *meta.State, vhost string) *adminv1.Check {
	var report check.Report
	exclusive := map[string]int{}
	for q := range s.Queues() {
		switch {
		case q.Hidden() || (vhost != "" && q.VHost != vhost):
		case q.Exclusive:
			exclusive[q.VHost]++
		case !q.Lasts(meta.ThroughBackup):
			report.LeaveOut(check.Queue(q.VHost, q.Name), 0, "nobody may declare a name that the broker has given")
		case !nameable(q):
			report.LeaveOut(check.Queue(q.VHost, q.Name), 0, "its name is not UTF-8")
		}
	}
	for name, n := range exclusive {
		report.LeaveOut(check.Object{Kind: "the exclusive queues of vhost", Name: name}, 0, fmt.Sprintf("these %d end with their connections", n))
	}
	return report.Proto()
}

// checkedQueues bounds the queues that one call of CheckRestore asks at a time.
const checkedQueues = 64

func (svc *backupService) CheckRestore(ctx context.Context, r *adminv1.CheckRestoreRequest) (*adminv1.CheckRestoreResponse, error) {
	if err := svc.broker.Cluster().CatchUp(ctx); err != nil {
		return nil, toStatus(err)
	}
	var report check.Report
	svc.checkDefinitions(ctx, &report, r.GetVhost(), r.GetDefinitions(), r.GetQueues()...)
	var refill atomic.Bool
	var asking errgroup.Group
	asking.SetLimit(checkedQueues)
	for _, promised := range r.GetQueues() {
		asking.Go(func() error {
			found, frozen := svc.checkQueue(ctx, promised)
			report.Add(found)
			if frozen && found.GetFailureCount() > 0 {
				refill.Store(true)
			}
			return ctx.Err()
		})
	}
	if err := asking.Wait(); err != nil {
		return nil, toStatus(err)
	}
	s := svc.broker.State()
	_, unfinished := cluster.UnfinishedRestores(s)[cluster.UnfinishedRestore{VHost: r.GetVhost()}.Parameter()]
	finished := !unfinished && history.RestoreInto(s, r.GetVhost(), "", r.GetSource()).Finished
	return &adminv1.CheckRestoreResponse{Check: report.Proto(), Refill: refill.Load(), Finished: finished}, nil
}

// checkDefinitions compares the cluster with the definitions of a backup, if there are any. It leaves
// it to checkQueue to miss one of the checked queues.
func (svc *backupService) checkDefinitions(ctx context.Context, report *check.Report, vhost string, file []byte, checked ...*adminv1.RestoredQueue) {
	if len(file) == 0 {
		return
	}
	d, err := svc.definitions.read(cluster.Restore(ctx), &adminv1.ImportDefinitionsRequest{Vhost: vhost, Definitions: file}, false)
	var plan definitions.Plan
	if err == nil {
		plan, err = definitions.Diff(svc.broker.State(), d.Under(definitions.Terms{AddOnly: true}))
	}
	if err != nil {
		report.Unchecked("the definitions", err)
	}
	report.Definitions(slices.DeleteFunc(plan, func(s definitions.Step) bool {
		return s.Action == definitions.Create && s.Kind == definitions.Queues &&
			slices.ContainsFunc(checked, func(q *adminv1.RestoredQueue) bool { return q.GetVhost() == s.VHost && q.GetName() == s.Name })
	}))
}

// checkQueue compares a queue with what was restored into it.
func (svc *backupService) checkQueue(ctx context.Context, promised *adminv1.RestoredQueue) (_ *adminv1.Check, frozen bool) {
	var report check.Report
	s, o := svc.broker.State(), check.Queue(promised.GetVhost(), promised.GetName())
	q := s.AnyQueue(o.VHost, o.Name)
	if q == nil {
		report.Failf("%v is missing, with its %d messages", o, promised.GetMessages())
		return report.Proto(), false
	}
	if promised.GetAlone() {
		report.DeadLetters(s, o, svc.broker.SettingsOf(q))
	}
	var err error
	frozen = svc.broker.Frozen(q)
	switch {
	case promised.GetStream() != nil:
		err = svc.checkStream(ctx, &report, o, promised.GetStream(), frozen)
	case frozen:
		var has queue.Status
		if has, err = svc.broker.Leaders().Handle(q).Status(); err == nil {
			report.Equal(o, "the number of messages", promised.GetMessages(), uint64(has.Held()))
		}
	case q.Type != meta.TypeStore && s.Knows(meta.FeatureBooks): // stores show no books
		err = svc.checkBooks(ctx, &report, o, promised.GetMessages())
	}
	if err != nil {
		report.Unchecked(o, err)
	}
	return report.Proto(), frozen
}

// mishaps are the ways out of a queue that neither its consumers nor its settings explain.
var mishaps = []queue.Exit{queue.ExitPurged, queue.ExitRemoved, queue.ExitDamaged, queue.ExitRestart}

// checkBooks is checkQueue for a queue that runs. Its messages may have left since, but not by a mishap.
func (svc *backupService) checkBooks(ctx context.Context, report *check.Report, o check.Object, promised uint64) error {
	books, err := svc.loss.GetBooks(ctx, &adminv1.GetBooksRequest{Vhost: o.VHost, Name: o.Name})
	if err != nil {
		return err
	}
	explained := books.GetEntered()
	for _, how := range mishaps {
		explained -= min(books.GetLeft()[how.String()], explained)
	}
	report.AtLeast(o, "the number of messages that it holds, or that have left by consumers and limits,", promised, explained)
	return nil
}

// checkStream is checkQueue for a stream. Unless that is frozen, clients may have moved its offsets.
func (svc *backupService) checkStream(ctx context.Context, report *check.Report, o check.Object, saved *adminv1.SavedStream, frozen bool) error {
	s, err := openStream(ctx, svc.broker, o.VHost, o.Name, auth.Read)
	if err != nil {
		return err
	}
	now, err := s.call(stream.Request{Op: stream.OpList})
	if err != nil {
		return err
	}
	o.Kind = "stream"
	if frozen {
		report.Equal(o, "the next offset", saved.GetNextOffset(), now.Offset)
	} else {
		report.AtLeast(o, "the next offset", saved.GetNextOffset(), now.Offset)
	}
	for _, want := range restoreNames(saved.GetOffsets()) {
		i := slices.IndexFunc(now.Offsets, func(n stream.Named) bool { return n.Name == want.Name })
		if i < 0 {
			report.Failf("%v lacks the stored offset of '%s'", o, want.Name)
		} else if frozen {
			report.Equal(o, fmt.Sprintf("the stored offset of '%s'", want.Name), want.Value, now.Offsets[i].Value)
		}
	}
	return nil
}
