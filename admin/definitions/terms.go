package definitions

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Terms say how Diff compares definitions with a state.
type Terms struct {
	// Owner, if not empty, gets the objects of the definitions. Only its own objects are deleted, in
	// all sections.
	Owner string
	// Alter changes the arguments of queues and exchanges where that is possible.
	Alter bool
	// AddOnly leaves out the deletions.
	AddOnly bool
}

// refusesConflicts reports whether a plan with a conflict is refused. Without terms the rest is applied,
// as in RabbitMQ.
func (t Terms) refusesConflicts() bool { return t.Owner != "" || t.Alter }

// Under returns d for a Diff on these terms.
func (d *Definitions) Under(t Terms) *Definitions {
	next := *d
	next.terms = t
	return &next
}

const ownerChange = "owner"

// HandOver ends the reason for a conflict of owners.
const HandOver = "who can hand it over with " + ownerField

// onlyOwner reports whether the step changes nothing but who manages its object.
func (s *Step) onlyOwner() bool {
	return s.Action == Update && len(s.Changes) == 1 && s.Changes[0].Field == ownerChange
}

// assign decides who manages the object of a step afterwards. An entry may name an owner of its own, as
// those of an export do. That is also how one owner hands an object to another.
func (d *Definitions) assign(step *Step) {
	applying, present := d.terms.Owner, ""
	wanted := cmp.Or(meta.ManagedBy(entityOf(step.item)), applying)
	if wanted == "" {
		return
	}
	if step.have == nil {
		step.owner = wanted
		return
	}
	if x, ok := step.have.(*exchange); ok && x.BuiltIn() {
		return
	}
	present = meta.ManagedBy(entityOf(step.have))
	foreign := present != "" && present != cmp.Or(applying, wanted) && !d.restores
	// Several teams may list their common vhost, and the file of one vhost cannot leave it out.
	shared := step.Kind == VHosts && (foreign || (d.VHost != "" && !d.restores))
	switch {
	case step.Action == Unchanged && (present == wanted || shared):
	case foreign:
		step.Action, step.Why = Conflict, "it belongs to "+quote(present)+", "+HandOver
	case present != wanted && !shared && step.Action != Conflict:
		step.Action, step.owner = Update, wanted
		step.Changes = append(step.Changes, FieldChange{Field: ownerChange, From: quoted(present), To: quoted(wanted)})
	}
}

// alter turns the conflict of a queue or an exchange into an update, or says why it stays one.
func alter(s *meta.State, step *Step) {
	if i := slices.IndexFunc(step.Changes, func(c FieldChange) bool { return c.Field != "arguments" }); i >= 0 {
		step.Why = fmt.Sprintf("%s cannot change in place", step.Changes[i].Field)
		return
	}
	var c meta.Command
	var err error
	switch want := step.item.(type) {
	case *queue:
		c, err = cluster.QueueAlteration(s, s.Queue(want.VHost, want.Name), want.typedArguments())
	case *exchange:
		c, err = cluster.ExchangeAlteration(s, s.Exchange(want.VHost, want.Name), table(want.Arguments))
	}
	after := meta.NewDraft(s)
	if err == nil {
		_, err = after.Apply(c)
	}
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		step.Why = refusal.Text
		return
	}
	if err != nil {
		step.Why = err.Error()
		return
	}
	altered := itemOf(after.State().Namesake(entityOf(step.item)))
	if compare(s, altered, step.item).Action != Unchanged { // or no later diff would pass
		step.Why = "the type differs, and only a conversion changes that; name the present one in the file, or none"
		return
	}
	step.Action, step.altered = Update, entityOf(altered)
}

// typedArguments returns the arguments of q, with its type if the file names that.
func (q *queue) typedArguments() wire.Table {
	if q.typed {
		return slices.Clone(q.arguments()).Set(queueType, wire.String(q.Type))
	}
	return q.arguments()
}

// entityOf returns the entity inside an item.
func entityOf(i item) meta.Entity {
	switch i := i.(type) {
	case *vhost:
		return &i.VHost
	case *user:
		return &i.User
	case *permission:
		return &i.Permission
	case *topicPermission:
		return &i.TopicPermission
	case *parameter:
		return &i.Parameter
	case *policy:
		return &i.Policy
	case *exchange:
		return &i.Exchange
	case *queue:
		return &i.Queue
	case *binding:
		return &i.Binding
	}
	return nil
}

// itemOf is the inverse of entityOf. It returns nil for what no file can define.
func itemOf(entity meta.Entity) item {
	switch e := entity.(type) {
	case *meta.VHost:
		return &vhost{VHost: *e}
	case *meta.User:
		return &user{User: *e}
	case *meta.Permission:
		return &permission{Permission: *e}
	case *meta.TopicPermission:
		return &topicPermission{TopicPermission: *e}
	case *meta.Parameter:
		return &parameter{Parameter: *e}
	case *meta.Policy:
		return &policy{Policy: *e}
	case *meta.Exchange:
		return &exchange{Exchange: *e}
	case *meta.Queue:
		return &queue{Queue: *e}
	case *meta.Binding:
		return &binding{Binding: *e}
	}
	return nil
}
