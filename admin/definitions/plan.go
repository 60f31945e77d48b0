package definitions

import (
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/shell"
)

// Action says what a step does.
type Action string

// The actions.
const (
	Create    Action = "create"
	Update    Action = "update"
	Delete    Action = "delete"    // only with ApplyOptions.Prune
	Unchanged Action = "unchanged" // the object already matches
	Conflict  Action = "conflict"  // the object differs or has another owner, and is left unchanged
)

// FieldChange is a field that differs. Values are JSON; those of secrets are empty.
type FieldChange struct {
	Field string `json:"field"`
	From  string `json:"from,omitempty"`
	To    string `json:"to,omitempty"`
}

// Step is the planned action for one definition.
type Step struct {
	Action  Action        `json:"action"`
	Kind    Kind          `json:"kind"`
	VHost   string        `json:"vhost,omitempty"`
	Name    string        `json:"name"` // for display; of a binding, its ends, key and arguments
	Changes []FieldChange `json:"changes,omitempty"`
	// Why says what stands in the way of a conflict. Of a deletion, it names an owner who did not ask for it.
	Why string `json:"why,omitempty"`

	item    item
	have    item        // the object that item replaces, or nil
	owner   string      // who gets the object; empty if that does not change
	altered meta.Entity // the queue or exchange after an update of its arguments, or nil
	// neededBy is a definition that refers to the object to be deleted.
	neededBy item
}

// Position returns the definition's place in its file, or zero for a deletion.
func (s *Step) Position() Position { return s.item.where().position() }

// WithPolicies returns a plan that also puts some policies. They come right after the vhosts, so that the
// new queues follow them.
func (p Plan) WithPolicies(list []*meta.Policy) Plan {
	var vhosts, added, rest Plan
	for _, step := range p {
		if step.Kind == VHosts {
			vhosts = append(vhosts, step)
		} else {
			rest = append(rest, step)
		}
	}
	for _, put := range list {
		added = append(added, Step{Action: Create, Kind: Policies, VHost: put.VHost, Name: put.Name, item: &policy{Policy: *put}})
	}
	return slices.Concat(vhosts, added, rest)
}

var marks = map[Action]string{Create: "+", Update: "~", Delete: "-", Unchanged: "=", Conflict: "!"}

var nouns = map[Kind]string{VHosts: "vhost", Users: "user", Permissions: "permission", TopicPermissions: "topic permission",
	Parameters: "parameter", GlobalParameters: "global parameter", Policies: "policy", Exchanges: "exchange", Queues: "queue",
	Bindings: "binding"}

// String returns one line, such as "~ policy ttl in vhost /: priority 0 -> 1".
func (s *Step) String() string {
	var b strings.Builder
	b.WriteString(marks[s.Action] + " " + s.Subject())
	if text := s.Differences(); text != "" {
		b.WriteString(": " + text)
	}
	if s.Action == Conflict {
		b.WriteString(" (left as it is)")
	}
	return b.String()
}

// Subject names the definition, such as "policy ttl in vhost /".
func (s *Step) Subject() string {
	if s.VHost == "" {
		return nouns[s.Kind] + " " + s.Name
	}
	return nouns[s.Kind] + " " + s.Name + " in vhost " + s.VHost
}

// Differences returns the changes and Why in words.
func (s *Step) Differences() string {
	parts := make([]string, len(s.Changes))
	for i, c := range s.Changes {
		parts[i] = c.Field
		if c.From != "" || c.To != "" {
			parts[i] += fmt.Sprintf(" %s -> %s", c.From, c.To)
		}
	}
	text := strings.Join(parts, ", ")
	if text != "" && s.Why != "" {
		return text + "; " + s.Why
	}
	return text + s.Why
}

// Plan is an immutable list of steps in dependency order, followed by deletions in reverse.
type Plan []Step

// Counts is how many steps there are of each action.
type Counts struct {
	Create    int `json:"create"`
	Update    int `json:"update"`
	Delete    int `json:"delete"`
	Unchanged int `json:"unchanged"`
	Conflict  int `json:"conflict"`
}

func (c *Counts) of(a Action) *int {
	switch a {
	case Create:
		return &c.Create
	case Update:
		return &c.Update
	case Delete:
		return &c.Delete
	case Conflict:
		return &c.Conflict
	}
	return &c.Unchanged
}

// TypeWarnings names the vhosts whose definition turns a default of quorum queues into classic
// ones. RabbitMQ exports "classic" also for vhosts without a chosen type, so that is seldom meant.
// Call it before the plan is applied.
func (p Plan) TypeWarnings(b *cluster.Broker) (list []*Problem) {
	for i := range p {
		v, ok := p[i].item.(*vhost)
		if !ok || p[i].Action == Delete || !v.given["default_queue_type"] || v.DefaultQueueType != meta.TypeClassic {
			continue
		}
		var effect string
		switch meta.TypeQuorum {
		case b.QueueTypeIn(""):
			effect = "overrides the cluster's queue.default_type"
		case b.QueueTypeIn(v.Name):
			effect = "replaces the vhost's default"
		default:
			continue
		}
		list = append(list, &Problem{Position: p[i].Position(), Field: "default_queue_type", Value: quote(meta.TypeClassic),
			Text: fmt.Sprintf("%s, quorum: queues declared in vhost '%s' without a type will have one copy. To keep quorum, "+
				"remove the field from the file, and after an import run %s", effect, v.Name,
				shell.Offer(b.ClusterID(), "vhosts set", v.Name).With("default-queue-type", meta.TypeQuorum))})
	}
	return list
}
