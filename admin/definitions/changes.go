package definitions

import (
	"slices"

	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Changes returns, for each vhost of s, the steps that affect its existing queues and exchanges.
func (p Plan) Changes(s *meta.State, prune bool) (list []*preview.Change) {
	byVHost := map[string]*preview.Change{}
	in := func(vhost string) *preview.Change {
		if byVHost[vhost] == nil {
			byVHost[vhost] = &preview.Change{VHost: vhost, Deleted: map[string]bool{}}
			list = append(list, byVHost[vhost])
		}
		return byVHost[vhost]
	}
	for _, step := range p {
		deletes := step.Action == Delete
		if step.Action == Unchanged || step.Action == Conflict || deletes && !prune {
			continue
		}
		switch i := step.item.(type) {
		case *vhost:
			if deletes {
				for q := range s.QueuesIn(i.Name) {
					in(i.Name).Deleted[q.Name] = true
				}
			} else if i.given[mergePolicies] {
				in(i.Name).Merge = new(i.MergesPolicies())
			}
		case *policy:
			if c := in(i.VHost); deletes {
				c.Drop = append(c.Drop, &i.Policy)
			} else {
				c.Put = append(c.Put, &i.Policy)
			}
		case *queue:
			if deletes {
				in(i.VHost).Deleted[i.Name] = true
			}
		}
		if step.Action == Create && (step.Kind == Queues || step.Kind == Bindings) {
			in(step.VHost).Adds = true
		}
	}
	return slices.DeleteFunc(list, func(c *preview.Change) bool {
		return s.VHost(c.VHost) == nil || len(c.Put)+len(c.Drop)+len(c.Deleted) == 0 && c.Merge == nil
	})
}
