package definitions

import (
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
)

// Only returns the definitions of some vhosts, with the users who may use them.
func (d *Definitions) Only(vhosts []string) *Definitions {
	permitted := make(map[string]bool)
	for _, i := range d.items[Permissions] {
		if slices.Contains(vhosts, i.in()) {
			permitted[i.(*permission).User] = true
		}
	}
	part := newDefinitions()
	for _, k := range kinds {
		for _, i := range d.items[k] {
			wanted := slices.Contains(vhosts, ownerOf(i))
			switch i := i.(type) {
			case *user:
				wanted = permitted[i.Name]
			case *topicPermission:
				wanted = wanted && permitted[i.User]
			}
			if wanted {
				part.add(i)
			}
		}
	}
	return part
}

// Entry is one definition on its way to another broker.
type Entry struct {
	Kind   Kind
	Name   string
	Object string // names it in a sentence
	// Action is Create, Update or Unchanged, by what the other broker has.
	Action Action
	// NoPassword marks a user whose password has not survived a translation.
	NoPassword bool
	// PasswordThere says that the other broker has the user with a password.
	PasswordThere bool

	// These are set for their kinds.
	Policy    *meta.Policy
	Parameter *meta.Parameter
	Topic     *meta.TopicPermission
	// Replaces is the value of the other broker's parameter, if it has one.
	Replaces []byte

	item item
}

// Entries lists d in the order of its dependencies, compared with the definitions of another broker.
func (d *Definitions) Entries(other *Definitions) (list []Entry) {
	for _, k := range kinds {
		existing := make(map[string]item)
		for _, i := range other.items[k] {
			existing[i.id()] = i
		}
		for _, i := range d.items[k] {
			e := Entry{Kind: k, Name: i.label(), Object: describe(i), Action: Create, item: i}
			if old := existing[i.id()]; old != nil && same(old, i) {
				e.Action = Unchanged
			} else if old != nil {
				e.Action = Update
			}
			switch i := i.(type) {
			case *user:
				old, ok := existing[i.id()].(*user)
				e.NoPassword, e.PasswordThere = i.withheld, ok && len(old.PasswordHash) > 0
			case *policy:
				e.Policy = &i.Policy
			case *topicPermission:
				e.Topic = &i.TopicPermission
			case *parameter:
				e.Parameter = &i.Parameter
				if old, ok := existing[i.id()].(*parameter); ok {
					e.Replaces = old.Value
				}
			}
			list = append(list, e)
		}
	}
	return list
}

// WithValue returns the entry of a parameter with another value.
func (e Entry) WithValue(value []byte) Entry {
	p := *e.item.(*parameter)
	p.Value = value
	e.item, e.Parameter = &p, &p.Parameter
	return e
}

// File returns a definitions file with nothing but e.
func (e Entry) File() []byte {
	d := newDefinitions()
	d.add(e.item)
	return d.AppendJSON(nil)
}
