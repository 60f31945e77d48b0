package definitions

import (
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/redact"
)

// Diff returns a step for each definition, and a deletion for each other object in the sections
// that d has; see also [Terms]. Each plain-text password is hashed for comparison, which takes about 20 ms.
//
// The error is an [Errors]: dangling references, too many queues, or [Definitions.Detached].
func Diff(s *meta.State, d *Definitions) (Plan, error) {
	if d.detached {
		return nil, Errors{{Text: "definitions of one vhost; say into which vhost they go"}}
	}
	have := index(collect(s, d.VHost, true))
	c := check(s, d, false)
	if err := c.wrong.err(); err != nil {
		return nil, err
	}
	var plan Plan
	for _, k := range kinds {
		plan = slices.Grow(plan, len(d.items[k]))
		for _, i := range d.items[k] {
			if lacksLogExchange(s, i) {
				continue
			}
			plan = append(plan, compare(s, have[k][i.id()], i))
			step := &plan[len(plan)-1]
			if step.Action == Conflict && d.terms.Alter {
				alter(s, step)
			}
			d.assign(step)
		}
	}
	if d.terms.AddOnly {
		return plan, nil
	}
	if d.terms.Owner != "" && len(d.stray) > 0 {
		return nil, Errors(d.stray[:min(len(d.stray), maxProblems)])
	}
	return append(plan, deletions(s, d, c)...), nil
}

// Fit returns d without the definitions that Diff would refuse, which it adds to Skipped.
func Fit(s *meta.State, d *Definitions) *Definitions {
	if d.detached {
		return d
	}
	c := check(s, d, true)
	c.d.Skipped = append(slices.Clip(d.Skipped), c.wrong.all()...)
	return c.d
}

func index(d *Definitions) map[Kind]map[string]item {
	all := make(map[Kind]map[string]item, len(kinds))
	for _, k := range kinds {
		all[k] = make(map[string]item, len(d.items[k]))
		for _, i := range d.items[k] {
			all[k][i.id()] = i
		}
	}
	return all
}

func newStep(i item) Step {
	return Step{Kind: i.kind(), VHost: i.in(), Name: i.label(), item: i}
}

// compare returns the step from have, which is nil for a new object, to want.
func compare(s *meta.State, have, want item) Step {
	want = inherit(s, have, want)
	step := newStep(want)
	step.have = have
	if have == nil {
		step.Action = Create
		if p, ok := want.(*parameter); ok && p.isLimits() && p.fields()[0].Value == "{}" {
			step.Action = Unchanged // sets no limit
		}
		return step
	}
	old := withLimitsAs(have, want).fields()
	for i, f := range want.fields() {
		if f.Value == old[i].Value {
			continue
		}
		change := FieldChange{Field: f.Name, From: redact.Passwords(old[i].Value), To: redact.Passwords(f.Value)}
		if f.Name == secretField {
			change.From, change.To = "", ""
		}
		step.Changes = append(step.Changes, change)
	}
	switch {
	case len(step.Changes) == 0:
		step.Action = Unchanged
	case step.Kind == Queues || step.Kind == Exchanges:
		step.Action = Conflict
	default:
		step.Action = Update
	}
	return step
}

// withLimitsAs returns have with negative limits counting as they do in want.
func withLimitsAs(have, want item) item {
	switch want := want.(type) {
	case *user:
		u := *have.(*user)
		u.negativeLimits = want.negativeLimits
		return &u
	case *parameter:
		p := *have.(*parameter)
		p.negativeLimits = want.negativeLimits
		return &p
	}
	return have
}

// inherit fills in the fields that the file omits from the existing object.
func inherit(s *meta.State, have, want item) item {
	switch old := have.(type) {
	case *vhost:
		v := *want.(*vhost)
		if !v.given["description"] {
			v.Description = old.Description
		}
		if !v.given["tags"] {
			v.Tags = old.Tags
		}
		if !v.given["default_queue_type"] {
			v.DefaultQueueType = old.DefaultQueueType
		}
		if !v.given["tracing"] {
			v.Tracing = old.Tracing
		}
		if !v.given["protected_from_deletion"] {
			v.Protected = old.Protected
		}
		if !v.given[mergePolicies] {
			v.Policies = old.Policies
		}
		return &v
	case *queue:
		q := *want.(*queue)
		if v, ok := old.arguments().Get(queueType); ok && !q.typed {
			q.Type, q.Arguments = old.Type, table(q.Arguments).Set(queueType, v).Encode()
		}
		return &q
	case *user:
		u := *want.(*user)
		if u.limits == nil {
			u.limits = old.limits
		}
		if u.password != "" && meta.VerifyPassword(s.User(u.Name), u.password) {
			u.password, u.PasswordHash, u.HashAlgorithm = "", old.PasswordHash, old.HashAlgorithm
		}
		return &u
	}
	return want
}

// deletions returns steps for what d lacks, dependents first. Cascaded deletions need no step.
func deletions(s *meta.State, d *Definitions, c *checker) (plan Plan) {
	// Bindings that JSON cannot tell apart have one id, so each is looked up by its own.
	have := collect(s, d.VHost, false)
	have.OmitStaticShovels(s) // an export lacks them, so their absence says nothing
	going := map[Kind]map[string]bool{VHosts: {}, Users: {}, Exchanges: {}, Queues: {}}
	leftOut := func(i item) bool { return d.prunes(s, i) && c.want[i.kind()][i.id()] == nil }
	made := madeByBroker(s, d, leftOut)
	for _, k := range kinds {
		for _, i := range have.items[k] {
			if !leftOut(i) || going[VHosts][i.in()] || gone(i, going) || made.has(i) {
				continue
			}
			if g := going[k]; g != nil {
				g[i.id()] = true
			}
			step := newStep(i)
			step.Action = Delete
			step.neededBy = c.needed[k][i.id()]
			if owner := meta.ManagedBy(entityOf(i)); owner != d.terms.Owner {
				step.Why = "it belongs to " + quote(owner)
			}
			plan = append(plan, step)
		}
	}
	slices.Reverse(plan)
	return plan
}

// gone reports whether i is deleted along with a user, an exchange or a queue.
func gone(i item, going map[Kind]map[string]bool) bool {
	switch v := i.(type) {
	case *permission:
		return going[Users][v.User]
	case *topicPermission:
		return going[Users][v.User]
	case *binding:
		to := going[Queues]
		if v.DestinationKind == meta.ToExchange {
			to = going[Exchanges]
		}
		return going[Exchanges][join(v.VHost, v.Source)] || to[join(v.VHost, v.Destination)]
	}
	return false
}

// prunes reports whether d deletes an object of s that it leaves out.
func (d *Definitions) prunes(s *meta.State, i item) bool {
	switch p, _ := i.(*policy); {
	case i.kind() == VHosts && d.VHost != "":
		return false
	case d.terms.Owner != "":
		stored := s.Namesake(entityOf(i))
		return stored != nil && meta.ManagedBy(stored) == d.terms.Owner
	case p != nil && p.Operator && !d.sections[Parameters]: // that section lists them
		return false
	}
	return d.sections[i.kind()]
}
