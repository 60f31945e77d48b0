package admin

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// definitionService implements adminv1.DefinitionServiceServer.
type definitionService struct {
	adminv1.UnsafeDefinitionServiceServer
	broker   *cluster.Broker
	log      *slog.Logger
	previews *previewService
}

// maxSteps bounds the steps of a plan that are shown.
const maxSteps = 100_000

func (svc *definitionService) ExportDefinitions(_ context.Context, r *adminv1.ExportDefinitionsRequest) (*adminv1.ExportDefinitionsResponse, error) {
	s := svc.broker.State()
	if v := r.GetVhost(); v != "" && s.VHost(v) == nil {
		return nil, toStatus(noVHost(v))
	}
	d := definitions.Export(s, r.GetVhost())
	d.OmitStaticShovels(s)
	translation := definitions.Target{TypeHere: svc.broker.QueueTypeIn}.Translate(d)
	lacks := translation.Refusals()
	if r.GetForRabbitmq() {
		d, lacks = translation.Definitions, definitions.Outcomes(translation.Lacks)
	}
	warnings := appendProblems(nil, d.Warnings)
	for _, lack := range lacks {
		warnings = append(warnings, text(lack))
	}
	if r.GetAllFields() {
		d.WriteAllFields(svc.broker.ClusterName())
	}
	return &adminv1.ExportDefinitionsResponse{Definitions: d.AppendJSON(nil), Warnings: warnings, ForRabbitmq: r.GetForRabbitmq()}, nil
}

// definitionsRequest is a request that carries one file in the older fields, or several.
type definitionsRequest interface {
	proto.Message
	GetVhost() string
	GetDefinitions() []byte
	GetFile() string
	GetFiles() []*adminv1.DefinitionFile
}

func filesOf(r definitionsRequest) (files []definitions.File) {
	if len(r.GetDefinitions()) > 0 || len(r.GetFiles()) == 0 {
		files = append(files, definitions.File{Name: cmp.Or(r.GetFile(), "definitions"), Data: r.GetDefinitions()})
	}
	for _, f := range r.GetFiles() {
		files = append(files, definitions.File{Name: cmp.Or(f.GetName(), "definitions"), Data: f.GetContent()})
	}
	return files
}

// maxTenantFiles bounds the bytes of the files of a user who is no administrator.
const maxTenantFiles = 16 << 20

// read parses the files of a request. skip leaves out invalid entries.
func (svc *definitionService) read(ctx context.Context, r definitionsRequest, skip bool) (*definitions.Definitions, error) {
	s, files, vhost := svc.broker.State(), filesOf(r), r.GetVhost()
	if c := callerOf(ctx); !c.has(administrator) {
		if vhost == "" {
			return nil, c.require(administrator, "the definitions of a whole cluster; name a vhost")
		}
		if size := proto.Size(r); size > maxTenantFiles {
			return nil, violation("files", "%d bytes, want at most %d from a user without the tag %s", size, maxTenantFiles, administrator)
		}
	}
	ctx = definitions.For(ctx, svc.broker)
	d, err := definitions.ParseFiles(ctx, files, skip)
	if err != nil {
		if !callerOf(ctx).has(administrator) {
			return nil, err // the further mistakes could tell of other vhosts
		}
		return nil, definitions.AllMistakes(ctx, s, files, vhost, err)
	}
	if vhost != "" {
		if s.VHost(vhost) == nil {
			return nil, noVHost(vhost)
		}
		if d, err = d.In(vhost); err != nil {
			return nil, violation("vhost", "%v", err)
		}
	}
	if d.Detached() {
		return nil, violation("vhost", "want a virtual host: the file has the definitions of one and does not say which")
	}
	return d, nil
}

// plan compares d with s for the caller. skip leaves out what does not fit; the result then lacks it.
func (svc *definitionService) plan(ctx context.Context, s *meta.State, d *definitions.Definitions, skip bool) (definitions.Plan, *definitions.Definitions, error) {
	if skip {
		d = definitions.Fit(s, d)
	}
	p, err := definitions.Diff(s, d)
	if err != nil {
		return nil, nil, err
	}
	if err := p.CheckTags(func(need, what string) error { return callerOf(ctx).require(tag(need), what) }); err != nil {
		return nil, nil, err
	}
	p, wrong := p.CheckLinks(actor(ctx), svc.broker)
	if len(wrong) > 0 && !skip {
		return nil, nil, wrong
	}
	d.Skipped = append(d.Skipped, wrong...)
	return p, d, nil
}

