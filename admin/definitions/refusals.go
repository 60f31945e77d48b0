package definitions

import (
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
)

const administrator = "administrator"

// check refuses plans that would leave the cluster without what it needs.
func (a *application) check(plan Plan) error {
	var wrong problems
	administrators := make(map[string]bool)
	for u := range a.before.Users() {
		if slices.Contains(u.Tags, administrator) {
			administrators[u.Name] = true
		}
	}
	had := len(administrators) > 0
	for i := range plan {
		step := &plan[i]
		if !a.wanted(step.Action) {
			continue
		}
		if u, ok := step.item.(*user); ok {
			if step.Action != Delete && slices.Contains(u.Tags, administrator) {
				administrators[u.Name] = true
			} else {
				delete(administrators, u.Name)
			}
		}
		if step.Action == Delete {
			a.checkDeletion(step, &wrong)
		}
	}
	if had && len(administrators) == 0 {
		none := &Problem{Field: string(Users), Text: "no user with the tag " + administrator + " would be left; add one to the file"}
		if a.o.Prune {
			wrong.add(none)
		} else {
			none.Text = "no user with the tag " + administrator + " is left; on the node itself brokerctl needs none"
			a.report.Warnings = append(a.report.Warnings, none)
		}
	}
	return wrong.err()
}

func (a *application) checkDeletion(step *Step, wrong *problems) {
	p := &Problem{Field: string(step.Kind), Value: quote(step.Name)}
	switch i := step.item.(type) {
	case *vhost:
		if v := a.before.VHost(i.Name); v != nil && v.Protected {
			p.Text = "the vhost is protected from deletion; add it to the file, or take the protection away first"
		}
	case *user:
		if i.Name == a.o.Actor {
			p.Text = "would delete the user who makes the change; add it to the file, or let somebody else apply it"
		}
	}
	if n := step.neededBy; n != nil {
		p.Position = n.where().position()
		p.Text = fmt.Sprintf("would be deleted, but %s needs it; add it to %s", n.path(), step.Kind)
	}
	if p.Text != "" {
		wrong.add(p)
	}
}

// checkCascade refuses an owner's deletion that takes along what the owner has not applied. changes are
// all that the deletion does.
func (a *application) checkCascade(step *Step, changes []meta.Change, wrong *problems) {
	for _, c := range changes {
		if !c.Deleted() {
			continue
		}
		text, owner := "", meta.ManagedBy(c.Before)
		switch {
		case owner == a.o.Terms.Owner:
		case owner != "":
			text = fmt.Sprintf("which belongs to %s", quote(owner))
		case isTopology(a.before, c.Before):
			text = "which has no owner; delete that first"
		case step.Kind == Exchanges && !a.o.Force && isBindingFrom(c.Before, step.Name):
			text = "which has no owner; delete that first, or force the prune"
		}
		if text != "" {
			along := itemOf(c.Before)
			wrong.add(&Problem{Field: string(step.Kind), Value: quote(step.Name),
				Text: fmt.Sprintf("would be deleted, and with it the %s %s, %s", nouns[along.kind()], along.label(), text)})
			return
		}
	}
}

// checkFallbacks refuses the deletion of a dead-letter or alternate exchange that is still needed.
func (a *application) checkFallbacks(plan Plan, wrong *problems) {
	lost := a.draft.LostFallbacks()
	for i := range plan {
		step := &plan[i]
		if step.Action != Delete || step.Kind != Exchanges {
			continue
		}
		if sender, ok := lost[a.before.Exchange(step.VHost, step.Name)]; ok {
			wrong.add(&Problem{Field: string(Exchanges), Value: quote(step.Name),
				Text: "would be deleted, but " + sender + " passes messages on to it; keep it in the file, or force the prune"})
		}
	}
}

// isTopology reports whether e is a queue or an exchange that a client has declared to stay.
func isTopology(s *meta.State, e meta.Entity) bool {
	switch e := e.(type) {
	case *meta.Queue:
		return s.Lasts(e, meta.ThroughExport) && !e.AutoDelete && !ownQueue(e)
	case *meta.Exchange:
		return !e.BuiltIn() && !e.AutoDelete
	}
	return false
}

func isBindingFrom(e meta.Entity, exchange string) bool {
	b, ok := e.(*meta.Binding)
	return ok && b.Source == exchange
}

// refuseConflicts returns the error for conflicts that refuse a whole plan.
func refuseConflicts(conflicts []Step) error {
	var wrong problems
	for i := range conflicts {
		step := &conflicts[i]
		wrong.add(&Problem{Position: step.Position(), Field: step.item.path(), Value: quote(step.Name),
			Text: "is in conflict, so nothing was applied: " + step.Differences()})
	}
	return wrong.err()
}
