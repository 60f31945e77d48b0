package definitions

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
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
// create their authors; Apply stores those that it cannot enable disabled.
func (p Plan) CheckLinks(ctx context.Context, b *cluster.Broker) (valid Plan, wrong Errors) {
	valid = make(Plan, 0, len(p))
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

// reviewLinks checks the links of a committed plan again, and warns of those that do not start. Their
// checks see only the running cluster, and the plan may have created their authors, or a route by which
// one feeds itself.
func (a *application) reviewLinks(ctx context.Context) (refused error) {
	authors := a.b.Authors()
	for n := range a.report.Plan {
		step := &a.report.Plan[n]
		i, ok := step.item.(*parameter)
		if !ok || !step.sets("value") || !authors.Authored(i.Component) {
			continue
		}
		stored := a.b.State().Parameter(i.VHost, i.Component, i.Name)
		if stored == nil || !bytes.Equal(stored.Value, i.Value) {
			continue // somebody else has changed it since
		}
		checked, as, why := *stored, a.authored(ctx, i), ""
		if err := authors.Authorize(as, &checked); err != nil {
			as, why = cluster.HoldBack(ctx), err.Error()+"; "
			if !a.keepsInvalid(i, err) {
				refused = cmp.Or(refused, step.failed(fmt.Errorf("%w; it is stored disabled", err)))
			}
		}
		if checked.Enabled() != stored.Enabled() {
			if _, err := a.b.Admin().PutParameter(as, *stored); err != nil {
				return step.failed(err)
			}
		}
		if disabled := authors.DisabledWarning(stored); disabled != "" {
			a.report.Warnings = append(a.report.Warnings, &Problem{Position: i.where().position(), Field: i.path(), Text: why + disabled})
		}
	}
	return refused
}
