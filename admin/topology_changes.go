package admin

import (
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// encodedChange is a change as all watchers get it.
type encodedChange struct {
	vhost string
	field []byte // one element of WatchTopologyResponse.changes, with its tag
}

// encodedChanges returns the changes of r that alter a definition. The first watcher encodes them.
func encodedChanges(r *meta.Revision) []encodedChange {
	return r.Memo(func() any {
		var list []encodedChange
		for _, c := range r.Changes {
			vhost, changes := topologyChanges(c)
			for _, one := range changes {
				// Only a text that is not UTF-8 can fail, and the definitions have passed through text.
				field, _ := proto.Marshal(&adminv1.WatchTopologyResponse{Changes: []*adminv1.TopologyChange{one}})
				list = append(list, encodedChange{vhost, field})
			}
		}
		return list
	}).([]encodedChange)
}

// topologyChanges returns how c changes the lists.
func topologyChanges(c meta.Change) (vhost string, list []*adminv1.TopologyChange) {
	vhost, change := definitionIn(c.Entity())
	if c.Before != nil && c.After != nil {
		if _, was := definitionIn(c.Before); proto.Equal(was, change) { // a move, for example
			return vhost, nil
		}
	}
	change.Deleted = c.Deleted()
	if change.GetVhost() == nil || !(c.Created() || c.Deleted()) {
		return vhost, []*adminv1.TopologyChange{change}
	}
	// The list of exchanges has the default exchange, which is not stored.
	_, exchange := definitionIn(defaultExchange(vhost))
	exchange.Deleted = c.Deleted()
	if c.Deleted() {
		return vhost, []*adminv1.TopologyChange{exchange, change}
	}
	return vhost, []*adminv1.TopologyChange{change, exchange}
}

// definitionIn returns a change that puts e, which is part of a meta.Revision.
func definitionIn(e meta.Entity) (vhost string, out *adminv1.TopologyChange) {
	out = new(adminv1.TopologyChange)
	switch e := e.(type) {
	case *meta.VHost:
		vhost, out.Object = e.Name, &adminv1.TopologyChange_Vhost{Vhost: vhostDefinition(e)}
	case *meta.Exchange:
		vhost, out.Object = e.VHost, &adminv1.TopologyChange_Exchange{Exchange: exchangeDefinition(e)}
	case *meta.Queue:
		vhost, out.Object = e.VHost, &adminv1.TopologyChange_Queue{Queue: defineQueue(new(adminv1.Queue), e)}
	case *meta.Binding:
		vhost, out.Object = e.VHost, &adminv1.TopologyChange_Binding{Binding: bindingOf(e)}
	case *meta.Policy:
		vhost, out.Object = e.VHost, &adminv1.TopologyChange_Policy{Policy: policyOf(e)}
	}
	return vhost, out
}
