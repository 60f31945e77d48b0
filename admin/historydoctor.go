package admin

import (
	"fmt"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/membership"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// history finds what a rollback of this node has cost, and nodes with other metadata.
func (d *diagnosis) history() {
	c := d.api.Broker.Cluster()
	if r := c.RolledBack(); r != nil && c.Missed() == 0 { // else dataDirectory has reported it
		evidence := fmt.Sprintf("node %s knows of later writes", c.NodeName(r.Witness))
		if !r.Copied.IsZero() {
			evidence += "; the copy is from about " + r.Copied.UTC().Format(time.RFC3339)
		}
		f := &adminv1.Finding{Finding: "the data directory is an older copy; the metadata and the replicas catch up from the other nodes", Evidence: evidence,
			Remedy: "none; a restart clears this finding"}
		severity := info
		var losses []string
		if queues := d.api.Broker.OnlyHere(); len(queues) > 0 {
			losses = append(losses, fmt.Sprintf("queues without another replica (%d) lack the messages that they have got since", len(queues)))
		}
		if r.Late {
			losses = append(losses, "the node has voted before it knew, so replicated queues may lack messages")
		}
		if len(losses) > 0 {
			severity, f.Remedy = warning, "publish again what is missing; a restart clears this finding"
			f.Finding = "the data directory is an older copy: " + strings.Join(losses, "; ")
		}
		d.found("data_directory", severity, f)
	}
	for _, fork := range c.Forks() {
		f := &adminv1.Finding{Finding: fmt.Sprintf("the metadata of node %s has forked from that of the majority", c.NodeName(fork.Node)),
			Evidence: "it has found that out and serves no client", Remedy: membership.RejoinRemedy}
		if !fork.Smaller {
			f.Finding = fmt.Sprintf("the metadata of node %s differs from that of this node", c.NodeName(fork.Node))
			f.Evidence = fmt.Sprintf("the hashes of the states at index %d differ", fork.Index)
			f.Remedy = "for the node that differs from most others: " + membership.RejoinRemedy
		}
		d.found("data_directory", critical, f)
	}
}
