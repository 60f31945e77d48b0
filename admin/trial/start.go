package trial

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/admin/migrate"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	maxDuration = 30 * 24 * time.Hour
	// importLimit is when a trial ends whose start was lost with its node.
	importLimit = time.Hour
	// grace bounds a step that must be taken although its context has ended.
	grace = 10 * time.Second
)

// Start imports the definitions and starts the job.
func (s *Service) Start(ctx context.Context, request *adminv1.StartTrialRequest) (*adminv1.StartTrialResponse, error) {
	length := request.GetDuration().AsDuration()
	if length < time.Second || length > maxDuration {
		return nil, &cluster.ArgumentError{Entity: "trial", Field: "duration", Want: "from a second to 30 days"}
	}
	if err := checkEmpty(s.broker.State()); err != nil {
		return nil, err
	}
	plan, err := s.migrations.PlanImport(ctx, request.GetMigration(), "trial."+strings.ToLower(rand.Text()[:10]))
	if err != nil {
		return nil, err
	}
	r, err := newRecord(ctx, plan, request.GetUrl())
	if err != nil {
		return nil, err
	}
	risks, err := s.chooseTraced(ctx, r, plan, request.GetIncludeAmqp10())
	if err != nil {
		return nil, err
	}
	effects := append(r.effects(), risks...)
	if request.GetDryRun() {
		return &adminv1.StartTrialResponse{Effects: effects, Trial: r.describe()}, nil
	}
	err = s.change(ctx, func(stored *record, state *meta.State) error {
		*stored = *r
		stored.Phase, stored.HasUser = preparing, true
		stored.Started, stored.Until = time.Now(), time.Now().Add(importLimit)
		stored.Before = rulesOf(state, r.Source.VHosts)
		if s.broker.Adopted(upgrade.CarefulTrials) {
			stored.Adding = slices.DeleteFunc(plan.Users(), func(name string) bool { return state.User(name) != nil })
		}
		return checkEmpty(state)
	})
	if err != nil {
		return nil, err
	}
	if err := s.begin(ctx, plan, length); err != nil {
		return nil, errors.Join(err, s.abandon(ctx, plan, err))
	}
	s.log.Info("starting a trial", "from", r.Source.From, "vhosts", r.Source.VHosts, "duration", length)
	var result check.Report
	result.Add(plan.Check())
	if request.GetAwaitTracing() {
		s.awaitTracing(ctx, r.Source.ID, &result)
	}
	return &adminv1.StartTrialResponse{Effects: effects, Trial: Status(s.broker.State()), Check: result.Proto()}, nil
}

// checkEmpty fails unless a trial can harm nothing here.
func checkEmpty(s *meta.State) error {
	switch r := recordIn(s); {
	case r.active():
		return fmt.Errorf("a trial is running: see %s", shell.Offer(s.ClusterID(), "migrate trial status"))
	case r.Phase != 0:
		return migrate.TrialRefusal(s)
	case migrate.Active(s):
		return errors.New("a migration is running")
	case s.Pairing().Role != 0:
		return errors.New("a trial needs a cluster that has no standby and is none")
	}
	if err := checkUnused(s); err != nil {
		return err
	}
	return s.Require(meta.FeatureTrials)
}

func checkUnused(s *meta.State) error {
	const has = "a trial needs an empty cluster, and this one has the %s '%s' in vhost '%s'"
	for q := range s.Queues() {
		return fmt.Errorf(has, "queue", q.Name, q.VHost)
	}
	for x := range s.Exchanges() {
		if x.Name != "" && !x.BuiltIn() {
			return fmt.Errorf(has, "exchange", x.Name, x.VHost)
		}
	}
	for p := range s.Parameters() {
		if p.Enabled() {
			return fmt.Errorf(has, p.Component, p.Name, p.VHost)
		}
	}
	return nil
}

// newRecord checks that RabbitMQ can bear a trial. It changes nothing.
func newRecord(ctx context.Context, plan *migrate.Import, urls []string) (*record, error) {
	src, there := &plan.Source, plan.Topology()
	api := src.API()
	defer api.Close()
	if err := checkVersion(src.Version); err != nil {
		return nil, err
	}
	if err := checkResources(ctx, api); err != nil {
		return nil, err
	}
	switches, unreached, err := findSwitches(ctx, src, urls)
	if err != nil {
		return nil, err
	}
	r := &record{Source: src.WithoutLogin(), Switches: switches}
	for _, node := range unreached {
		r.Findings.gap("what is published at node %s, whose own management listener cannot be reached; --node-url names it", node)
	}
	r.Findings.noteClients(there.Clients)
	_, bytes := queueBounds(len(src.VHosts))
	r.Findings.NotCovered = addSentence(r.Findings.NotCovered, fmt.Sprintf("messages of more than %d MiB, which do not fit the trial's queue", bytes>>20))
	for _, text := range plan.Plan.GetNotes() {
		r.Warnings = addSentence(r.Warnings, text)
	}
	for _, text := range plan.Plan.GetLeftOut() {
		r.Differences = addSentence(r.Differences, text)
	}
	for _, d := range plan.Plan.GetDifferences() {
		text := fmt.Sprintf("%s '%s' in vhost '%s': %s; %s", d.GetKind(), d.GetName(), d.GetVhost(), d.GetText(), d.GetLoss())
		r.Differences = addSentence(r.Differences, strings.TrimSuffix(text, "; "))
	}
	return r, nil
}

