package doctor

import (
	"fmt"

	"github.com/brokerd/brokerd/cluster"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (d *diagnosis) restores() {
	for name, r := range cluster.UnfinishedRestores(d.Broker.State()) {
		d.found(warning, &adminv1.Finding{Vhost: r.VHost, Finding: "queues are frozen, so their publishers and consumers wait",
			Evidence: fmt.Sprintf("the restore of %s is unfinished", r.Source),
			Remedy:   fmt.Sprintf("if it was interrupted, run it again; to go on with what is there: brokerctl parameters delete --global '%s'", name)})
	}
}
