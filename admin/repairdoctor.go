package admin

import (
	"fmt"
	"maps"
	"slices"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// quorumRepair finds copies of quorum queues that this node is repairing, or has repaired.
func (d *diagnosis) quorumRepair() {
	faults := d.api.replicas().Faults()
	for _, id := range slices.Sorted(maps.Keys(faults)) {
		d.found("quorum_repair", warning, &adminv1.Finding{Object: fmt.Sprintf("group %d", id),
			Finding:  fmt.Sprintf("this node's copy of %d quorum queues does not count until it is repaired", d.api.Broker.State().QueuesInGroup(id)),
			Evidence: faults[id].Error(),
			Remedy:   "start the other members if they are down, and keep them up: the node repairs its copy from theirs"})
	}
	if n := d.api.replicas().Stats().Damages; n > 0 && len(faults) == 0 {
		d.found("quorum_repair", info, &adminv1.Finding{Finding: "files of quorum queues were damaged on this node, and are sound again",
			Evidence: fmt.Sprintf("damage was found %d times since the start; the log names it", n), Remedy: "check the disk, which may be failing"})
	}
}
