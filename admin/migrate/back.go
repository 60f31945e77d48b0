package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Back gives RabbitMQ the definitions of this cluster, and starts the job as an abort in which every
// queue takes part. It can be repeated after any failure.
func (s *Service) Back(ctx context.Context, r *adminv1.MigrateBackRequest) (*adminv1.MigrationPlan, error) {
	return despiteEnd(s, func() (*adminv1.MigrationPlan, error) { return s.back(ctx, r) })
}

func (s *Service) back(ctx context.Context, r *adminv1.MigrateBackRequest) (*adminv1.MigrationPlan, error) {
	if err := s.broker.State().RequireNodes(meta.FeatureWayBack); err != nil {
		return nil, err
	}
	s.starting.Lock()
	defer s.starting.Unlock()
	before, named := specIn(s.broker.State()), r.GetMigration().GetFrom() != ""
	if before.Trial != nil {
		return nil, TrialRefusal(s.broker.State())
	}
	if !r.GetDryRun() && (named || (before.Back && !before.resumable())) {
		s.releaseAloud(ctx, before)
		before = specIn(s.broker.State())
	}
	if before.Back && before.Phase == aborted && !named && !before.resumable() {
		err := fmt.Errorf("%w: repeat the command with --to and an administrator's login", errNoLogin)
		return &adminv1.MigrationPlan{Source: before.describe(), Check: unchecked(before, err)}, nil
	}
	sp, err := backSpec(r, before)
	if err != nil {
		return nil, err
	}
	s.succeed(sp, before)
	api := sp.management()
	defer api.close()
	p, err := s.planBack(ctx, sp, before, api)
	if err != nil {
		return nil, err
	}
	refusal := s.refusalOf(ctx, p)
	if r.GetDryRun() {
		if refusal != nil {
			p.Refusal = text(refusal.Error())
		}
		return p.MigrationPlan, nil
	}
	if refusal != nil {
		return nil, refusal
	}
	known, err := s.furnish(ctx, p, api, before.Login)
	if err == nil {
		update := sp.update()
		update.Seen = known.encode()
		if !before.hasLogin() {
			update.Progress = encodeProgress(sp.describe(), nil)
		}
		err = s.commit(ctx, update)
	}
	if err != nil {
		if !specIn(s.broker.State()).hasLogin() {
			err = errors.Join(err, dismiss(ctx, api, sp))
		}
		return nil, err
	}
	s.log.Info("going back to RabbitMQ", "to", sp.From, "vhosts", sp.VHosts)
	p.LeftOut = append(p.LeftOut, s.handOver(ctx, api, p.shovels)...)
	return p.MigrationPlan, nil
}

// refusalOf returns why the way back cannot begin, or nil. It changes nothing at either broker.
func (s *Service) refusalOf(ctx context.Context, p *backPlan) error {
	if i := slices.IndexFunc(p.Differences, (*adminv1.MigrationDifference).GetHeld); i >= 0 {
		d := p.Differences[i]
		return fmt.Errorf("nothing was changed, because RabbitMQ may discard messages of queue %s: %s; "+
			"migrate back --dry-run lists all differences, and migrate back --accept-differences accepts them", name{d.GetVhost(), d.GetName()}, d.GetText())
	}
	sp := p.spec
	if len(sp.VHosts) == 0 {
		return nil
	}
	c, err := s.dial(ctx, sp, connKey{side: there, vhost: sp.VHosts[0]}, sp.uris(sp.VHosts[0], sp.AMQP...))
	if err == nil {
		c.Close()
		return nil
	}
	if _, answered := errors.AsType[*wire.Error](err); answered { // the vhost and the migration's user come later
		return nil
	}
	return fmt.Errorf("nothing was changed: %v (--amqp names another address)", err)
}

// backSpec takes RabbitMQ's address and the vhosts from the running migration if r names no address.
func backSpec(r *adminv1.MigrateBackRequest, before *spec) (sp *spec, err error) {
	o := r.GetMigration()
	switch {
	case o.GetQuorum() != "":
		return nil, invalid("quorum", "none on the way back")
	case o.GetFrom() != "":
		if sp, err = parseOptions(o); err != nil {
			return nil, err
		}
		sp.Operator = sp.Login.User
	case !before.active() && !(before.Back && before.resumable()), len(o.GetAmqp()) > 0, o.GetCa() != "", o.GetPrefetch() > 0:
		return nil, invalid("to", "the URL of RabbitMQ's management listener with a login, unless a running migration supplies all options")
	default:
		sp = &spec{From: before.From, AMQP: before.AMQP, CA: before.CA, Login: before.Login, Prefetch: before.Prefetch,
			VHosts: slices.Concat(before.VHosts, o.GetVhosts()), accepts: o.GetAcceptDifferences(), Operator: before.Operator}
	}
	sp.Phase, sp.Back, sp.Risks = aborting, true, false
	sp.RestartDelays, sp.IgnoreIdleClients = r.GetRestartDelays(), r.GetIgnoreIdleClients()
	sp.Awaited = r.GetKeepLogin()
	if before.active() || o.GetFrom() == "" { // consumers that are still here must not release what it holds at RabbitMQ
		sp.Holds, sp.Accepted, sp.Omitted = before.Holds, slices.Clone(before.Accepted), before.Omitted
	}
	return sp, nil
}

