package definitions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// ApplyOptions configure Execute.
type ApplyOptions struct {
	// Prune enables deletions. Queues are deleted with their messages.
	Prune bool
	// DryRun checks everything and changes nothing.
	DryRun bool
	// Compare is a DryRun that also reports the deletions that would be refused.
	Compare bool
	// Terms are those of the plan. With any, a conflict refuses the whole plan.
	Terms Terms
	// Force lets an owner's prune delete what is in use.
	Force bool
	// Fingerprint, if not empty, is that of the plan which the operator has confirmed.
	Fingerprint string

	// Spread assigns new queues to all nodes in turn.
	Spread bool
	// KeepInvalidLinks stores invalid shovels and upstreams disabled, with a warning.
	KeepInvalidLinks bool
	// SkipRefused reports new objects that a limit refuses as conflicts, and applies the rest.
	SkipRefused bool

	// Actor is the user who makes the changes, and is never deleted.
	Actor string
	// User, if not nil, needs the permissions for each exchange, queue and binding that changes.
	User *auth.Identity
	// Review, if not nil, sees the state that the plan leads to, before anything changes. Its error
	// refuses the plan. It is called again if the plan is made again.
	Review func(r *Report, before, after *meta.State) error
}

// Report is the result of Execute.
type Report struct {
	// Plan has the steps that were taken or, with DryRun, would be. Its deletions need Prune.
	Plan Plan
	// Counts counts those steps.
	Counts Counts
	// Conflicts are the steps that leave an object unlike the file.
	Conflicts []Step
	// Warnings describe effects that may be unexpected.
	Warnings []*Problem
	// Fingerprint identifies the steps, and what their objects were before.
	Fingerprint string
	// Stepwise says why the steps are not one change, or is empty.
	Stepwise string
	// EndsDowngrade says that an earlier release cannot read the metadata after the steps.
	EndsDowngrade bool
	DryRun        bool
	Took          time.Duration
}

// ErrPlanChanged means that the plan is not the one of ApplyOptions.Fingerprint.
var ErrPlanChanged = errors.New("the cluster has changed since the plan was confirmed")

// Planner returns the plan for a state.
type Planner func(*meta.State) (Plan, error)

// Apply executes a plan that deletes nothing, and so holds for later states too.
func Apply(ctx context.Context, b *cluster.Broker, plan Plan, o ApplyOptions) (*Report, error) {
	return Execute(ctx, b, func(*meta.State) (Plan, error) { return plan, nil }, o)
}

// maxAttempts bounds how often Execute plans, while others change the same objects.
const maxAttempts = 10

// Execute makes the steps of a plan as one change, unless Report.Stepwise says otherwise. If another
// client changes one of its objects before the commit, it plans again. It refuses, with [Errors], to
// delete a referenced object, a protected vhost, the actor or the last administrator. An error says
// if it may have changed anything. The report is never nil.
func Execute(ctx context.Context, b *cluster.Broker, planner Planner, o ApplyOptions) (report *Report, _ error) {
	start := time.Now()
	defer func() { report.Took = time.Since(start) }()
	o.DryRun = o.DryRun || o.Compare
	if o.Actor != "" {
		ctx = membership.WithActor(ctx, o.Actor)
	}
	e := &execution{b: b, o: o, planner: planner}
	for attempt, backoff := 1, new(tasks.Backoff); ; attempt++ {
		a, err := e.attempt(ctx)
		if err == nil {
			if e.begun != nil && e.begun != a.report {
				a.report.addEarlier(e.begun.Plan, o.Prune)
			}
			return a.report, nil
		}
		if attempt == maxAttempts || !e.mayRepeat(err) || !backoff.Wait(ctx) {
			return &Report{DryRun: o.DryRun}, e.explain(err)
		}
	}
}

// execution is one run of Execute.
type execution struct {
	b       *cluster.Broker
	o       ApplyOptions
	planner Planner

	begun   *Report      // of the first attempt that failed after some of its steps; nil if none has
	inDoubt *application // the last attempt, while its commit may have succeeded
}

func (e *execution) attempt(ctx context.Context) (*application, error) {
	if !e.o.DryRun { // or an outdated node could find that nothing is to do
		if err := e.b.CatchUp(ctx); err != nil {
			return nil, err
		}
	}
	a, err := e.stage(ctx)
	if err != nil {
		return nil, err
	}
	if e.inDoubt != nil && a.draft.Len() == 0 {
		a, e.inDoubt = e.inDoubt, nil
		return a, a.finish(ctx)
	}
	if e.o.Fingerprint != "" && e.o.Fingerprint != a.report.Fingerprint {
		return nil, ErrPlanChanged
	}
	if err := a.review(); err != nil || e.o.DryRun {
		return a, err
	}
	partial, err := a.commit(ctx)
	if partial && err != nil && e.begun == nil {
		e.begun = a.report
	}
	if errors.Is(err, cluster.ErrInDoubt) {
		e.inDoubt = a
	}
	if err != nil {
		return nil, err
	}
	return a, a.finish(ctx)
}

