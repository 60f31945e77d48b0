package definitions

import (
	"bytes"
	"context"
	"errors"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	rules "github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/routing"
)

// restriction keeps an exported shovel or upstream from gaining the rights of the administrator who
// imports it. Its fields stand beside the value, where RabbitMQ ignores them.
type restriction struct {
	disabled bool
	author   string // empty for an administrator
}

const disabledField, authorField = "brokerd_disabled", "brokerd_author"

func restrictionOf(p *meta.Parameter) restriction {
	if p.Author.Administrator || p.Component != "shovel" && p.Component != "federation-upstream" {
		return restriction{}
	}
	return restriction{!p.Enabled(), p.Author.Name}
}

func (f *fields) restriction() restriction {
	author, _ := f.optional(authorField)
	return restriction{f.flag(disabledField, false), author}
}

func (r restriction) write(w *objectWriter) {
	if r.disabled {
		w.flag(disabledField, true)
	}
	if r.author != "" {
		w.text(authorField, r.author)
	}
}

// CheckLinks returns the plan without the shovels and upstreams that the author of ctx cannot set,
// and the reasons. See cluster.WithAuthor. Restricted ones always stay, because the plan may yet
// create their authors; Apply stores those that it cannot enable disabled. The result overwrites p.
func (p Plan) CheckLinks(ctx context.Context, b *cluster.Broker) (valid Plan, wrong Errors) {
	valid = p[:0]
	for _, step := range p {
		if i, ok := step.item.(*parameter); ok && i.restriction == (restriction{}) && (step.Action == Create || step.Action == Update) {
			checked := i.Parameter
			if err := b.Authors().Authorize(ctx, &checked); err != nil {
				wrong = append(wrong, refusal(i.where(), i.path(), err))
				continue
			}
		}
		valid = append(valid, step)
	}
	return valid, wrong
}

// authored returns the context in which the parameter i is set. A user who is no administrator cannot
// name another author.
func (a *application) authored(ctx context.Context, i *parameter) context.Context {
	switch {
	case i.disabled:
		return cluster.HoldBack(ctx)
	case i.author != "" && a.o.User == nil:
		return cluster.WithAuthor(ctx, meta.Author{Name: i.author})
	}
	return ctx
}

// keepsInvalid reports whether the link i is stored disabled if err refuses it.
func (a *application) keepsInvalid(i *parameter, err error) bool {
	_, invalid := errors.AsType[*cluster.ArgumentError](err)
	return invalid && (a.o.KeepInvalidLinks || (i.author != "" && a.o.User == nil))
}

// putParameter stages a parameter.
func (a *application) putParameter(ctx context.Context, step *Step, i *parameter) error {
	p := i.Parameter
	p.ManagedBy = step.owner
	_, err := a.draft.PutParameter(a.authored(ctx, i), p)
	if a.keepsInvalid(i, err) {
		_, err = a.draft.PutParameter(cluster.HoldBack(ctx), p)
	}
	return err
}

// setsLink returns the shovel or upstream that a step sets, or nil.
func (a *application) setsLink(step *Step) *parameter {
	if i, ok := step.item.(*parameter); ok && step.sets("value") && a.b.Authors().Authored(i.Component) {
		return i
	}
	return nil
}

// checkLinkRoutes checks the links of a complete draft against its routes, by which one could feed itself.
func (a *application) checkLinkRoutes(ctx context.Context) error {
	ctx = cluster.WithTopology(ctx, a.coming())
	for n := range a.report.Plan {
		step := &a.report.Plan[n]
		if i := a.setsLink(step); i != nil {
			checked := i.Parameter
			if a.b.Authors().Authorize(a.authored(ctx, i), &checked) == nil {
				continue
			}
			if err := a.putParameter(ctx, step, i); err != nil { // it stores the link disabled, or refuses it
				return step.failed(err)
			}
		}
	}
	return nil
}

// enableLinks starts the links of a committed plan that were waiting for it to create their authors, and
// warns of those that stay disabled.
func (a *application) enableLinks(ctx context.Context) error {
	authors := a.b.Authors()
	for n := range a.report.Plan {
		step := &a.report.Plan[n]
		i := a.setsLink(step)
		if i == nil {
			continue
		}
		stored := a.b.State().Parameter(i.VHost, i.Component, i.Name)
		if stored == nil || stored.Enabled() || !bytes.Equal(stored.Value, i.Value) {
			continue
		}
		checked, why := *stored, ""
		if err := authors.Authorize(a.authored(ctx, i), &checked); err != nil {
			why = err.Error() + "; "
		} else if checked.Enabled() {
			if _, err := a.b.Admin().PutParameter(a.authored(ctx, i), *stored); err != nil {
				return step.failed(err)
			}
		}
		if disabled := authors.DisabledWarning(stored); disabled != "" {
			a.report.Warnings = append(a.report.Warnings, &Problem{Position: i.where().position(), Field: i.path(), Text: why + disabled})
		}
	}
	return nil
}

// comingTopology is the cluster.Topology of a complete draft. It compiles routes when they are asked for.
type comingTopology struct {
	state  *meta.State
	rules  rules.Rules
	routes map[string]*routing.VHost
}

func (a *application) coming() *comingTopology {
	return &comingTopology{a.draft.State(), a.b.PolicyRules(a.before), map[string]*routing.VHost{}}
}

func (t *comingTopology) State() *meta.State { return t.state }

func (t *comingTopology) Routes(vhost string) *routing.VHost {
	if _, ok := t.routes[vhost]; !ok {
		t.routes[vhost] = routesIn(t.state, vhost, t.rules)
	}
	return t.routes[vhost]
}
