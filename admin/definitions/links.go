package definitions

import (
	"context"
	"errors"

	"github.com/brokerd/brokerd/cluster"
)

// links is the last phase. A shovel or an upstream starts at once, and would otherwise declare the
// file's queues with other arguments, or publish before their bindings exist.
const links Kind = "links"

// CheckLinks returns the plan without the shovels and upstreams that the author of ctx cannot set,
// and the reasons. See cluster.WithAuthor.
func (p Plan) CheckLinks(ctx context.Context, b *cluster.Broker) (valid Plan, wrong Errors) {
	valid = make(Plan, 0, len(p))
	for _, step := range p {
		if i, ok := step.item.(*parameter); ok && (step.Action == Create || step.Action == Update) {
			checked := i.Parameter
			if err := b.Authorize(ctx, &checked); err != nil {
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
	_, err := a.b.PutParameter(ctx, i.Parameter)
	why := ""
	if _, invalid := errors.AsType[*cluster.ArgumentError](err); invalid && a.o.KeepInvalidLinks {
		why = err.Error() + "; "
		_, err = a.b.PutParameter(cluster.HoldBack(ctx), i.Parameter)
	}
	if disabled := a.b.DisabledWarning(&i.Parameter); err == nil && disabled != "" {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.report.Warnings = append(a.report.Warnings, &Problem{Position: i.where().position(), Field: i.path(), Text: why + disabled})
	}
	return err
}
