package admin

import (
	"cmp"
	"context"
	"time"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Even a new cluster has the queues of its definitions file and of its shovels. A full restore freezes
// and fills them in place. The users of that file can log in already, and their messages would be
// unroutable if the queues were deleted first.

const (
	// uncheckedSource stands for the backup until the frozen queues are known to be empty. So the next
	// attempt after a crash does not count as a repetition, which would replace their messages.
	uncheckedSource = "a backup that has yet to be read"
	// shovelsStop is how long a full restore waits for the shovels, which stop when it begins.
	shovelsStop = 10 * time.Second
)

// freezeConfigured begins a full restore in a cluster with queues, if that is new.
func (svc *backupService) freezeConfigured(ctx context.Context, source string) error {
	err := svc.freezeUnused(ctx)
	if err == nil {
		return svc.broker.Admin().FreezeAll(actor(ctx), source)
	}
	var full cluster.UnfinishedRestore
	if cluster.UnfinishedRestores(svc.broker.State())[full.Parameter()].Source != uncheckedSource {
		return err
	}
	errThaw := svc.broker.Admin().Thaw(context.WithoutCancel(actor(ctx)), full)
	return cmp.Or(errThaw, err)
}

func (svc *backupService) freezeUnused(ctx context.Context) error {
	for deadline := time.Now().Add(shovelsStop); ; {
		consumed, err := svc.checkNew(ctx)
		if err != nil {
			return err
		}
		if consumed == "" {
			break
		}
		// This stops the shovels, and leaves the existing queues running.
		if err := svc.broker.Admin().Freeze(actor(ctx), cluster.UnfinishedRestore{Source: uncheckedSource}); err != nil {
			return err
		}
		if time.Now().After(deadline) || !tasks.Sleep(ctx, shovelsStop/40) {
			return notHere("%s has consumers; if this cluster is new, keep its clients away until the restore has finished", consumed)
		}
	}
	if err := svc.broker.Admin().FreezeAll(actor(ctx), uncheckedSource); err != nil {
		return err
	}
	if _, err := svc.checkNew(ctx); err != nil { // clients have gone on until now
		return err
	}
	return svc.pair.CheckEmpty(ctx)
}

// checkNew refuses a cluster with messages or queues of its own. It returns a queue with consumers, or "".
func (svc *backupService) checkNew(ctx context.Context) (consumed string, _ error) {
	use, err := svc.pair.QueuesInUse(ctx)
	if use.Content != "" {
		return "", notHere("it has %d queues; restore into a new one, or one virtual host under a new name. A new one would not have %s",
			svc.broker.State().NumQueues(), use.Content)
	}
	return use.Consumed, err
}

// dropConfiguredPolicies deletes the policies of the definitions file if the saved cluster had imported
// that file too. The backup has those that operators have left, and any other could discard its messages.
func (svc *backupService) dropConfiguredPolicies(ctx context.Context, savedDigest string) error {
	s := svc.broker.State()
	if savedDigest == "" || savedDigest != definitions.LastLoaded(s) {
		return nil
	}
	declared := svc.pair.Configuration.Declared(ctx, s)
	for p := range s.Policies() {
		if !declared(p) {
			continue
		}
		if err := svc.broker.Admin().DeletePolicy(actor(ctx), p.VHost, p.Name, p.Operator); err != nil {
			return err
		}
	}
	return nil
}

// dropOutdatedQueues deletes the configured queues that the backup in r has with another type or other
// arguments.
func (svc *definitionService) dropOutdatedQueues(ctx context.Context, r *adminv1.ImportDefinitionsRequest) error {
	s := svc.broker.State()
	restore := cluster.UnfinishedRestores(s)[cluster.UnfinishedRestore{}.Parameter()]
	if restore.Configured == 0 || restore.Source == uncheckedSource {
		return nil
	}
	d, err := svc.read(ctx, r, r.GetSkipInvalid())
	if err != nil {
		return err
	}
	p, _, err := svc.plan(ctx, s, d.Under(definitions.Terms{AddOnly: true}), r.GetSkipInvalid())
	if err != nil {
		return err
	}
	for _, step := range p {
		if step.Action != definitions.Conflict || step.Kind != definitions.Queues {
			continue
		}
		if q := s.Queue(step.VHost, step.Name); q != nil && q.ID <= restore.Configured {
			if _, err := svc.broker.Admin().DeleteQueue(actor(ctx), q.VHost, q.Name, false, true); err != nil {
				return err
			}
		}
	}
	return nil
}