// furnish creates the plan's definitions at RabbitMQ, and returns the objects that the job need not copy.
func (s *Service) furnish(ctx context.Context, p *backPlan, api *management, inUse login) (seen, error) {
	if err := api.define(ctx, p.vhosts...); err != nil {
		return nil, err
	}
	if err := s.gainAccess(ctx, p.plan, api, inUse); err != nil {
		return nil, err
	}
	early, late := p.splitRules()
	if err := api.define(ctx, early...); err != nil {
		return nil, err
	}
	// The topology goes over AMQP, as in the job, which keeps the types of arguments.
	own, r := p.spec.management(), s.newRunner(p.spec)
	defer own.close()
	defer r.pool.close()
	if err := r.survey(ctx, own); err != nil {
		return nil, err
	}
	r.seen = seen{}
	for id := range r.surveys[there].objects(p.spec.chosen) {
		r.seen[id] = false
	}
	var earlier seen
	if inUse.User != "" {
		earlier = decodeSeen(s.broker.State().Migration().Seen)
	}
	for n := range r.surveys[here].queues {
		if !earlier.fromRabbit(object{name: n}) {
			r.seen[nativeID(n)] = false
		}
	}
	r.mirror(ctx)
	if err := p.checkRoutes(r); err != nil {
		return nil, err
	}
	if err := api.define(ctx, late...); err != nil {
		return nil, err
	}
	if err := r.restoreExtensions(ctx); err != nil {
		return nil, err
	}
	for _, id := range slices.Sorted(maps.Keys(r.failures)) {
		p.leaveOut("%s", text(r.failures[id].text))
	}
	if len(r.failures) > 0 && len(p.shovels) > 0 { // their messages might be unroutable there
		p.shovels = nil
		p.Notes = slices.DeleteFunc(p.Notes, func(note string) bool { return strings.HasSuffix(note, movesBack) })
		p.leaveOut("the shovels keep running here, because RabbitMQ has refused a part of the topology: remove the cause, and repeat the command")
	}
	return r.seen, ctx.Err()
}

// splitRules returns the rules that RabbitMQ gets before the topology, and those after it. A policy acts
// at once on the messages that are there, so it needs its dead-letter queue first. In a vhost without
// queues it can cost nothing, and decides where the new ones are placed. Since 4.3.2, a topic permission
// needs its exchange.
func (p *backPlan) splitRules() (early, late []definitions.Entry) {
	inUse := make(map[string]bool)
	for n := range p.there.queues {
		inUse[n.VHost] = true
	}
	for _, e := range p.rules {
		if e.Kind == definitions.VHosts || (e.Policy != nil && !inUse[e.Policy.VHost]) {
			early = append(early, e)
		} else {
			late = append(late, e)
		}
	}
	return early, late
}

// checkRoutes returns an error if RabbitMQ has refused a part of the topology, unforeseen, in a vhost
// whose messages the late policies may discard. That part may be their dead-letter route.
func (p *backPlan) checkRoutes(r *runner) error {
	for _, g := range gaps(r.surveys, here, p.spec) {
		refusal, failed := r.failures[g.id]
		if failed && !p.spec.omits(g.id) && p.endangered[g.VHost] {
			return fmt.Errorf("RabbitMQ has not got the policies, because they may discard messages there and %s: "+
				"remove the cause, and repeat the command", refusal.text)
		}
	}
	return nil
}

// define imports entries one by one, so that a refusal names its object.
func (m *management) define(ctx context.Context, entries ...definitions.Entry) error {
	for _, e := range entries {
		if err := m.call(ctx, http.MethodPost, "definitions", json.RawMessage(e.File()), nil); err != nil {
			if r, ok := errors.AsType[*refusal](err); ok && e.Parameter != nil {
				return fmt.Errorf("RabbitMQ refuses %s with status %d: its log has the reason, which may quote a password", e.Object, r.status)
			}
			return fmt.Errorf("%s: %w", e.Object, err)
		}
	}
	return nil
}

// handOver starts shovels at RabbitMQ and disables them here. It returns a sentence for each failure.
// In between, the two share their source like any two consumers.
func (s *Service) handOver(ctx context.Context, api *management, shovels []definitions.Entry) (failures []string) {
	for _, e := range shovels {
		p := s.broker.State().Parameter(e.Parameter.VHost, e.Parameter.Component, e.Parameter.Name)
		if p == nil {
			continue
		}
		err := api.define(ctx, e)
		if err == nil {
			_, err = s.broker.Admin().PutParameter(cluster.HoldBack(ctx), *p)
		}
		if err != nil {
			failures = append(failures, text(fmt.Sprintf("%s still runs here: %v", e.Object, err)))
		}
	}
	return failures
}