var definitionActions = map[definitions.Action]adminv1.DefinitionAction{
	definitions.Create:   adminv1.DefinitionAction_DEFINITION_ACTION_CREATE,
	definitions.Update:   adminv1.DefinitionAction_DEFINITION_ACTION_UPDATE,
	definitions.Delete:   adminv1.DefinitionAction_DEFINITION_ACTION_DELETE,
	definitions.Conflict: adminv1.DefinitionAction_DEFINITION_ACTION_CONFLICT,
}

var definitionKinds = map[definitions.Kind]string{
	definitions.VHosts: "vhost", definitions.Users: "user", definitions.Permissions: "permission",
	definitions.TopicPermissions: "topic_permission", definitions.Parameters: "parameter", definitions.GlobalParameters: "global_parameter",
	definitions.Policies: "policy", definitions.Exchanges: "exchange", definitions.Queues: "queue", definitions.Bindings: "binding",
}

func planOf(p definitions.Plan, d *definitions.Definitions, prune bool) *adminv1.DefinitionPlan {
	out := &adminv1.DefinitionPlan{}
	for i := range p {
		step := &p[i]
		switch step.Action {
		case definitions.Create:
			out.Creates++
		case definitions.Update:
			out.Updates++
		case definitions.Delete:
			if !prune {
				continue
			}
			out.Deletes++
		case definitions.Conflict:
			out.Conflicts++
		default:
			out.Unchanged++
			continue
		}
		if len(out.Steps) <= maxSteps { // one more shows that there are too many
			out.Steps = append(out.Steps, &adminv1.DefinitionStep{Action: definitionActions[step.Action], Kind: definitionKinds[step.Kind],
				Vhost: text(step.VHost), Name: text(step.Name), Text: text(step.String())})
		}
	}
	out.Warnings = appendProblems(out.Warnings, d.Warnings)
	out.Skipped = appendProblems(out.Skipped, d.Skipped)
	return out
}

func (svc *definitionService) DiffDefinitions(ctx context.Context, r *adminv1.DiffDefinitionsRequest) (*adminv1.DiffDefinitionsResponse, error) {
	p, err := svc.apply(ctx, r, false, definitions.ApplyOptions{Compare: true, DryRun: true, Prune: r.GetPrune(),
		Terms: definitions.Terms{Owner: r.GetOwner(), Alter: r.GetAlter()}})
	return &adminv1.DiffDefinitionsResponse{Plan: p}, err
}

// checkOptions refuses the options of a request that do not go together.
func checkOptions(r definitionsRequest, o *definitions.ApplyOptions) error {
	switch newer := o.Terms.Owner != "" || o.Terms.Alter || o.Force || o.Fingerprint != ""; {
	case newer && len(r.GetDefinitions()) > 0:
		return violation("definitions", "want the content in files: an older node would ignore owner, alter, force and fingerprint")
	case o.Force && o.Terms.Owner == "":
		return violation("force", "want an owner: without one, a prune deletes queues whatever they hold")
	case o.Terms.Owner != "":
		return cluster.CheckOwner(o.Terms.Owner)
	}
	return nil
}

