package definitions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/contain"
)

// ApplyOptions configure Apply.
type ApplyOptions struct {
	// Prune enables deletions. Queues are deleted with their messages.
	Prune bool
	// DryRun checks everything and changes nothing.
	DryRun bool
	// Spread assigns new queues to all nodes in turn.
	Spread bool
	// KeepInvalidLinks stores invalid shovels and upstreams disabled, with a warning.
	KeepInvalidLinks bool
	// Actor is the user who makes the changes, and is never deleted.
	Actor string
	// Progress, if not nil, is called after each step. Calls are serialized.
	Progress func(done, total int)
}

// Report is the result of Apply.
type Report struct {
	// Counts counts the completed or, with DryRun, planned steps. Deletions need Prune.
	Counts Counts `json:"counts"`
	// Conflicts are queues and exchanges that differ from the file and were left unchanged.
	Conflicts []Step `json:"conflicts,omitempty"`
	// Warnings describe effects that may be unexpected.
	Warnings []*Problem    `json:"-"`
	DryRun   bool          `json:"dry_run,omitempty"`
	Took     time.Duration `json:"-"`
}

// inFlight bounds concurrent changes. They share Raft entries, so about this many share a sync.
const inFlight = 512

// phases groups independent kinds. Each phase depends on the earlier ones.
var phases = [][]Kind{
	{VHosts},
	{Users},
	{Permissions, TopicPermissions},
	{Parameters, GlobalParameters, Policies},
	{Exchanges, Queues},
	{Bindings},
	{lowerLimits},
	{links},
}

// lowerLimits is the phase of limits that would refuse the file's queues; see lowersLimit.
const lowerLimits Kind = "lower limits"

func (a *application) phaseOf(step *Step) Kind {
	switch p, ok := step.item.(*parameter); {
	case ok && a.b.Authors().Authored(p.Component):
		return links
	case ok && step.Action != Delete && lowersLimit(a.before, &p.Parameter):
		return lowerLimits
	}
	return step.Kind
}

// Apply executes a plan in dependency order, then, with Prune, its deletions in reverse. It first
// refuses, with [Errors], to delete a referenced object, a protected vhost, the actor or the last
// administrator. After a later error the completed steps remain, and applying again does the rest.
// The report counts them, and is never nil.
func Apply(ctx context.Context, b *cluster.Broker, plan Plan, o ApplyOptions) (*Report, error) {
	start := time.Now()
	a := &application{b: b, o: o, report: &Report{DryRun: o.DryRun, Warnings: plan.TypeWarnings(b)}}
	if o.Actor != "" {
		ctx = membership.WithActor(ctx, o.Actor)
	}
	if err := a.check(plan); err != nil {
		return a.report, err
	}
	for i := range plan {
		if a.wanted(plan[i].Action) {
			a.total++
		}
	}
	var changes []cluster.SettingsChange
	if !o.DryRun {
		changes = plan.settingsChanges(b.State(), o.Prune)
	}
	err := b.Undo().Guards().Around(ctx, func(ctx context.Context) error { return a.run(ctx, plan) }, changes...)
	a.report.Took = time.Since(start)
	return a.report, err
}

// application is one run of Apply.
type application struct {
	b      *cluster.Broker
	o      ApplyOptions
	total  int
	before *meta.State

	mu     sync.Mutex // guards what follows
	done   int
	report *Report
}

func (a *application) wanted(action Action) bool { return action != Delete || a.o.Prune }

func (a *application) run(ctx context.Context, plan Plan) error {
	a.before = a.b.State()
	for _, kinds := range phases {
		if err := a.phase(ctx, plan, kinds, false); err != nil {
			return err
		}
	}
	if !a.o.Prune {
		return nil
	}
	for _, kinds := range slices.Backward(phases) {
		if err := a.phase(ctx, plan, kinds, true); err != nil {
			return err
		}
	}
	return nil
}

