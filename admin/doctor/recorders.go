package doctor

import (
	"fmt"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// recorders names those that have dropped records and still cannot write.
func (d *diagnosis) recorders() {
	const storage = "start the nodes that are down, or free disk space"
	all := d.AMQP.Recorders()
	for _, r := range []struct{ name, what, remedy string }{
		{"audit", "entries of the audit trail", storage},
		{"history", "events of the message history", storage},
		{"spans", "spans", "check the collector and the variables OTEL_EXPORTER_OTLP_*"},
	} {
		if s := all[r.name]; s.Err != nil && (s.Dropped > 0 || r.name == "spans") {
			d.found(warning, &adminv1.Finding{Finding: r.what + " are being lost", Remedy: r.remedy,
				Evidence: fmt.Sprintf("%d dropped since the start: %v", s.Dropped, s.Err)})
		}
	}
}
