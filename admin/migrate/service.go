package migrate

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Host lists the objects of the whole cluster, and predicts what changes do to them.
type Host interface {
	Queues(ctx context.Context, countBytes bool) ([]*adminv1.Queue, error)
	Connections(ctx context.Context) (list []*adminv1.Connection, unreachable []string, err error)
	Consumers(ctx context.Context) ([]*adminv1.Consumer, []*adminv1.Channel, error)
	Preview() preview.Cluster
}

// Service is one node's part in migrations.
type Service struct {
	broker  *cluster.Broker
	dialer  *link.Dialer
	host    Host
	plugins []string
	log     *slog.Logger

	live           atomic.Pointer[report] // nil unless this node runs the job
	globalPrefetch sync.Map               // consumerUsage.globalPrefetch of the last plan
	// starting keeps an interrupted Start from deleting the user that its repetition has created.
	starting tasks.Mutex
	// releasing lets the repetition of an interrupted command wait for that command's release.
	releasing tasks.Mutex
}

// New returns a service, whose Kind the caller must register. plugins names those of RabbitMQ whose
// features brokerd has.
func New(dialer *link.Dialer, host Host, plugins []string, log *slog.Logger) *Service {
	return &Service{broker: dialer.Broker, dialer: dialer, host: host, plugins: plugins, log: log}
}

// Kind describes the job of a migration.
func (s *Service) Kind() link.Kind {
	const kind = "migration"
	return link.Kind{
		Name: kind,
		Affected: func(_ *meta.State, c meta.Change) bool {
			_, ok := c.After.(*meta.Migration)
			return ok
		},
		Plan: func(state *meta.State) []link.Job {
			sp := specIn(state)
			if !sp.active() && !sp.hasLogin() {
				return nil
			}
			return []link.Job{{Key: link.Key{Kind: kind, Name: kind}, Revision: strconv.FormatUint(sp.revision, 10),
				Run: func(ctx context.Context, _ *link.Reporter) error {
					if sp.active() {
						return s.newRunner(sp).run(ctx)
					}
					return s.releaseInTime(ctx, *sp)
				}}}
		},
	}
}

// Plan reports what Start would do.
func (s *Service) Plan(ctx context.Context, o *adminv1.MigrationOptions) (*adminv1.MigrationPlan, error) {
	i, err := s.PlanImport(ctx, o, "")
	if err != nil {
		return nil, err
	}
	i.plan.note("start adds the administrator '%s' to RabbitMQ until the migration ends, and moves messages over %s",
		s.idAfter(specIn(s.broker.State())), i.plan.spec.addresses())
	return i.Plan, nil
}

// Start imports the definitions and starts the job. It can be repeated after any failure.
func (s *Service) Start(ctx context.Context, o *adminv1.MigrationOptions) (*adminv1.MigrationPlan, error) {
	return despiteEnd(s, func() (*adminv1.MigrationPlan, error) { return s.start(ctx, o) })
}

func (s *Service) start(ctx context.Context, o *adminv1.MigrationOptions) (*adminv1.MigrationPlan, error) {
	sp, err := parseOptions(o)
	if err := cmp.Or(err, s.broker.State().Require(meta.FeatureMigrations)); err != nil {
		return nil, err
	}
	s.starting.Lock()
	defer s.starting.Unlock()
	api := sp.management()
	defer api.close()
	p, err := s.plan(ctx, sp, api)
	if err != nil {
		return nil, err
	}
	if specIn(s.broker.State()).Trial != nil {
		return nil, TrialRefusal(s.broker.State())
	}
	if p.Refusal != "" {
		return nil, errors.New(p.Refusal)
	}
	s.releaseAloud(ctx, specIn(s.broker.State()))
	before := specIn(s.broker.State())
	s.succeed(sp, before)
	if err := p.follow(before); err != nil {
		return nil, err
	}
	if before.active() {
		// A new login needs access to the earlier vhosts too, unless RabbitMQ has deleted them.
		for _, vhost := range before.VHosts {
			if p.there.hasVHost(vhost) && !slices.Contains(sp.VHosts, vhost) {
				sp.VHosts = append(sp.VHosts, vhost)
			}
		}
	}
	if err := s.prepare(ctx, p, api, before.Login); err != nil {
		if !before.active() {
			err = errors.Join(err, dismiss(ctx, api, sp))
		}
		return nil, err
	}
	p.Check = p.checkImport(s.broker.State())
	imported := &spec{VHosts: p.Source.GetVhosts()}
	if before.active() {
		sp.VHosts = slices.Compact(slices.Sorted(slices.Values(slices.Concat(sp.VHosts, before.VHosts))))
		sp.Omitted = before.Omitted
	}
	if s.broker.State().Knows(meta.FeatureWayBack) {
		p.prepareAbort(before)
	}
	local, err := s.surveyHere(ctx, sp)
	if err != nil {
		return nil, err
	}
	surveys := [2]*survey{there: p.there, here: local}
	if check.Err(p.Check) == nil { // so what is missing now is what the plan has left out
		var ids []objectID
		for _, g := range gaps(surveys, there, imported) {
			ids = append(ids, g.id)
		}
		sp.omit(ids...)
	}
	update, known := sp.update(), decodeSeen(s.broker.State().Migration().Seen)
	if !before.active() {
		known, before.VHosts, update.Progress = seen{}, nil, encodeProgress(sp.describe(), nil)
	}
	known.begin(surveys, func(vhost string) bool { return sp.chosen(vhost) && !before.chosen(vhost) })
	update.Seen = known.encode()
	s.log.Info("starting a migration", "from", sp.From, "vhosts", sp.VHosts)
	return p.MigrationPlan, s.commit(ctx, update)
}

