package definitions

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/contain"
)

// stage adds the steps of a plan to the draft, and begins the report. The plan has them in the order of
// their dependencies. The draft decides on the order in which they take effect.
func (a *application) stage(ctx context.Context, plan Plan) error {
	a.report = &Report{Plan: slices.Clone(plan), DryRun: a.o.DryRun, Warnings: plan.TypeWarnings(a.b)}
	plan = a.report.Plan // a step may turn out to be a conflict
	if !a.o.Compare {
		if err := a.check(plan); err != nil {
			return err
		}
	}
	users, err := a.newUsers(ctx, plan)
	if err != nil {
		return err
	}
	var wrong problems
	for i := range plan {
		step := &plan[i]
		if !a.wanted(step.Action) {
			continue
		}
		switch mark := a.draft.Len(); step.Action {
		case Create, Update:
			err = a.excuse(step, a.put(ctx, step, users))
		case Delete:
			err = a.delete(ctx, step.item)
			if err == nil && a.o.Terms.Owner != "" && !a.o.Compare {
				a.checkCascade(step, a.draft.ChangesSince(mark), &wrong)
			}
		}
		if err != nil {
			return step.failed(err)
		}
		if err := context.Cause(ctx); err != nil {
			return err
		}
		a.report.count(step)
	}
	if a.onlyIdle() && !a.o.Compare {
		a.checkFallbacks(plan, &wrong)
	}
	if err := a.checkLinkRoutes(ctx); err != nil {
		return err
	}
	a.report.Fingerprint = a.fingerprint()
	a.report.Stepwise, a.report.EndsDowngrade = a.draft.Stepwise(a.commitOptions()), a.draft.EndsDowngrade()
	return wrong.err()
}

func (r *Report) count(step *Step) {
	*r.Counts.of(step.Action)++
	if step.Action == Conflict {
		r.Conflicts = append(r.Conflicts, *step)
	}
}

// StepError says which step of a plan is refused.
type StepError struct {
	Step string // with its place in the file
	Err  error
}

func (e *StepError) Error() string { return e.Step + ": " + e.Err.Error() }

// Unwrap returns Err.
func (e *StepError) Unwrap() error { return e.Err }

func (s *Step) failed(err error) error {
	if p := s.Position().String(); p != "" {
		return &StepError{p + ": " + s.String(), err}
	}
	return &StepError{s.String(), err}
}

// excuse turns a creation into a conflict if a client has declared the object differently since the
// plan was made, or if refused objects are skipped. It returns any other error.
func (a *application) excuse(step *Step, err error) error {
	refusal, ok := errors.AsType[*wire.Error](err)
	if !ok || step.Action != Create {
		return err
	}
	exists := a.draft.State().Namesake(entityOf(step.item)) != nil
	switch refusal.Code {
	case wire.PreconditionFailed, wire.ResourceLocked:
		if !exists && !a.o.SkipRefused {
			return err
		}
	case wire.NotFound: // an end of the binding was skipped
		if !a.o.SkipRefused {
			return err
		}
	default:
		return err
	}
	step.Action, step.Changes = Conflict, []FieldChange{{Field: refusal.Text}}
	return nil
}

// findLateConflicts reports the new queues and exchanges that a client has declared differently just
// before the commit.
func (a *application) findLateConflicts(ctx context.Context) {
	now := &application{b: a.b, o: a.o, draft: a.b.NewDraft(a.b.State(), nil)}
	for i := range a.report.Plan {
		step := &a.report.Plan[i]
		if step.Action != Create || (step.Kind != Queues && step.Kind != Exchanges) || now.draft.State().Namesake(entityOf(step.item)) == nil {
			continue
		}
		if now.excuse(step, now.put(ctx, step, nil)) == nil && step.Action == Conflict {
			a.report.Counts.Create--
			a.report.count(step)
		}
	}
}

