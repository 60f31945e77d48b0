package admin

import (
	"cmp"
	"context"
	"log/slog"
	"slices"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/cluster"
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

// plan parses files and compares them with the cluster. skip leaves out invalid entries.
func (svc *definitionService) plan(ctx context.Context, files []definitions.File, vhost string, skip bool) (definitions.Plan, *definitions.Definitions, error) {
	s := svc.broker.State()
	ctx = definitions.For(ctx, svc.broker)
	d, err := definitions.ParseFiles(ctx, files, skip)
	if err != nil {
		return nil, nil, definitions.AllMistakes(ctx, s, files, vhost, err)
	}
	if vhost != "" {
		if s.VHost(vhost) == nil {
			return nil, nil, noVHost(vhost)
		}
		if d, err = d.In(vhost); err != nil {
			return nil, nil, violation("vhost", "%v", err)
		}
	}
	if d.Detached() {
		return nil, nil, violation("vhost", "want a virtual host: the file has the definitions of one and does not say which")
	}
	if skip {
		d = definitions.Fit(s, d)
	}
	p, err := definitions.Diff(s, d)
	if err != nil {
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
		if len(out.Steps) < maxSteps {
			out.Steps = append(out.Steps, &adminv1.DefinitionStep{Action: definitionActions[step.Action], Kind: definitionKinds[step.Kind],
				Vhost: text(step.VHost), Name: text(step.Name), Text: text(step.String())})
		}
	}
	out.Warnings = appendProblems(out.Warnings, d.Warnings)
	out.Skipped = appendProblems(out.Skipped, d.Skipped)
	return out
}

func (svc *definitionService) DiffDefinitions(ctx context.Context, r *adminv1.DiffDefinitionsRequest) (*adminv1.DiffDefinitionsResponse, error) {
	p, d, err := svc.plan(ctx, filesOf(r), r.GetVhost(), false)
	if err != nil {
		return nil, toStatus(err)
	}
	out := planOf(p, d, r.GetPrune())
	out.Warnings = appendProblems(out.Warnings, p.TypeWarnings(svc.broker))
	out.Effects, err = svc.previews.effects(ctx, p.Changes(svc.broker.State(), r.GetPrune())...)
	return &adminv1.DiffDefinitionsResponse{Plan: out}, toStatus(err)
}

func (svc *definitionService) apply(ctx context.Context, files []definitions.File, vhost string, skip bool, o definitions.ApplyOptions) (*adminv1.DefinitionPlan, error) {
	p, d, err := svc.plan(ctx, files, vhost, skip)
	if err != nil {
		return nil, toStatus(err)
	}
	foreseen, err := svc.previews.effects(ctx, p.Changes(svc.broker.State(), o.Prune)...)
	if err != nil {
		return nil, toStatus(err)
	}
	o.Actor = callerOf(ctx).user.Name
	report, err := definitions.Apply(actor(ctx), svc.broker, p, o)
	if err != nil {
		return nil, toStatus(err)
	}
	out := planOf(p, d, o.Prune)
	out.Effects = foreseen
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
	out.Warnings = append(effects, out.Warnings...)
	return out, nil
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
	p, err := svc.apply(ctx, filesOf(r), r.GetVhost(), r.GetSkipInvalid(), definitions.ApplyOptions{Spread: r.GetSpreadLeaders()})
	return &adminv1.ImportDefinitionsResponse{Plan: p}, err
}

func (svc *definitionService) ApplyDefinitions(ctx context.Context, r *adminv1.ApplyDefinitionsRequest) (*adminv1.ApplyDefinitionsResponse, error) {
	p, err := svc.apply(ctx, filesOf(r), r.GetVhost(), false,
		definitions.ApplyOptions{Prune: r.GetPrune(), DryRun: r.GetDryRun()})
	return &adminv1.ApplyDefinitionsResponse{Plan: p}, err
}

func appendProblems(list []string, problems []*definitions.Problem) []string {
	for _, p := range problems {
		list = append(list, text(p.Error()))
	}
	return list
}