// follow lets the plan continue a running migration, if there is one.
func (p *plan) follow(before *spec) error {
	if !before.active() {
		return nil
	}
	sp := p.spec
	if before.Cluster != sp.Cluster {
		return fmt.Errorf("the migration from another RabbitMQ cluster at %s has not ended: finish or abort it first", before.From)
	}
	for _, n := range before.Nodes { // one that is down lists no listeners
		if slices.Contains(p.there.down, n.Name) {
			sp.Nodes = append(sp.Nodes, n)
		}
	}
	return nil
}

// prepare gets access to RabbitMQ's vhosts, and then imports the definitions.
func (s *Service) prepare(ctx context.Context, p *plan, api *management, inUse login) error {
	if err := s.gainAccess(ctx, p, api, inUse); err != nil {
		return err
	}
	return s.carryOut(ctx, p)
}

// gainAccess gives the spec a login for RabbitMQ's vhosts. inUse is the login of a running job, which
// must keep working after a failure.
func (s *Service) gainAccess(ctx context.Context, p *plan, api *management, inUse login) error {
	sp := p.spec
	if sp.Login = inUse; !isOwn(inUse.User) {
		sp.Login = login{sp.ID, rand.Text()}
	}
	failure := enroll(ctx, api, sp)
	if s.broker.State().User(sp.ID) != nil {
		return invalid("from", "another broker, but the URL leads to this cluster")
	}
	if failure != nil { // RabbitMQ may keep its users elsewhere, as in LDAP
		if r, ok := errors.AsType[*refusal](failure); !ok || r.status >= http.StatusInternalServerError || isOwn(inUse.User) {
			return failure
		}
		if err := dismiss(ctx, api, sp); err != nil {
			return errors.Join(failure, err)
		}
		sp.Login = api.login
		p.note("the migration stores and uses the login of '%s', because RabbitMQ accepts no new user: %v", api.login.User, failure)
	}
	for _, vhost := range sp.VHosts {
		c, err := s.dial(ctx, sp, connKey{side: there, vhost: vhost}, sp.uris(vhost, sp.AMQP...))
		if err != nil {
			return fmt.Errorf("%v (as user '%s'; --amqp names another address)", err, sp.Login.User) // not this cluster's refusal
		}
		c.Close()
	}
	return nil
}

