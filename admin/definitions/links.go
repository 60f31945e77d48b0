package definitions

import (
	"context"
	"errors"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
)

// links is the last phase. A shovel or an upstream starts at once, and would otherwise declare the
// file's queues with other arguments, or publish before their bindings exist.
const links Kind = "links"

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

// putParameter sets a parameter, and warns if it is a link that does not start.
func (a *application) putParameter(ctx context.Context, i *parameter) error {
	if i.disabled {
		ctx = cluster.HoldBack(ctx)
	} else if i.author != "" {
		ctx = cluster.WithAuthor(ctx, meta.Author{Name: i.author})
	}
	_, err := a.b.Admin().PutParameter(ctx, i.Parameter)
	why := ""
	if _, invalid := errors.AsType[*cluster.ArgumentError](err); invalid && (a.o.KeepInvalidLinks || i.author != "") {
		why = err.Error() + "; "
		_, err = a.b.Admin().PutParameter(cluster.HoldBack(ctx), i.Parameter)
	}
	if disabled := a.b.Authors().DisabledWarning(&i.Parameter); err == nil && disabled != "" {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.report.Warnings = append(a.report.Warnings, &Problem{Position: i.where().position(), Field: i.path(), Text: why + disabled})
	}
	return err
}