// chooseTraced keeps the switches of the vhosts that may be traced, and returns the risks of that.
func (s *Service) chooseTraced(ctx context.Context, r *record, plan *migrate.Import, included []string) ([]string, error) {
	for _, vhost := range included {
		if !slices.Contains(r.Source.VHosts, vhost) {
			return nil, &cluster.ArgumentError{Entity: "trial", Field: "include_amqp10", Want: fmt.Sprintf("virtual hosts of the trial, which has no '%s'", vhost)}
		}
	}
	careful := s.broker.Adopted(upgrade.CarefulTrials)
	if !careful {
		included = r.Source.VHosts
	}
	risks, err := r.guard(ctx, &plan.Source, included)
	if err != nil {
		return nil, err
	}
	if !careful && len(risks) > 0 {
		risks = append(risks, fmt.Sprintf("protects them only after %s", shell.Offer(s.broker.ClusterID(), "upgrade finish")))
	}
	r.Switches = slices.DeleteFunc(r.Switches, func(sw traceSwitch) bool { return r.Findings.leavesOut(sw.VHost) })
	return risks, checkFirehose(plan.Topology(), r.Switches)
}

// effects says what an operator agrees to.
func (r *record) effects() (list []string) {
	var nodes []string
	for _, sw := range r.Switches {
		if sw.State != foundOn && !slices.Contains(nodes, sw.Node) {
			nodes = append(nodes, sw.Node)
		}
	}
	if len(nodes) > 0 {
		list = append(list, fmt.Sprintf("switches tracing on at %s, for the vhosts '%s', and off at the end",
			strings.Join(nodes, ", "), strings.Join(r.Findings.traced(r.Source.VHosts), "', '")))
	}
	messages, bytes := queueBounds(len(r.Source.VHosts))
	return append(list,
		"can more than double the CPU time that RabbitMQ needs for a message, and sends each message once more",
		fmt.Sprintf("adds an administrator to RabbitMQ until the end, and to each vhost a queue of at most %d messages and %d MiB of bodies, with those in flight",
			messages+r.Source.Prefetch, 2*bytes>>20),
		"imports the definitions and users here, and discards the messages of imported queues that have no consumer here, except in retry queues")
}

// begin imports the definitions, and lets the job replay.
func (s *Service) begin(ctx context.Context, plan *migrate.Import, length time.Duration) error {
	src, err := plan.CarryOut(ctx)
	if err != nil {
		return err
	}
	here, err := src.TopologyHere(ctx, s.migrations)
	if err != nil {
		return err
	}
	base := newBaseline(plan.Wanted(), here)
	if len(base) > maxBaseline {
		return fmt.Errorf("a trial follows at most %d queues, exchanges and bindings: choose fewer with --vhosts", maxBaseline)
	}
	base = base.withUsers(src.ID, recordIn(s.broker.State()).Adding, s.broker.State())
	return s.change(ctx, func(r *record, state *meta.State) error {
		if r.Source.ID != src.ID || r.Phase != preparing {
			return errSuperseded
		}
		r.Phase, r.Source, r.baseline, r.Adding = running, src, base.encode(), nil
		r.HasUser = src.Login.User == src.ID
		r.Started, r.Until = time.Now(), time.Now().Add(length)
		r.noteImported(state)
		return nil
	})
}

// abandon ends a trial whose start has failed. It keeps the record if there is something to clear.
func (s *Service) abandon(ctx context.Context, plan *migrate.Import, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*grace)
	defer cancel()
	// A commit that has failed may have taken effect. The job then needs its user.
	begun := false
	err := s.change(ctx, func(r *record, _ *meta.State) error {
		begun = false
		if r.Source.ID == plan.Source.ID {
			begun = r.Source.Login.User != ""
			r.stop("its start has failed: " + cause.Error())
		}
		return nil
	})
	if err != nil || begun {
		return err
	}
	failure := plan.Source.Dismiss(ctx)
	return errors.Join(failure, s.change(ctx, func(r *record, state *meta.State) error {
		if r.Source.ID != plan.Source.ID {
			return nil
		}
		r.Phase, r.HasUser = ended, failure != nil
		r.noteImported(state)
		r.noteAdded(state)
		if failure == nil && len(r.baseline) == 0 && checkUnused(state) == nil {
			*r = record{}
		}
		return nil
	}))
}