// carryOut changes the definitions here. A policy discards messages as soon as it applies. So the overrides
// come in one change with the policies that they displace and with their dead-letter routes, and the
// obsolete ones go last.
func (s *Service) carryOut(ctx context.Context, p *plan) error {
	options := definitions.ApplyOptions{Spread: true, SkipRefused: true, Actor: membership.ActorOf(ctx)}
	if _, err := definitions.Apply(cluster.HoldBack(ctx), s.broker, p.steps.WithPolicies(p.overrides), options); err != nil {
		return err
	}
	group, converting := errgroup.WithContext(ctx)
	group.SetLimit(conversions)
	for _, n := range p.convert {
		group.Go(func() error { return s.makeQuorum(converting, n) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return s.deletePolicies(ctx, p.obsolete)
}

// conversions bounds the queues that are converted at a time.
const conversions = 8

// makeQuorum converts a queue, if it was imported. Unlike a queue that is declared as a quorum
// queue, a converted one accepts applications that still declare it as classic.
func (s *Service) makeQuorum(ctx context.Context, n name) error {
	a, err := s.broker.Act(ctx, nil, n.VHost)
	if err != nil || s.broker.State().Queue(n.VHost, n.Name) == nil {
		return err
	}
	return a.ConvertQueue(ctx, n.Name, meta.TypeQuorum)
}

// idAfter returns spec.ID for a start. It is the same when a start is repeated. It differs from
// that of a migration that has released its user, who may be deleted only now.
func (s *Service) idAfter(before *spec) string {
	if before.active() || before.resumable() {
		return before.ID
	}
	return fmt.Sprintf("%s%.12s.%d", ownPrefix, s.origin(), before.revision)
}

// origin identifies this cluster.
func (s *Service) origin() string { return cmp.Or(s.broker.State().ClusterID(), s.broker.NodeID()) }

// enroll creates the user of sp at RabbitMQ. With a user of its own, the migration needs neither
// the operator's permissions nor password, and may publish with any user_id.
func enroll(ctx context.Context, admin *management, sp *spec) error {
	user := url.PathEscape(sp.Login.User)
	account := map[string]string{"password": sp.Login.Password, "tags": "administrator,impersonator"}
	if err := admin.call(ctx, http.MethodPut, "users/"+user, account, nil); err != nil {
		return err
	}
	everything := map[string]string{"configure": ".*", "write": ".*", "read": ".*"}
	for _, vhost := range sp.VHosts {
		if err := admin.call(ctx, http.MethodPut, "permissions/"+url.PathEscape(vhost)+"/"+user, everything, nil); err != nil {
			return err
		}
	}
	own := sp.management()
	defer own.close()
	return own.get(ctx, "whoami", nil)
}

// dismiss deletes the migration's user at RabbitMQ, even if ctx has ended.
func dismiss(ctx context.Context, api *management, sp *spec) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
	defer cancel()
	err := api.call(ctx, http.MethodDelete, "users/"+url.PathEscape(sp.ID), nil, nil)
	if err != nil && !refused(err, http.StatusNotFound) {
		return fmt.Errorf("delete the user '%s' at RabbitMQ by hand: %w", sp.ID, err)
	}
	return nil
}

// End begins to finish or abort the migration. A repetition after the end begins that once more.
func (s *Service) End(ctx context.Context, r *adminv1.EndMigrationRequest) (*adminv1.EndMigrationResponse, error) {
	return despiteEnd(s, func() (*adminv1.EndMigrationResponse, error) { return s.end(ctx, r) })
}

func (s *Service) end(ctx context.Context, r *adminv1.EndMigrationRequest) (*adminv1.EndMigrationResponse, error) {
	switch sp := specIn(s.broker.State()); {
	case r.GetForce() && !r.GetAbort():
		return nil, invalid("force", "it only for an abort")
	case r.GetReleaseLogin(), r.GetForce() && sp.Phase == aborted:
		return s.releaseFor(ctx, sp), nil
	case sp.Phase == finished && !r.GetAbort(), sp.Phase == aborted && r.GetAbort():
		if err := s.resume(ctx, r); err != nil {
			return &adminv1.EndMigrationResponse{Check: unchecked(sp, err)}, nil
		}
	}
	sp := specIn(s.broker.State())
	switch {
	case sp.Phase == finished:
		return nil, errors.New("no migration is running: after a finish, migrate back returns to RabbitMQ")
	case !sp.active():
		return nil, errors.New("no migration is running")
	case r.GetForce():
		sp.Back, sp.Forced, sp.Awaited = false, true, false
		sp.end(aborted, s.broker.State())
		if err := s.store(ctx, sp, sp.update()); err != nil {
			return nil, err
		}
		return s.releaseFor(ctx, sp), nil
	case r.GetAbort() && sp.Settled:
		warnings, err := s.abortSettled(ctx, r)
		return &adminv1.EndMigrationResponse{Warnings: warnings}, err
	case r.GetAbort():
		sp.Phase = aborting
	default:
		sp.Phase = finishing
		sp.Settled, sp.Back = sp.Settled || sp.Back, false
	}
	sp.obey(r)
	if sp.Risks {
		if err := s.acceptPresent(ctx, sp); err != nil {
			return nil, err
		}
	}
	answer, current := new(adminv1.EndMigrationResponse), s.broker.State().Migration()
	if sp.Phase == aborting && !sp.Back { // first, because the end of the job deletes the login
		answer.Warnings = s.accompanyAbort(ctx, sp, decodeSeen(current.Seen))
	}
	update := sp.update()
	repeated := slices.Equal(update.Spec, current.Spec) && (r.GetAbort() || !awaitsRetry(s.broker.State()))
	if repeated || (specIn(s.broker.State()).Phase == aborted && r.GetAbort()) {
		return answer, nil
	}
	return answer, s.commit(ctx, update)
}

// store commits an update of sp, which can then be changed and stored again.
func (s *Service) store(ctx context.Context, sp *spec, u meta.UpdateMigration) error {
	err := s.commit(ctx, u)
	if err == nil {
		sp.revision++
	}
	return err
}

var errChanged = errors.New("another command has changed the migration meanwhile: try again")

// despiteEnd runs a command once more if the migration has ended by itself while the command ran.
func despiteEnd[T any](s *Service, command func() (T, error)) (T, error) {
	answer, err := command()
	if now := specIn(s.broker.State()); errors.Is(err, errChanged) && !now.active() && !now.Forced {
		return command()
	}
	return answer, err
}

func (s *Service) commit(ctx context.Context, u meta.UpdateMigration) error {
	result, err := s.broker.Cluster().Propose(ctx, u)
	if err == nil && !result.Created {
		return errChanged
	}
	return err
}

// Active reports whether a migration has begun and not ended.
func Active(s *meta.State) bool {
	sp := specIn(s)
	return sp.active()
}