// stage plans on the current state, and turns the plan into a draft.
func (e *execution) stage(ctx context.Context) (*application, error) {
	s := e.b.State()
	plan, err := e.planner(s)
	if err != nil {
		return nil, err
	}
	a := &application{b: e.b, o: e.o, before: s, draft: e.b.NewDraft(s, e.o.User)}
	return a, a.stage(ctx, plan)
}

func (e *execution) mayRepeat(err error) bool {
	if e.begun != nil && e.o.Fingerprint != "" {
		return false // the rest is another plan
	}
	// A node that is still applying a large change cannot catch up at once.
	busy := e.inDoubt != nil && errors.Is(err, meta.ErrTimeout) && !errors.Is(err, meta.ErrNoLeader)
	return busy || errors.Is(err, cluster.ErrOutdated) || errors.Is(err, cluster.ErrInDoubt)
}

// explain adds to an error what has become of the cluster.
func (e *execution) explain(err error) error {
	inUse, busy := errors.AsType[*cluster.BusyError](err)
	if busy && inUse.InDoubt() {
		err = fmt.Errorf("the prune may delete what is in use: %w. Apply again once all queues answer", err)
	} else if busy {
		err = fmt.Errorf("the prune would delete what is in use: %w. Empty it first, or force the prune", err)
	}
	switch {
	case e.begun != nil || (e.inDoubt != nil && e.inDoubt.report.Stepwise != ""):
		return &UnfinishedError{err, "some steps may have been taken; they stay, and applying again does the rest"}
	case e.inDoubt != nil:
		return &UnfinishedError{err, "the change was made either whole or not at all; applying again settles that"}
	case busy, errors.Is(err, ErrPlanChanged), errors.Is(err, cluster.ErrOutdated):
		return fmt.Errorf("%w (nothing was changed)", err)
	}
	return err
}

// UnfinishedError is an error of Execute after which the cluster may have changed.
type UnfinishedError struct {
	Err  error
	Left string // what is left, and what to do
}

func (e *UnfinishedError) Error() string { return fmt.Sprintf("%v (%s)", e.Err, e.Left) }

// Unwrap returns Err.
func (e *UnfinishedError) Unwrap() error { return e.Err }

// application is one attempt of an execution.
type application struct {
	b      *cluster.Broker
	o      ApplyOptions
	before *meta.State
	draft  *cluster.Draft
	report *Report
}

func (a *application) wanted(action Action) bool { return action != Delete || a.o.Prune }

// onlyIdle reports whether the prune must not delete messages or consumers.
func (a *application) onlyIdle() bool { return a.o.Terms.Owner != "" && !a.o.Force }

// review makes the checks that need the whole draft.
func (a *application) review() error {
	if a.o.Terms.refusesConflicts() && len(a.report.Conflicts) > 0 && !a.o.DryRun {
		return refuseConflicts(a.report.Conflicts)
	}
	if a.o.Terms.refusesConflicts() && !a.o.Compare {
		if err := a.draft.CheckVersion(); err != nil {
			return err
		}
	}
	// This comes before the commit's own check, which would pause the queues that are in use.
	if a.onlyIdle() && !a.o.Compare {
		if err := a.draft.CheckIdle(); err != nil {
			return err
		}
		for _, q := range a.draft.Redirected() {
			a.report.Warnings = append(a.report.Warnings, &Problem{Field: string(Queues), Value: quote(q.Name),
				Text: "loses its bindings with the change, and is deleted a moment later unless a message was still on its way to it"})
		}
	}
	if a.o.Review == nil {
		return nil
	}
	return a.o.Review(a.report, a.before, a.draft.State())
}

func (a *application) commit(ctx context.Context) (partial bool, err error) {
	err = a.b.Undo().Guards().Around(ctx, func(ctx context.Context) (err error) {
		partial, err = a.draft.Commit(ctx, a.commitOptions())
		return err
	}, a.report.Plan.settingsChanges(a.before, a.o.Prune)...)
	return partial, err
}

func (a *application) commitOptions() cluster.CommitOptions {
	return cluster.CommitOptions{Strict: a.strict(), OnlyIdle: a.onlyIdle()}
}

// strict reports whether the commit fails if a client declares one of the new objects first. Otherwise
// that is allowed, so that an import also ends while applications declare the same objects.
func (a *application) strict() bool { return a.o.Fingerprint != "" || a.o.Terms.refusesConflicts() }

// finish completes a plan that is committed, and checks the result.
func (a *application) finish(ctx context.Context) error {
	if !a.strict() {
		a.findLateConflicts(ctx)
	}
	if err := errors.Join(a.enableLinks(context.WithoutCancel(ctx)), a.draft.Finish(ctx)); err != nil {
		return &UnfinishedError{err, "all else was applied"}
	}
	return nil
}