// fingerprint identifies the steps that are not Unchanged, and what they replace or delete.
func (a *application) fingerprint() string {
	h := sha256.New()
	fmt.Fprintln(h, a.draft.Effect())
	for i := range a.report.Plan {
		step := &a.report.Plan[i]
		if step.Action == Unchanged || !a.wanted(step.Action) {
			continue
		}
		fields := slices.DeleteFunc(step.item.fields(), func(f Field) bool { return f.Name == secretField })
		fmt.Fprintf(h, "%s %s %q %q %q %q\n", step.Action, step.Kind, step.item.id(), step.owner, fields, step.Changes)
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// newUsers checks the users that get a secret. It hashes their passwords side by side, and none for a
// dry run.
func (a *application) newUsers(ctx context.Context, plan Plan) (map[*user]*meta.User, error) {
	users := map[*user]*meta.User{}
	var hashing errgroup.Group
	hashing.SetLimit(runtime.GOMAXPROCS(0))
	for i := range plan {
		step := &plan[i]
		u, ok := step.item.(*user)
		if !ok || !step.sets(secretField) || ctx.Err() != nil {
			continue
		}
		stored, secret := new(meta.User), u.secret()
		if a.o.DryRun && secret.Password != "" {
			secret = cluster.Secret{}
		}
		users[u] = stored
		hashing.Go(func() error {
			return contain.Call(contain.Admin, func() (err error) {
				if *stored, err = a.b.Admin().NewUser(ctx, u.Name, secret, u.Tags); err != nil {
					return step.failed(err)
				}
				return nil
			})
		})
	}
	return users, errors.Join(hashing.Wait(), context.Cause(ctx))
}

// sets reports whether the step gives a field a value.
func (s *Step) sets(field string) bool {
	return s.Action == Create ||
		(s.Action == Update && slices.ContainsFunc(s.Changes, func(c FieldChange) bool { return c.Field == field }))
}

// put stages a creation or an update. users are from newUsers.
func (a *application) put(ctx context.Context, step *Step, users map[*user]*meta.User) error {
	if !step.onlyOwner() {
		if err := a.define(ctx, step, users); err != nil {
			return err
		}
	}
	if step.owner == "" {
		return nil
	}
	object := entityOf(step.item)
	if step.have != nil {
		object = entityOf(step.have) // the numbers in a binding's arguments may have other widths
	}
	// A file's empty limits are stored as none.
	if stored := a.draft.State().Namesake(object); stored != nil && meta.ManagedBy(stored) != step.owner {
		return a.draft.SetOwner(ctx, stored, step.owner)
	}
	return nil
}

// define stages the object of a step. A new one has its owner from the start.
func (a *application) define(ctx context.Context, step *Step, users map[*user]*meta.User) (err error) {
	switch i := step.item.(type) {
	case *vhost:
		v := i.VHost
		v.ManagedBy = step.owner
		_, err = a.draft.PutVHost(ctx, v)
	case *user:
		err = a.putUser(ctx, step, i, users[i])
	case *permission:
		p := i.Permission
		p.ManagedBy = step.owner
		_, err = a.draft.SetPermission(ctx, p)
	case *topicPermission:
		p := i.TopicPermission
		p.ManagedBy = step.owner
		_, err = a.draft.SetTopicPermission(ctx, p)
	case *parameter:
		err = a.putParameter(ctx, step, i)
	case *policy:
		p := i.Policy
		p.ManagedBy = step.owner
		_, err = a.draft.PutPolicy(ctx, p)
	case *exchange:
		if step.Action == Update {
			return a.draft.AlterExchange(ctx, i.VHost, i.Name, table(i.Arguments))
		}
		spec := *i.spec()
		spec.ManagedBy = step.owner
		err = a.draft.DeclareExchange(ctx, i.VHost, spec)
	case *queue:
		if step.Action == Update {
			return a.draft.AlterQueue(ctx, i.VHost, i.Name, i.typedArguments())
		}
		err = a.draft.DeclareQueue(ctx, i.VHost, a.specOf(ctx, i, step.owner))
	case *binding:
		b := i.Binding
		b.ManagedBy = step.owner
		err = a.draft.Bind(ctx, b)
	}
	return err
}

func (a *application) specOf(ctx context.Context, q *queue, owner string) cluster.QueueSpec {
	spec := *q.spec()
	spec.ManagedBy, spec.Tolerant = owner, true
	spec.Unchecked = cluster.Restores(ctx) || a.b.Admin().ToolsLikeRabbitMQ()
	if a.o.Spread {
		spec.Turn = 1 + int(q.index)
	}
	return spec
}

// putUser writes only what changes, because rewriting a hash invalidates cached logins. hashed is nil
// if the secret stays.
func (a *application) putUser(ctx context.Context, step *Step, u *user, hashed *meta.User) error {
	if hashed != nil {
		hashed.ManagedBy = step.owner
		if _, err := a.draft.StoreUser(ctx, *hashed); err != nil {
			return err
		}
	} else if step.sets("tags") {
		if err := a.draft.SetUserTags(ctx, u.Name, u.Tags); err != nil {
			return err
		}
	}
	if step.sets(limitsField) && (step.Action != Create || len(u.limits) > 0) {
		return a.draft.SetUserLimits(ctx, u.Name, u.limits)
	}
	return nil
}

// delete stages a deletion. It ignores an item that an earlier one has taken along.
func (a *application) delete(ctx context.Context, i item) (err error) {
	if a.draft.State().Namesake(entityOf(i)) == nil {
		return nil
	}
	switch i := i.(type) {
	case *vhost:
		err = a.draft.DeleteVHost(ctx, i.Name)
		if a.o.Compare && errors.Is(err, meta.ErrVHostProtected) {
			return nil
		}
	case *user:
		err = a.draft.DeleteUser(ctx, i.Name)
	case *permission:
		err = a.draft.ClearPermission(ctx, i.User, i.VHost)
	case *topicPermission:
		err = a.draft.ClearTopicPermission(ctx, i.User, i.VHost, i.Exchange)
	case *parameter:
		err = a.draft.DeleteParameter(ctx, i.VHost, i.Component, i.Name)
	case *policy:
		err = a.draft.DeletePolicy(ctx, i.VHost, i.Name, i.Operator)
	case *exchange:
		err = a.draft.DeleteExchange(ctx, i.VHost, i.Name)
	case *queue:
		err = a.draft.DeleteQueue(ctx, i.VHost, i.Name)
	case *binding:
		err = a.draft.Unbind(ctx, i.Binding)
	}
	return err
}
