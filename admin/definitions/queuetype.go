package definitions

import (
	"fmt"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
)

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
				"remove the field from the file, and after an import run brokerctl vhosts set '%[2]s' --default-queue-type quorum", effect, v.Name)})
	}
	return list
}