// phase executes the steps of the given kinds concurrently.
func (a *application) phase(ctx context.Context, plan Plan, kinds []Kind, deletions bool) error {
	group, running := errgroup.WithContext(ctx)
	// Workers take one step after the other, because a goroutine for each would grow a new stack.
	steps, workers := make(chan *Step), 0
	dismiss := sync.OnceFunc(func() { close(steps) })
	defer dismiss()
	work := func() error {
		for step := range steps {
			if err := a.step(running, step); err != nil {
				return err
			}
		}
		return nil
	}
	for i := range plan {
		step := &plan[i]
		if !slices.Contains(kinds, a.phaseOf(step)) || (step.Action == Delete) != deletions {
			continue
		}
		if a.o.DryRun || step.Action == Unchanged || step.Action == Conflict {
			a.finish(step, step.Action)
			continue
		}
		if running.Err() != nil {
			break
		}
		if workers++; workers <= inFlight {
			group.Go(func() error { return contain.Call(contain.Admin, work) })
		}
		select {
		case steps <- step:
		case <-running.Done():
		}
	}
	dismiss()
	if err := group.Wait(); err != nil {
		c := a.report.Counts
		return fmt.Errorf("%w (%d created, %d updated, %d deleted before that; what was done stays, and applying again does the rest)",
			err, c.Create, c.Update, c.Delete)
	}
	return context.Cause(ctx)
}

func (a *application) finish(step *Step, as Action) {
	a.mu.Lock()
	defer a.mu.Unlock()
	*a.report.Counts.of(as)++
	if as == Conflict {
		a.report.Conflicts = append(a.report.Conflicts, *step)
	}
	a.done++
	if a.o.Progress != nil {
		a.o.Progress(a.done, a.total)
	}
}

func (a *application) step(ctx context.Context, step *Step) error {
	var err error
	if step.Action == Delete {
		err = a.delete(ctx, step.item)
	} else {
		err = a.put(ctx, step)
	}
	var amqp *wire.Error
	if step.Action == Create && errors.As(err, &amqp) && (amqp.Code == wire.PreconditionFailed || amqp.Code == wire.ResourceLocked) {
		// A client has meanwhile declared it differently.
		found := *step
		found.Changes = []FieldChange{{Field: amqp.Text}}
		a.finish(&found, Conflict)
		return nil
	}
	if err != nil {
		where := ""
		if p := step.Position().String(); p != "" {
			where = p + ": "
		}
		return fmt.Errorf("%s%s: %w", where, step, err)
	}
	a.finish(step, step.Action)
	return nil
}

func (a *application) put(ctx context.Context, step *Step) (err error) {
	switch i := step.item.(type) {
	case *vhost:
		_, err = a.b.Admin().PutVHost(ctx, i.VHost)
	case *user:
		err = a.putUser(ctx, step, i)
	case *permission:
		_, err = a.b.Admin().SetPermission(ctx, i.Permission)
	case *topicPermission:
		_, err = a.b.Admin().SetTopicPermission(ctx, i.TopicPermission)
	case *parameter:
		err = a.putParameter(ctx, i)
	case *policy:
		_, err = a.b.Admin().PutPolicy(ctx, i.Policy)
	case *exchange:
		_, err = a.b.Admin().DeclareExchange(ctx, i.VHost, *i.spec())
	case *queue:
		spec := *i.spec()
		spec.Tolerant = true
		spec.Unchecked = cluster.Restores(ctx) || a.b.Admin().ToolsLikeRabbitMQ()
		if a.o.Spread {
			spec.Turn = 1 + int(i.index)
		}
		_, _, err = a.b.Admin().DeclareQueue(ctx, i.VHost, spec)
	case *binding:
		_, err = a.b.Admin().Bind(ctx, i.Binding)
	}
	return err
}

