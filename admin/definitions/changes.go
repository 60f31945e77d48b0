package definitions

import (
	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Changes returns, for each vhost, the steps that change its policies or its topology.
func (p Plan) Changes(s *meta.State, prune bool) (list []*preview.Change) {
	byVHost, defaultTypes := map[string]*preview.Change{}, map[string]string{}
	in := func(vhost string) *preview.Change {
		if byVHost[vhost] == nil {
			byVHost[vhost] = &preview.Change{VHost: vhost}
			list = append(list, byVHost[vhost])
		}
		return byVHost[vhost]
	}
	for _, step := range p {
		deletes := step.Action == Delete
		if step.Action == Unchanged || step.Action == Conflict || step.onlyOwner() || (deletes && !prune) {
			continue
		}
		topology := func() *preview.Topology {
			switch {
			case deletes:
				return &in(step.VHost).Deletes
			case step.altered != nil:
				return &in(step.VHost).Alters
			}
			return &in(step.VHost).Creates
		}
		if step.altered != nil {
			step.item = itemOf(step.altered)
		}
		switch i := step.item.(type) {
		case *vhost:
			defaultTypes[i.Name] = i.DefaultQueueType
			if deletes {
				in(i.Name).Removed = true
			} else if i.given[mergePolicies] {
				in(i.Name).Merge = new(i.MergesPolicies())
			}
		case *policy:
			if c := in(i.VHost); deletes {
				c.Drop = append(c.Drop, &i.Policy)
			} else {
				c.Put = append(c.Put, &i.Policy)
			}
		case *parameter:
			if deletes && i.VHost != "" {
				c := in(i.VHost)
				c.Unset = append(c.Unset, &i.Parameter)
			} else if !deletes && s.WouldClose(meta.PutParameter{Parameter: i.Parameter}) {
				c := in(i.VHost)
				c.Parameters = append(c.Parameters, i.Parameter)
			}
		case *exchange:
			t := topology()
			t.Exchanges = append(t.Exchanges, &i.Exchange)
		case *queue:
			t, q := topology(), i.Queue
			if step.Action == Create && !i.typed && q.Durable && !q.AutoDelete {
				q.Type = defaultTypes[q.VHost]
			}
			t.Queues = append(t.Queues, &q)
		case *binding:
			t := topology()
			t.Bindings = append(t.Bindings, &i.Binding)
		}
	}
	return list
}
