package admin

import (
	"fmt"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// links reports the nodes that this one reaches only through a relay.
func (d *diagnosis) links() {
	for node, via := range d.api.Broker.Cluster().Relays() {
		name := d.api.nodeName(node)
		d.found("links", warning, &adminv1.Finding{Object: name, Finding: fmt.Sprintf("the link to node '%s' is cut", name),
			Evidence: fmt.Sprintf("node '%s' relays the traffic, and the two lose each other if it fails", d.api.nodeName(via)),
			Remedy:   "restore the network between the two nodes: check routes and firewalls for the port of cluster.listen"})
	}
}
