package definitions

import (
	"slices"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	rules "github.com/brokerd/brokerd/cluster/policy"
)

// settingsChanges describes a plan to the guards of undo. They must see it as a whole: one step may
// end undo, and another discard messages.
func (p Plan) settingsChanges(s *meta.State, prune bool) (list []cluster.SettingsChange) {
	defaults := slices.ContainsFunc(p, func(step Step) bool {
		item, ok := step.item.(*parameter)
		return ok && item.HoldsUndoDefaults() && step.Action != Unchanged && step.Action != Conflict && (prune || step.Action != Delete)
	})
	for _, c := range p.Changes(s, prune) {
		change := cluster.SettingsChange{VHost: c.VHost, Merge: c.Merge, Deleted: map[string]bool{}, Defaults: defaults}
		for _, q := range c.Deletes.Queues {
			change.Deleted[q.Name] = true
		}
		for _, q := range c.Alters.Queues {
			if change.Arguments == nil {
				change.Arguments = map[string][]byte{}
			}
			change.Arguments[q.Name] = q.Arguments
		}
		for _, put := range c.Put {
			change.Policies = append(change.Policies, rules.Step{After: put})
		}
		for _, dropped := range c.Drop {
			change.Policies = append(change.Policies, rules.Step{Before: dropped})
		}
		list = append(list, change)
	}
	return list
}
