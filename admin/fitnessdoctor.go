package admin

import (
	"fmt"

	"github.com/brokerd/brokerd/cluster/membership"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// unfitRemedies say what to do about an unfit node. For other causes its reason does.
var unfitRemedies = map[membership.Cause]string{
	membership.CauseDisk:   "look at the disk and at the kernel's log; the node returns by itself when the disk works, unless the evidence asks for a restart",
	membership.CauseBehind: "look at the node's disk, load and network; it returns by itself when it has caught up",
}

// fitness reports why this node serves no clients although it runs.
func (d *diagnosis) fitness() {
	u := d.api.Broker.Cluster().Unfit()
	if u == nil {
		return
	}
	remedy, known := unfitRemedies[u.Cause]
	if !known {
		remedy = "follow the evidence; the runbook has the steps"
	}
	d.found("fitness", critical, &adminv1.Finding{Object: d.node, Finding: fmt.Sprintf("node '%s' is unfit to serve", d.node),
		Evidence: unfitText(u), Remedy: remedy})
}

// cannotJudge reports whether a check goes by links that this node has closed itself. It would take
// all other nodes for lost.
func (a *api) cannotJudge(check string) bool {
	return a.Broker.Cluster().Withdrawn() && (check == "nodes" || check == "quorum_majority" || check == "quorum_queues")
}

// unfitText returns the reason of u, "" for nil.
func unfitText(u *membership.Unfitness) string {
	if u == nil {
		return ""
	}
	return text(u.Error())
}