// putUser writes only what changes, because rewriting a hash invalidates cached logins.
func (a *application) putUser(ctx context.Context, step *Step, u *user) error {
	changes := func(field string) bool {
		return step.Action == Create || slices.ContainsFunc(step.Changes, func(c FieldChange) bool { return c.Field == field })
	}
	if changes(secretField) {
		if _, err := a.b.Admin().PutUser(ctx, u.Name, u.secret(), u.Tags); err != nil {
			return err
		}
	} else if changes("tags") {
		if err := a.b.Admin().SetUserTags(ctx, u.Name, u.Tags); err != nil {
			return err
		}
	}
	if changes(limitsField) && (step.Action != Create || len(u.limits) > 0) {
		return a.b.Admin().SetUserLimits(ctx, u.Name, u.limits)
	}
	return nil
}

// delete ignores an item that is already gone.
func (a *application) delete(ctx context.Context, i item) (err error) {
	switch i := i.(type) {
	case *vhost:
		err = a.b.Admin().DeleteVHost(ctx, i.Name)
	case *user:
		err = a.b.Admin().DeleteUser(ctx, i.Name)
	case *permission:
		err = a.b.Admin().ClearPermission(ctx, i.User, i.VHost)
	case *topicPermission:
		err = a.b.Admin().ClearTopicPermission(ctx, i.User, i.VHost, i.Exchange)
	case *parameter:
		err = a.b.Admin().DeleteParameter(ctx, i.VHost, i.Component, i.Name)
	case *policy:
		err = a.b.Admin().DeletePolicy(ctx, i.VHost, i.Name, i.Operator)
	case *exchange:
		err = a.b.Admin().DeleteExchange(ctx, i.VHost, i.Name, false)
	case *queue:
		_, err = a.b.Admin().DeleteQueue(ctx, i.VHost, i.Name, false, false)
	case *binding:
		_, err = a.b.Admin().Unbind(ctx, i.Binding)
	}
	for _, gone := range []error{meta.ErrNoVHost, meta.ErrNoUser, meta.ErrNoPolicy, meta.ErrNoParameter, meta.ErrNoExchange, meta.ErrNoQueue} {
		if errors.Is(err, gone) {
			return nil
		}
	}
	return err
}

const administrator = "administrator"

// check refuses plans that would leave the cluster without what it needs.
func (a *application) check(plan Plan) error {
	var wrong problems
	administrators := make(map[string]bool)
	for u := range a.b.State().Users() {
		if slices.Contains(u.Tags, administrator) {
			administrators[u.Name] = true
		}
	}
	had := len(administrators) > 0
	for i := range plan {
		step := &plan[i]
		if !a.wanted(step.Action) {
			continue
		}
		if u, ok := step.item.(*user); ok {
			if step.Action != Delete && slices.Contains(u.Tags, administrator) {
				administrators[u.Name] = true
			} else {
				delete(administrators, u.Name)
			}
		}
		if step.Action == Delete {
			a.checkDeletion(step, &wrong)
		}
	}
	if had && len(administrators) == 0 {
		none := &Problem{Field: string(Users), Text: "no user with the tag " + administrator + " would be left; add one to the file"}
		if a.o.Prune {
			wrong.add(none)
		} else {
			none.Text = "no user with the tag " + administrator + " is left; on the node itself brokerctl needs none"
			a.report.Warnings = append(a.report.Warnings, none)
		}
	}
	return wrong.err()
}

func (a *application) checkDeletion(step *Step, wrong *problems) {
	p := &Problem{Field: string(step.Kind), Value: quote(step.Name)}
	switch i := step.item.(type) {
	case *vhost:
		if v := a.b.State().VHost(i.Name); v != nil && v.Protected {
			p.Text = "the vhost is protected from deletion; add it to the file, or take the protection away first"
		}
	case *user:
		if i.Name == a.o.Actor {
			p.Text = "would delete the user who makes the change; add it to the file, or let somebody else apply it"
		}
	}
	if n := step.neededBy; n != nil {
		p.Position = n.where().position()
		p.Text = fmt.Sprintf("would be deleted, but %s needs it; add it to %s", n.path(), step.Kind)
	}
	if p.Text != "" {
		wrong.add(p)
	}
}
