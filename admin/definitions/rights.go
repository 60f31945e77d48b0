package definitions

import (
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/shovel"
)

// Tags that the steps of a plan can need.
const (
	NeedsPolicymaker   = "policymaker"
	NeedsAdministrator = administrator
)

// CheckTags calls require for each step that needs a tag beyond the access to its vhost, and returns the
// first error. what names the kind of object, but not the object, which the user may not see. The tags
// are those of the calls that change one object. Execute checks the permissions for the topology.
func (p Plan) CheckTags(require func(tag, what string) error) error {
	for i := range p {
		if tag, what := p[i].needs(); tag != "" {
			if err := require(tag, what); err != nil {
				return err
			}
		}
	}
	return nil
}

// needs returns no tag for an unchanged object that the user could list. A parameter is hidden even then,
// or a comparison could test guesses of its passwords.
func (s *Step) needs() (tag, what string) {
	changes := s.Action != Unchanged
	switch i := s.item.(type) {
	case *exchange, *queue, *binding:
	case *vhost:
		if changes {
			return NeedsAdministrator, "the properties of a vhost"
		}
	case *policy:
		if changes && i.Operator {
			return NeedsAdministrator, "operator policies"
		}
		if changes {
			return NeedsPolicymaker, "policies"
		}
	case *parameter:
		return s.parameterNeeds(i)
	default:
		return NeedsAdministrator, "users and permissions"
	}
	return "", ""
}

func (s *Step) parameterNeeds(p *parameter) (tag, what string) {
	var stored *meta.Parameter
	if have, ok := s.have.(*parameter); ok {
		stored = &have.Parameter
	}
	switch {
	case p.global():
		return NeedsAdministrator, "global parameters"
	case p.isLimits() && s.Action == Unchanged:
		return "", ""
	case p.isLimits():
		return NeedsAdministrator, "the limits of a vhost"
	case shovel.IsStatic(&p.Parameter), shovel.IsStatic(stored):
		return NeedsAdministrator, "a static shovel"
	}
	return NeedsPolicymaker, "parameters"
}
