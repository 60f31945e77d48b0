package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// A migration may end while no command waits for it. The operator then repeats the command, which has
// to look at RabbitMQ again. So the login outlasts the end until a command has reported that end. It
// also stays until the user is deleted, so that another node can do that after a crash.

const (
	// loginLease bounds how long the login waits for a command.
	loginLease = 24 * time.Hour
	// releaseTime is how long a node has for a release, before the job repeats it.
	releaseTime = time.Minute
)

var errNoLogin = errors.New("the migration has ended, and no longer has a login there")

func (s *spec) hasLogin() bool { return s.Login.User != "" }

// resumable reports whether a migration that has ended can begin again with its own login.
func (s *spec) resumable() bool { return !s.active() && s.hasLogin() && s.Awaited }

// end changes the phase to finished or aborted.
func (s *spec) end(phase adminv1.MigrationPhase, state *meta.State) {
	s.Phase = phase
	switch {
	case !state.Knows(meta.FeatureKeptLogins): // an older node would never release it
		s.Awaited = false
	case s.Awaited:
		s.LoginUntil = time.Now().Add(loginLease)
	default:
		s.LoginUntil = time.Now().Add(releaseTime)
	}
}

// succeed makes sp the spec that follows before.
func (s *Service) succeed(sp, before *spec) {
	sp.revision, sp.ID, sp.Resumed = before.revision, s.idAfter(before), 0
	if before.active() {
		sp.Resumed = before.Resumed
	} else if sp.ID == before.ID {
		sp.Resumed = before.revision
	}
}

// release cleans up after a migration that has ended, deletes its user, and forgets the login. It
// goes on if ctx ends, as the context of a job does at the first commit.
func (s *Service) release(ctx context.Context, sp *spec) error {
	if sp.active() || !sp.hasLogin() {
		return nil
	}
	s.releasing.Lock()
	defer s.releasing.Unlock()
	if now := specIn(s.broker.State()); !sp.LoginUntil.IsZero() && !now.hasLogin() { // another call has done it
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTime)
	defer cancel()
	if sp.Awaited { // first, so that no command resumes with a user that is being deleted
		sp.Awaited, sp.LoginUntil = false, time.Now().Add(releaseTime)
		if err := s.store(ctx, sp, sp.update()); err != nil {
			return err
		}
	}
	api := sp.management()
	defer api.close()
	err := errors.Join(s.cleanUp(ctx, sp, api), dismiss(ctx, api, sp))
	if sp.LoginUntil.IsZero() {
		return err
	}
	sp.LoginUntil = time.Time{}
	return errors.Join(err, s.store(ctx, sp, sp.update()))
}

// releaseAloud is release for a caller that has no command to tell.
func (s *Service) releaseAloud(ctx context.Context, sp *spec) {
	if err := s.release(ctx, sp); err != nil {
		s.log.Warn("the migration has left objects behind", "prefix", ownPrefix, "error", err)
	}
}

// releaseFor is release for a command.
func (s *Service) releaseFor(ctx context.Context, sp *spec) *adminv1.EndMigrationResponse {
	if err := s.release(ctx, sp); err != nil {
		return &adminv1.EndMigrationResponse{Warnings: strings.Split(text(err.Error()), "\n")}
	}
	return new(adminv1.EndMigrationResponse)
}

// releaseInTime is the job of a migration that has ended.
func (s *Service) releaseInTime(ctx context.Context, sp spec) error {
	if !tasks.Sleep(ctx, time.Until(sp.LoginUntil)) {
		return nil
	}
	stored := sp.revision
	s.releaseAloud(ctx, &sp)
	if sp.revision == stored { // otherwise another job follows, or none is needed
		return errors.New("the login of the migration could not be released")
	}
	return nil
}

// unchecked is the result of a repeated command that cannot look at RabbitMQ.
func unchecked(sp *spec, err error) *adminv1.Check {
	var result check.Report
	result.Unchecked("RabbitMQ at "+sp.From, err)
	return result.Proto()
}

// resume begins the finish or abort that has ended once more. That moves what has arrived since, and
// ends with a new proof.
func (s *Service) resume(ctx context.Context, r *adminv1.EndMigrationRequest) error {
	s.starting.Lock()
	defer s.starting.Unlock()
	before := specIn(s.broker.State())
	switch {
	case before.active(): // another command was faster
		return nil
	case before.Trial != nil:
		return TrialRefusal(s.broker.State())
	case !before.resumable() || r.GetUrl() != "":
		s.releaseAloud(ctx, before)
		before = specIn(s.broker.State())
	}
	sp := *before
	if r.GetUrl() != "" {
		given, err := parseOptions(&adminv1.MigrationOptions{From: r.GetUrl()})
		if err != nil {
			return err
		}
		sp.From, sp.Login = given.From, given.Login
	} else if !before.resumable() {
		return fmt.Errorf("%w: repeat the command with --from and an administrator's login", errNoLogin)
	}
	s.succeed(&sp, before)
	sp.Phase, sp.Forced, sp.LoginUntil = finishing, false, time.Time{}
	if r.GetAbort() {
		sp.Phase = aborting
	}
	sp.obey(r)
	api := sp.management()
	defer api.close()
	err := s.reopen(ctx, &sp, api, r.GetUrl() != "")
	if err != nil && !specIn(s.broker.State()).hasLogin() {
		err = errors.Join(err, dismiss(ctx, api, &sp))
	}
	return err
}

// reopen stores sp. byOperator says that it still has the operator's login.
func (s *Service) reopen(ctx context.Context, sp *spec, api *management, byOperator bool) error {
	remote, err := api.survey(ctx)
	if err != nil {
		return err
	}
	if err := sp.checkCluster(remote); err != nil {
		return err
	}
	if sp.Phase == finishing {
		sp.VHosts = slices.DeleteFunc(slices.Clone(sp.VHosts), func(vhost string) bool { return !remote.hasVHost(vhost) })
	}
	if byOperator {
		if err := s.gainAccess(ctx, newPlan(sp), api, login{}); err != nil {
			return err
		}
	}
	local, err := s.surveyHere(ctx, sp)
	if err != nil {
		return err
	}
	update, known := sp.update(), decodeSeen(s.broker.State().Migration().Seen)
	if !sp.Back { // what has been declared here since the end takes no part
		since := seen{}
		since.begin([2]*survey{there: remote, here: local}, sp.chosen)
		maps.Copy(since, known)
		update.Seen = since.encode()
	}
	s.log.Info("checking a migration again", "from", sp.From)
	return s.commit(ctx, update)
}