// apply answers a diff, an import or an apply.
func (svc *definitionService) apply(ctx context.Context, r definitionsRequest, skip bool, o definitions.ApplyOptions) (*adminv1.DefinitionPlan, error) {
	if err := checkOptions(r, &o); err != nil {
		return nil, toStatus(err)
	}
	all, err := svc.read(ctx, r, skip)
	if err != nil {
		return nil, toStatus(err)
	}
	c := callerOf(ctx)
	o.Actor, o.Terms.AddOnly = c.user.Name, !o.Prune
	if !c.has(administrator) {
		o.User = c.as()
	}
	var d *definitions.Definitions // those of the last plan
	var foreseen *adminv1.Effects
	var spared []*definitions.Problem
	planner := func(s *meta.State) (p definitions.Plan, err error) {
		p, d, err = svc.plan(ctx, s, all.Under(o.Terms), skip)
		return p, err
	}
	o.Review = func(report *definitions.Report, before, after *meta.State) error {
		if err := d.CheckRoutes(after, svc.broker.PolicyRules(after)); err != nil {
			return err
		}
		if o.Prune {
			spared = d.SparedWarnings(before)
		}
		var err error
		foreseen, err = svc.foresee(ctx, report, before, o.Prune)
		return err
	}
	report, err := definitions.Execute(actor(ctx), svc.broker, planner, o)
	if err != nil {
		return nil, executionStatus(err)
	}
	out := planOf(report.Plan, d, o.Prune)
	out.Steps = firstOf(ctx, out.Steps, maxSteps, "steps")
	out.Effects, out.Fingerprint, out.Stepwise = foreseen, report.Fingerprint, text(report.Stepwise)
	if !o.DryRun && slices.Contains(foreseen.GetWarnings(), preview.ShortOfSpace) {
		warn(ctx, preview.ShortOfSpace)
	}
	var effects []string // they come first: HTTP shows only a few warnings
	for _, w := range report.Warnings {
		effects = append(effects, text(w.Error()))
		if !o.DryRun {
			svc.log.Warn("definitions", "warning", w.Error())
		}
	}
	out.Warnings = appendProblems(append(effects, out.Warnings...), spared)
	return out, nil
}

// foresee returns what a plan does to the queues and exchanges of before.
func (svc *definitionService) foresee(ctx context.Context, report *definitions.Report, before *meta.State, prune bool) (*adminv1.Effects, error) {
	changes := report.Plan.Changes(before, prune)
	for _, c := range changes {
		c.Stepwise = report.Stepwise != ""
	}
	foreseen, err := svc.previews.effects(ctx, changes...)
	// The preview does not see all that a draft stores, such as owners.
	if warning := preview.Of(svc.broker, nil).DowngradeWarning(); report.EndsDowngrade && !slices.Contains(foreseen.Warnings, warning) {
		foreseen.Warnings = append(foreseen.Warnings, warning)
	}
	return foreseen, err
}

// executionStatus is toStatus with the whole text, which names the step and what has become of the rest.
func executionStatus(err error) error {
	_, ofStep := errors.AsType[*definitions.StepError](err)
	_, unfinished := errors.AsType[*definitions.UnfinishedError](err)
	if !ofStep && !unfinished {
		return toStatus(err)
	}
	whole := status.Convert(toStatus(err)).Proto()
	whole.Message = text(err.Error())
	return status.ErrorProto(whole)
}

func (svc *definitionService) ImportDefinitions(ctx context.Context, r *adminv1.ImportDefinitionsRequest) (*adminv1.ImportDefinitionsResponse, error) {
	// brokerctl 0.2.0 restores a backup by a request that equals its import of a file of this name.
	// A restore is the safe guess: the answer warns of links that are held back, and that release
	// neither started links nor had the limits that a restore is exempt from.
	restores := r.GetFile() == "definitions.json" && (r.HoldBackLinks == nil || r.GetHoldBackLinks())
	if restores {
		ctx = cluster.Restore(ctx)
		if err := svc.dropOutdatedQueues(ctx, r); err != nil {
			return nil, toStatus(err)
		}
	}
	if restores || r.GetHoldBackLinks() {
		ctx = cluster.HoldBack(ctx)
	}
	o := definitions.ApplyOptions{Spread: r.GetSpreadLeaders(), SkipRefused: restores || r.GetSkipInvalid()}
	p, err := svc.apply(ctx, r, r.GetSkipInvalid(), o)
	return &adminv1.ImportDefinitionsResponse{Plan: p}, err
}

func (svc *definitionService) ApplyDefinitions(ctx context.Context, r *adminv1.ApplyDefinitionsRequest) (*adminv1.ApplyDefinitionsResponse, error) {
	p, err := svc.apply(ctx, r, false, definitions.ApplyOptions{Prune: r.GetPrune(), DryRun: r.GetDryRun(), Force: r.GetForce(),
		Terms: definitions.Terms{Owner: r.GetOwner(), Alter: r.GetAlter()}, Fingerprint: r.GetFingerprint()})
	return &adminv1.ApplyDefinitionsResponse{Plan: p}, err
}

func appendProblems(list []string, problems []*definitions.Problem) []string {
	for _, p := range problems {
		list = append(list, text(p.Error()))
	}
	return list
}
