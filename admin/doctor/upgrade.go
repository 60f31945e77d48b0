package doctor

import (
	"fmt"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// unfinishedUpgrade is no warning, because a cluster may stay unfinished.
func (d *diagnosis) unfinishedUpgrade() {
	s := d.Broker.State()
	if s.Behaviour() == meta.NewestRelease {
		return
	}
	evidence := "the way back was closed by " + s.ClosedBy()
	if r := s.OldestReader(); r < meta.NewestRelease {
		evidence = fmt.Sprintf("the way back to %s is open", r)
		if by := s.ClosedBy(); by != "" {
			evidence += "; that to earlier releases was closed by " + by
		}
	}
	d.found(info, &adminv1.Finding{Evidence: evidence, Remedy: "read brokerctl upgrade plan, and then run brokerctl upgrade finish",
		Finding: fmt.Sprintf("the upgrade to %s is not finished: the cluster behaves like %s", meta.NewestRelease, s.Behaviour())})
}
